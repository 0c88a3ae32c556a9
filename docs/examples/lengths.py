"""Peers on asyncio that ask each other for the lengths of words, and repeat lost requests."""

import asyncio
import contextlib
import json
import signal
import uuid

import weft.aio

nodes: set[int] = set()
pending: dict[str, asyncio.Future[int]] = {}


async def ask(peers: weft.aio.Peers, word: str) -> int:
    request = uuid.uuid4().hex
    reply: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    pending[request] = reply
    try:
        for _ in range(30):
            node = peers.owner(nodes | {peers.id}, word)
            with contextlib.suppress(weft.AbsentPeerError, TimeoutError):
                await peers.send_to(node, json.dumps({"id": request, "word": word}), timeout=1)
            await asyncio.wait([reply], timeout=1)
            if reply.done():
                return reply.result()
        raise TimeoutError(f"node {node} does not reply")
    finally:
        pending.pop(request, None)


async def serve(peers: weft.aio.Peers) -> None:
    async for message in peers:
        if message.kind == "joined":
            nodes.add(message.sender)
        elif message.kind == "left":
            nodes.discard(message.sender)
        if message.kind != "record":
            continue
        body = json.loads(message.record)
        if "word" in body:
            answer = json.dumps({"id": body["id"], "length": len(body["word"])})
            with contextlib.suppress(weft.AbsentPeerError, TimeoutError):
                await peers.send_to(message.sender, answer, timeout=1)
        elif reply := pending.pop(body["id"], None):
            reply.set_result(body["length"])


async def main() -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    node = await weft.aio.connect()
    async with node.peers("lengths", watch=True) as peers:
        server = asyncio.create_task(serve(peers))
        while not stopping.is_set():
            print(await asyncio.gather(*(ask(peers, w) for w in ["warp", "shuttle", "heddle"])))
            await asyncio.sleep(1)
        await peers.leave()
        await server
        with contextlib.suppress(weft.LostMessagesError):  # Lost requests were repeated.
            await peers.flush()


asyncio.run(main())
