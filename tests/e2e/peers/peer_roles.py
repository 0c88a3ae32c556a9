"""usage: peer_roles.py blocking|asyncio ROLE STAGE COUNT

The peers of peer_pace_test.py in Python. Each role handles COUNT records. The roles are coroutines
so that they suit both clients, but with the blocking client they never yield."""

import asyncio
import inspect
import sys
import time

import weft
import weft.aio

CLIENT, ROLE, STAGE = sys.argv[1:4]
COUNT = int(sys.argv[4])
NODES, WORK_S = 3, 0.002


async def result_of(call):
    return await call if inspect.isawaitable(call) else call


async def open_handle(stage, wait=1, **options):
    node = await weft.aio.connect() if CLIENT == "asyncio" else weft.connect()
    peers = node.peers(stage, **options)
    await result_of(peers.list(wait))
    return peers


async def receive(peers, kind):
    message = await result_of(peers.recv())
    assert message.kind == kind, message
    return message.record


async def read_both(first, second):
    await receive(first, "barrier")
    for _ in range(COUNT):
        await receive(second, "record")


async def forward(source, output):
    for _ in range(COUNT):
        await result_of(output.send_to(output.id % NODES + 1, await receive(source, "record")))
    await result_of(output.flush())


async def produce():
    """Sends records and a barrier to node 2, and prints a line once it has sent them."""
    peers = await open_handle(STAGE, 2)
    for _ in range(COUNT):
        await result_of(peers.send_to(2, bytes(256)))
    await result_of(peers.fan_out_barrier([2], 1))
    print("sent", flush=True)
    await result_of(peers.flush())


async def burst():
    """Sends small records to node 2 with a timeout, and prints a line once it has sent them."""
    peers = await open_handle(STAGE, 2)
    await result_of(peers.send_to(2, bytes(20)))
    for _ in range(COUNT - 1):
        await result_of(peers.send_to(2, bytes(20), timeout=1))
    print("sent", flush=True)
    await result_of(peers.flush())


async def consume():
    """Reads a paced handle slowly, and prints one byte for each record."""
    peers = await open_handle(STAGE, pace=True)
    for _ in range(COUNT):
        await receive(peers, "record")
        print(end=".", flush=True)
        time.sleep(WORK_S)
    await receive(peers, "barrier")


async def ring():
    """Forwards records to the next node in the same stage."""
    peers = await open_handle(STAGE, NODES)
    await forward(peers, peers)


async def relay():
    """Forwards records to the next node in a second stage."""
    await forward(await open_handle(STAGE), await open_handle(f"{STAGE}.2", 2))


async def read_in_turn():
    """Waits for a barrier in the first stage before it reads the records of the second."""
    await read_both(await open_handle(STAGE), await open_handle(f"{STAGE}.2"))


async def hand_over():
    """Works like read_in_turn, but reads in a thread or task that has not opened the handles."""
    work = read_both(await open_handle(STAGE), await open_handle(f"{STAGE}.2"))
    if CLIENT == "asyncio":
        await asyncio.create_task(work)
    else:
        await asyncio.to_thread(asyncio.run, work)


asyncio.run(globals()[ROLE]())
