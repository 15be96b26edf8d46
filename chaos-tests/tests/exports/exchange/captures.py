"""Turns captures of real feeds into the records of their venues' recipes, and checks the tables of the resulting datasets.

Coinbase's capture has the recipe's format. Kraken's is of its first API and Binance's of its futures, so their messages are put
into the recipes' notation, with every digit kept.
"""

import datetime
import json
import pathlib
import random
import sys
import zlib
from decimal import Decimal

from dataset import CANDLES, book_at, candles, connect

BOOKS_PER_SYMBOL = 5
EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)
KRAKEN_DEPTH = 1000


def lines(path):
    """Yields each receive time in microseconds, which rise, and the rest of its line."""
    last = 0
    for line in path.read_text().splitlines():
        seconds, *rest = line.split("\t")
        last = max(last + 1, int(Decimal(seconds) * 10**6))
        yield last, *rest


def to_us(text):
    return (datetime.datetime.fromisoformat(text) - EPOCH) // datetime.timedelta(microseconds=1)


class Capture:
    """Has the records, the trades, and for each symbol and time a check of the book then."""

    def __init__(self):
        self.records, self.trades, self.sides, self.checks, self.books = [], [], {}, {}, {}

    def change(self, symbol, levels, is_snapshot=False, depth=None):
        book = self.books[symbol] = {} if is_snapshot else self.books[symbol]
        book.update({(side, Decimal(price)): Decimal(amount) for side, price, amount in levels})
        for key in [(side, Decimal(price)) for side, price, _ in levels if not book.get((side, Decimal(price)))]:
            book.pop(key, None)
        for side in ("bid", "ask") if depth else ():
            for key in sorted((key for key in book if key[0] == side), reverse=side == "bid")[depth:]:
                del book[key]

    def expect(self, symbol, us, check=lambda book: True):
        """The book must equal this module's own, and pass the venue's check."""
        own = dict(self.books[symbol])
        self.checks.setdefault(symbol, {})[us] = lambda book: {(side, price): amount for side, price, amount in book} == own and check(book)


def coinbase(feeds, capture):
    for us, payload in lines(feeds / "coinbase.tsv"):
        message = json.loads(payload)
        kind, symbol = message["type"], message.get("product_id")
        if kind == "match":
            capture.trades.append((symbol, to_us(message["time"]), message["trade_id"], message["price"], message["size"]))
            # Coinbase names the maker's side.
            capture.sides[symbol, str(message["trade_id"])] = {"buy": "sell", "sell": "buy"}[message["side"]]
        elif kind == "snapshot":
            capture.change(symbol, [(side, *level) for side in ("bid", "ask") for level in message[side + "s"]], is_snapshot=True)
        elif kind == "l2update":
            capture.change(symbol, [({"buy": "bid", "sell": "ask"}[side], *level) for side, *level in message["changes"]])
            capture.expect(symbol, to_us(message["time"]))
        else:
            continue
        capture.records.append((kind == "snapshot", symbol, payload, us))
    return {"symbol_fields": ["/product_id"], "time_fields": ["/time"], "has_snapshots": True, "number_field": "/trade_id"}


def kraken_checksum(book, decimals):
    levels = [level for side in ("ask", "bid") for level in [it[1:] for it in book if it[0] == side][:10]]
    digits = (str(int(number.scaleb(places))) for level in levels for number, places in zip(level, decimals, strict=True))
    return zlib.crc32("".join(digits).encode())


def kraken(feeds, capture):
    for us, payload in lines(feeds / "kraken.tsv"):
        message = json.loads(payload)
        if isinstance(message, dict) or not message[-2].startswith("book"):
            continue
        symbol, body = message[-1], {name: value for part in message[1:-2] for name, value in part.items()}
        sides = {side: body.get(side[0] + "s", body.get(side[0], [])) for side in ("bid", "ask")}
        is_snapshot, time = "as" in body, (EPOCH + datetime.timedelta(microseconds=us)).isoformat(timespec="microseconds")
        bids, asks = (",".join(f'{{"price":{it[0]},"qty":{it[1]}}}' for it in own) for own in sides.values())
        data = f'{{"symbol":"{symbol}","bids":[{bids}],"asks":[{asks}],"timestamp":"{time}"}}'
        kind = "snapshot" if is_snapshot else "update"
        capture.records.append((is_snapshot, symbol, f'{{"channel":"book","type":"{kind}","data":[{data}]}}', us))
        levels = [(side, *level[:2]) for side, own in sides.items() for level in own]
        capture.change(symbol, levels, is_snapshot, KRAKEN_DEPTH)
        if "c" in body:
            decimals, checksum = [len(text.partition(".")[2]) for text in levels[0][1:]], int(body["c"])
            capture.expect(symbol, us, lambda book, decimals=decimals, checksum=checksum: kraken_checksum(book, decimals) == checksum)
    return {"symbol_fields": ["/data/0/symbol"], "time_fields": ["/data/0/timestamp"], "has_snapshots": True}


def best_levels(book):
    return {next(level for level in book if level[0] == side) for side in ("bid", "ask")}


def binance(feeds, capture):
    snapshots = {url.split("=")[1].split("&")[0]: json.loads(body) for _, url, body in lines(feeds / "books/binance-futures.snapshots.tsv")}
    messages = [(us, json.loads(payload)["data"]) for us, payload in lines(feeds / "books/binance-futures.tsv")]
    tickers = [message for _, message in messages if message["e"] == "bookTicker"]
    numbers = {}
    for us, message in messages:
        kind, symbol = message["e"], message["s"]
        if kind == "aggTrade":
            message |= {"e": "trade", "t": message["a"]}
            capture.trades.append((symbol, message["T"] * 1000, message["t"], message["p"], message["q"]))
            capture.sides[symbol, str(message["t"])] = "sell" if message["m"] else "buy"
        elif kind != "depthUpdate":
            continue
        # The snapshot precedes the updates that it contains, which the tables must skip.
        elif snapshot := snapshots.pop(symbol, None):
            capture.records.append((True, symbol, json.dumps({"e": "depthSnapshot", "s": symbol, "snapshot": snapshot}), us))
            capture.change(symbol, [(side, *level) for side in ("bid", "ask") for level in snapshot[side + "s"]], is_snapshot=True)
            numbers[symbol] = snapshot["lastUpdateId"]
        capture.records.append((False, symbol, json.dumps(message), us))
        if kind == "depthUpdate" and message["u"] > numbers[symbol]:
            capture.change(symbol, [(side, *level) for side in ("bid", "ask") for level in message[side[0]]])
            # The venue's own best levels are those of its last ticker.
            for ticker in [it for it in tickers if it["s"] == symbol and it["u"] <= message["u"]][-1:]:
                best = {("bid", Decimal(ticker["b"]), Decimal(ticker["B"])), ("ask", Decimal(ticker["a"]), Decimal(ticker["A"]))}
                capture.expect(symbol, message["E"] * 1000, lambda book, best=best: best == best_levels(book))
    return {"symbol_fields": ["/s"], "time_fields": ["/E"], "has_snapshots": True, "update_field": "/u"}


def check(capture, database):
    assert database.execute(CANDLES).fetchall() == candles(capture.trades)
    assert {row[:2]: row[2] for row in database.execute("SELECT symbol, id, side FROM trades").fetchall()} == capture.sides
    chooser, books = random.Random(1), 0
    for symbol, checks in capture.checks.items():
        for us in [*chooser.sample(sorted(checks), min(len(checks), BOOKS_PER_SYMBOL)), max(checks)]:
            assert checks[us](book_at(database, symbol, us)), f"the book of {symbol} at {us}"
            books += 1
    assert books > BOOKS_PER_SYMBOL
    print(f"{len(capture.trades)} trades and {books} books are right")


def write_csv(capture, database, directory):
    """Writes the tables of the busiest symbol, and their counts and sums."""
    (symbol,) = database.execute("SELECT mode(symbol) FROM messages").fetchone()
    totals = {}
    for table in ("trades", "incremental_book_L2"):
        database.execute(f"COPY (FROM {table} WHERE symbol = '{symbol}') TO '{directory}/{table}.csv'")
        sums = "count(*), coalesce(sum(price), 0)::DOUBLE, coalesce(sum(amount), 0)::DOUBLE"
        totals[table] = database.execute(f"SELECT {sums} FROM {table} WHERE symbol = ?", [symbol]).fetchone()
    pathlib.Path(directory, "totals.json").write_text(json.dumps(totals))


if __name__ == "__main__":
    command, venue, feeds, *directory = sys.argv[1:]
    capture = Capture()
    description = {"binance": binance, "coinbase": coinbase, "kraken": kraken}[venue](pathlib.Path(feeds), capture)
    if command == "records":
        print(json.dumps({"description": description, "records": capture.records}))
    else:
        database = connect(directory[0]).execute(f"SET VARIABLE depth = {KRAKEN_DEPTH}")
        check(capture, database) if command == "check" else write_csv(capture, database, directory[0])
