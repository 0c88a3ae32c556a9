"""An HTTP service of counters. One copy runs beside each node, and accepts requests for any key."""

import asyncio
import logging
import os
import signal
import uuid
from typing import Annotated

import uvicorn
import weft.aio
from fastapi import FastAPI, Header, HTTPException, Path, Query
from pydantic import BaseModel
from router import NODES, Router, log
from store import Request, Store

Key = Annotated[str, Path(max_length=200)]
Amount = Annotated[int, Query(ge=1, le=1_000_000)]
IdempotencyKey = Annotated[str, Header(max_length=200)]


class Counter(BaseModel):
    key: str
    total: int
    owner: int


def create_app(router: Router) -> FastAPI:
    app = FastAPI(title="Counters")

    async def route(request: Request) -> Counter:
        owner = router.owner(request.key)
        try:
            return Counter(key=request.key, total=await router.ask(request), owner=owner)
        except TimeoutError:
            raise HTTPException(503, f"node {owner} has not answered, but may have applied the "
                                     "request; repeat it with the same Idempotency-Key") from None

    @app.get("/counters/{key}")
    async def read(key: Key) -> Counter:
        return await route(Request(key))

    @app.post("/counters/{key}")
    async def add(key: Key, amount: Amount = 1, idempotency_key: IdempotencyKey = "") -> Counter:
        return await route(Request(key, amount, idempotency_key or uuid.uuid4().hex))

    return app


async def serve_http(app: FastAPI, port: int) -> None:
    """Returns after SIGTERM or Ctrl-C, once the requests in progress have been answered."""
    server = uvicorn.Server(uvicorn.Config(app, host=os.environ.get("HTTP_HOST", "127.0.0.1"),
                                           port=port, access_log=False,
                                           timeout_graceful_shutdown=10))

    def stop(*_: object) -> None:
        server.should_exit = True

    # When uvicorn has stopped, it raises the signal again. The default handlers would then end the
    # process before it has left the stage.
    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, stop)
    await server.serve()


async def main() -> None:
    node = await weft.aio.connect()
    # With `watch`, a send to a copy that has left fails at once instead of waiting for it.
    async with node.peers("counters", watch=True) as peers:
        if peers.id not in NODES:
            raise SystemExit(f"node.id is {peers.id}, and must be one of {NODES}")
        log.info("node %d runs on the %s engine", peers.id, peers.engine)
        port = int(os.environ.get("HTTP_PORT", 8000 + peers.id))
        router = Router(peers, Store(f"counters-{peers.id}.db"))
        async with router.running():
            await serve_http(create_app(router), port)
        log.info("node %d has stopped cleanly", peers.id)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
    asyncio.run(main())
