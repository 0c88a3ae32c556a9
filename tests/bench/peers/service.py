"""One of three copies of an asyncio service, which routes each request to the owner of its key.

usage: service.py peers|zeromq asyncio|fastapi NODE PADDING

The copies also take a snapshot with aligned barriers four times a second. Each prints its engine,
and then one line for each snapshot: how many requests it had asked, and how many it had applied."""

import asyncio
import collections
import contextlib
import json
import os
import struct
import sys
import zlib

import weft.aio
import zmq.asyncio
from local_node import local_node

SYSTEM, FRONT, SELF, PADDING = sys.argv[1], sys.argv[2], int(sys.argv[3]), bytes(int(sys.argv[4]))
NODES = [1, 2, 3]
PORT = int(os.environ["HTTP_PORT"])
SNAPSHOT_SECONDS = 0.25
# A record holds its kind, the number of the request, the amount or total, and the length of the
# key. The key and the padding follow.
HEADER = struct.Struct("=BQQB")
QUESTION, ANSWER = 0, 1


class OverPeers:
    async def open(self):
        node = await weft.aio.connect(local_node().path)
        self.peers = node.peers(os.environ["STAGE"], align=True)
        await self.peers.list(wait=len(NODES))
        self.engine, self.send, self.resume = (
            self.peers.engine, self.peers.send_to, self.peers.resume)

    def owner(self, key):
        return self.peers.owner(NODES, key)

    async def send_barriers(self):
        await self.peers.fan_out_barrier(NODES, checkpoint=1)

    async def deliver(self, service):
        async for message in self.peers:
            if message.kind == "record":
                await service.on_record(message.sender, message.record)
            else:
                assert message.kind == "barrier", message
                await service.on_barrier()


class OverZeroMQ:
    """A message begins with its sender. If nothing follows, it is a barrier."""

    engine = "zeromq"

    async def open(self):
        self.context, self.prefix = zmq.asyncio.Context(), bytes([SELF])
        self.context.hwm, self.context.reconnect_ivl = 0, 10
        self.input = self.context.socket(zmq.PULL)
        self.input.bind(f"tcp://127.0.0.1:{os.environ[f'LISTEN_{SELF}']}")
        self.outputs = {node: self.context.socket(zmq.PUSH) for node in NODES}
        for node, output in self.outputs.items():
            output.connect(f"tcp://127.0.0.1:{os.environ[f'CONNECT_{node}']}")
        self.paused, self.held, self.resumed = set(), [], collections.deque()

    def owner(self, key):
        return NODES[zlib.crc32(key) % len(NODES)]

    def send(self, node, record):
        return self.outputs[node].send(self.prefix + record)

    async def send_barriers(self):
        # All three are queued before another task can send.
        await asyncio.gather(*[output.send(self.prefix) for output in self.outputs.values()])

    async def resume(self):
        self.resumed.extendleft(reversed(self.held))
        self.held.clear()
        self.paused.clear()

    async def deliver(self, service):
        while True:
            message = self.resumed.popleft() if self.resumed else await self.input.recv()
            sender = message[0]
            if sender in self.paused:
                self.held.append(message)
            elif len(message) > 1:
                await service.on_record(sender, message[1:])
            else:
                self.paused.add(sender)
                await service.on_barrier()


class Service:
    def __init__(self, transport):
        self.transport, self.totals, self.awaited = transport, collections.Counter(), {}
        self.asked = self.applied = self.barriers = 0
        self.asked_at_barrier = None  # It is set from sending barriers until all have arrived.

    async def add(self, key, amount):
        self.asked += 1
        answer = self.awaited[self.asked] = asyncio.get_running_loop().create_future()
        record = HEADER.pack(QUESTION, self.asked, amount, len(key)) + key + PADDING
        await self.transport.send(self.transport.owner(key), record)
        return await answer

    async def on_record(self, sender, record):
        kind, number, value, length = HEADER.unpack_from(record)
        assert len(record) == HEADER.size + length + len(PADDING)
        key = record[HEADER.size:HEADER.size + length]
        if kind == ANSWER:
            answer = {"key": key.decode(), "total": value, "owner": sender}
            self.awaited.pop(number).set_result(answer)
            return
        self.applied += 1
        self.totals[key] += value
        await self.transport.send(
            sender, HEADER.pack(ANSWER, number, self.totals[key], length) + key + PADDING)

    async def begin_snapshot(self):
        if self.asked_at_barrier is None:
            self.asked_at_barrier = self.asked
            await self.transport.send_barriers()

    async def on_barrier(self):
        await self.begin_snapshot()
        self.barriers += 1
        if self.barriers % len(NODES) == 0:
            print(self.asked_at_barrier, self.applied, flush=True)
            self.asked_at_barrier = None
            await self.transport.resume()

    async def take_snapshots(self):
        while SELF == NODES[0]:
            await asyncio.sleep(SNAPSHOT_SECONDS)
            await self.begin_snapshot()


async def serve_with_asyncio(service):
    async def serve_connection(reader, writer):
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                request = await reader.readuntil(b"\r\n\r\n")
                _, key, amount = request.split(b" ", 2)[1].split(b"/")
                body = json.dumps(await service.add(key, int(amount))).encode()
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(body), body))

    server = await asyncio.start_server(serve_connection, "127.0.0.1", PORT)
    await server.serve_forever()


async def serve_with_fastapi(service):
    import fastapi  # Importing these takes a second, which the other rows need not wait for.
    import uvicorn

    app = fastapi.FastAPI()

    @app.post("/{key}/{amount}")
    async def add(key: str, amount: int):
        return await service.add(key.encode(), amount)

    config = uvicorn.Config(app, port=PORT, http="h11", log_level="error", timeout_keep_alive=60)
    await uvicorn.Server(config).serve()


async def main():
    transport = {"peers": OverPeers, "zeromq": OverZeroMQ}[SYSTEM]()
    serve = {"asyncio": serve_with_asyncio, "fastapi": serve_with_fastapi}[FRONT]
    await transport.open()
    print(transport.engine, flush=True)
    service = Service(transport)
    await asyncio.gather(transport.deliver(service), service.take_snapshots(), serve(service))


asyncio.run(main())
