"""Sends about 200 invented orders a second, and resumes after the last committed one.

A second copy waits as a standby, and takes over when the first copy stops or loses its node."""

import itertools
import json
import random
import signal
import sys
import time

import weft


def order(number: int) -> str:
    """Stands in for your input. The same number must always produce the same record."""
    dice = random.Random(number)
    return json.dumps({"customer": f"customer-{dice.randrange(100)}",
                       "cents": dice.randrange(100, 10000)})


def customer(record: bytes) -> str:
    return str(json.loads(record)["customer"])


def send_orders() -> None:
    with weft.connect().source("orders", name="shop", key=customer) as source:
        print(f"{source.committed} orders are already committed", flush=True)
        for first in itertools.count(source.committed, 20):
            source.send_many(order(number) for number in range(first, first + 20))
            source.flush()
            time.sleep(0.1)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # Process 1 has no default handler.
    while True:
        try:
            send_orders()
        except (weft.NoNodeError, weft.StreamError) as error:  # The node may be restarting.
            print(f"{error}; trying again in a second", file=sys.stderr)
            time.sleep(1)
