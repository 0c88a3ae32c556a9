"""The programs of the job on NATS JetStream, with one stream for each worker.

usage: on_nats.py URL create
       on_nats.py URL send
       on_nats.py URL work PARTITION NAME [timed]

A message holds all rows for a worker that one read of the input has returned, so messages are
large under load and no row waits for others. A message without rows marks the end of the input.
"""

import asyncio
import io
import os
import sys
import time
import zlib
from typing import Any, Awaitable, Callable

import nats
from nats.js import JetStreamContext, api

PARTITIONS = 3
READ_BYTES = 1_000_000  # A message may have up to 1 MiB.
FETCH_MAX = 100  # The most messages that a worker adds up in one transaction.
TIMEOUT_S = 60


async def retry(request: Callable[[], Awaitable[Any]]) -> Any:
    """Repeats a request. New servers drop requests until their routes and leaders are settled."""
    until = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return await asyncio.wait_for(request(), 1)
        except (nats.errors.Error, asyncio.TimeoutError):
            if time.monotonic() > until:
                raise
            await asyncio.sleep(0.05)


async def create(js: JetStreamContext) -> None:
    for partition in range(PARTITIONS):
        await retry(lambda: js.add_stream(name=f"orders{partition}"))


async def send(js: JetStreamContext) -> None:
    """Publishes standard input. Each message has an id, with which a server detects repetitions."""
    print("ready", flush=True)
    offset, incomplete = 0, b""
    while data := await asyncio.to_thread(os.read, 0, READ_BYTES):
        offset += len(data)
        rows = (incomplete + data).split(b"\n")
        incomplete = rows.pop()
        messages: list[list[bytes]] = [[] for _ in range(PARTITIONS)]
        for row in rows:
            messages[zlib.crc32(row.split(b",", 2)[1]) % PARTITIONS].append(row)
        await asyncio.gather(*(
            js.publish(f"orders{partition}", b"\n".join(own), headers={"Nats-Msg-Id": str(offset)})
            for partition, own in enumerate(messages) if own))
    for partition in range(PARTITIONS):
        await js.publish(f"orders{partition}", b"")


async def work(js: JetStreamContext, partition: str, name: str, mode: str = "") -> None:
    from totals import Totals  # The other programs should not pay for importing polars.

    # The stream keeps its messages, so a transaction that is lost could be repeated.
    totals = Totals(name, "NORMAL", mode == "timed")
    consumer = await retry(lambda: js.pull_subscribe(
        f"orders{partition}", "totals", f"orders{partition}",
        api.ConsumerConfig(ack_policy=api.AckPolicy.ALL)))
    print("ready", flush=True)
    has_ended = False
    while not has_ended:
        messages = await consumer.fetch(1, TIMEOUT_S)
        waiting = min(messages[0].metadata.num_pending, FETCH_MAX - 1)
        if waiting:
            messages += await consumer.fetch(waiting, TIMEOUT_S)
        new = [m for m in messages if m.data and m.metadata.sequence.stream > totals.last_batch]
        if new:
            totals.add(new[-1].metadata.sequence.stream,
                       io.BytesIO(b"\n".join(message.data for message in new)))
        await messages[-1].ack()
        has_ended = not messages[-1].data
    totals.close()


async def main(url: str, command: str, *arguments: str) -> None:
    connection = await nats.connect(url)
    js = connection.jetstream(timeout=TIMEOUT_S)
    await {"create": create, "send": send, "work": work}[command](js, *arguments)
    await connection.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
