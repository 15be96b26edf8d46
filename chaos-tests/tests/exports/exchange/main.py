"""Serves one imitated exchange, prints its address, and runs until its input is closed."""

import argparse
import asyncio
import gc
import sys

from formats import EXCHANGES


async def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("exchange", choices=EXCHANGES)
    parser.add_argument("--symbols", type=int, default=6)
    parser.add_argument("--busy-every", type=int, default=4)
    parser.add_argument("--levels", type=int, default=8)
    parser.add_argument("--window", type=int, help="seconds in which the limit applies in proportion, so that a small market can reach it")
    parser.add_argument("--round-trip-ms", type=int, default=100)
    parser.add_argument("--connections", type=int, nargs=2, metavar=("ATTEMPTS", "SECONDS"), help="replaces the exchange's own limit")
    parser.add_argument("--breaks", choices=["country", "copies", "clock", "numbers", "snapshots", "archive"], help="an assumption")
    parser.add_argument("--book-age-ms", type=int)
    parser.add_argument("--forbidden", action="store_true", help="answer 403 until the command `allow`")
    options = parser.parse_args()
    exchange = EXCHANGES[options.exchange](options)
    print(f"127.0.0.1:{await exchange.listen()}", flush=True)
    trading = asyncio.create_task(exchange.run())
    await asyncio.to_thread(sys.stdin.read)
    trading.cancel()


# The exchange keeps every event. On a busy machine, a full collection of an hour's events stalls the exchange for seconds, and the
# requests that have waited meanwhile then seem to exceed the limit.
gc.disable()
asyncio.run(main())
