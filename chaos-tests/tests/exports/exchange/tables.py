"""Compares a dataset, and the tables of its SQL, with what has happened at the exchange."""

import json
import pathlib
import random

from audit import bounds
from dataset import CANDLES, book_at, candles, connect
from ledger import judge_rows
from market import TOP, apply, top

BOOKS_PER_SYMBOL = 4
SYMBOLS_MAX = 6
HOUR_MS = 3_600_000


def judge_dataset(exchange, query):
    """The query has the market's `directory`, and the time `from_ms` since which it was recorded."""
    import pyarrow.parquet

    directory, from_ms = pathlib.Path(query["directory"]), int(query["from_ms"])
    faults, complete, parts = [], {"trades": [], "books": []}, 0
    for path in sorted(directory.glob("**/*.parquet")):
        manifest = json.loads(path.with_name(f"_{path.name}.manifest.json").read_text())
        if bounds(manifest).start < from_ms:
            continue
        parts += 1
        rows = pyarrow.parquet.ParquetFile(path).read(["symbol", "kind", "after_gap", "connector", "payload"]).to_pylist()
        for kind in (kind for kind, verdict in manifest["kinds"].items() if verdict["complete"]):
            complete[kind].append(manifest)
            faults += [f"{path.name}: {fault}" for fault in judge_rows(exchange, manifest, rows, {"kind": kind})["faults"]]
    database = connect(directory)
    twice = "SELECT connector, epoch, sequence FROM messages GROUP BY connector, epoch, sequence, payload HAVING count(*) > 1"
    faults += [f"the record {record} is there twice" for record in database.execute(twice).fetchall()]
    faults += wrong_candles(exchange, database, complete["trades"])
    books, wrong = compare_books(exchange, database, from_ms, bounds(manifest).stop)
    counts = {kind: len(manifests) for kind, manifests in complete.items()}
    return {"faults": (faults + wrong)[:10], "parts": parts, "complete": counts, "known_books": books}


def wrong_candles(exchange, database, manifests):
    """Compares the candles of the complete parts, for the symbols that these have throughout."""
    own = [(name, bounds(it)) for it in manifests for name, facts in it["symbols"].items() if not facts.get("partly_recorded")]
    happened = ((name, it) for name, period in own for it in exchange.symbols[name].trades if it.ms in period)
    trades = [(name, it.ms * 1000, it.id, it.price, it.size) for name, it in happened]
    database.execute("CREATE TABLE periods (name VARCHAR, from_ms BIGINT, to_ms BIGINT)")
    for name, period in own:
        database.execute("INSERT INTO periods VALUES (?, ?, ?)", [name, period.start, period.stop])
    within = "trades SEMI JOIN periods ON symbol = name AND timestamp // 1000 >= from_ms AND timestamp // 1000 < to_ms"
    found, expected = database.execute(CANDLES.replace("FROM trades", f"FROM {within}")).fetchall(), candles(trades)
    # Every trade of an imitation has the same side, whether it is filled or not.
    sides = database.execute("SELECT DISTINCT side FROM trades").fetchall()
    faults = [f"the candles differ in {sorted(set(found) ^ set(expected))[:2]}"] * (found != expected)
    return faults + [f"the trades have the sides {sides}"] * (sides not in ([("buy",)], [("sell",)]))


def compare_books(exchange, database, from_ms, to_ms):
    """Returns how many books the macro knows, and where they are wrong. The last book must also follow from the table of updates."""
    known, faults, chooser = 0, [], random.Random(1)
    for name, symbol in list(exchange.symbols.items())[:SYMBOLS_MAX]:
        # A venue's clock that is set back gives one time several books.
        latest = {update.ms: update for update in symbol.updates}
        is_ordered = sorted(it.ms for it in symbol.updates) == [it.ms for it in symbol.updates]
        times = [ms for ms in latest if from_ms <= ms < to_ms and is_ordered]
        for ms in chooser.sample(times, min(len(times), BOOKS_PER_SYMBOL)) + times[-1:]:
            book = [(float(price), float(amount)) for _, price, amount in book_at(database, name, ms * 1000)[:TOP]]
            known += bool(book)
            if book and book != latest[ms].top:
                faults.append(f"the book of {name} at {ms} is {book}, and not {latest[ms].top}")
        if times and book and replayed(database, name) != latest[times[-1]].top:
            faults.append(f"the updates of {name} end with {replayed(database, name)}, and not with {latest[times[-1]].top}")
        if book_at(database, name, (to_ms + HOUR_MS) * 1000):
            faults.append(f"the book of {name} is known an hour after the dataset's end")
    return known, faults


def replayed(database, name):
    book, was_snapshot = {}, False
    levels = database.execute("SELECT is_snapshot, price, amount FROM incremental_book_L2 WHERE symbol = ?", [name]).fetchall()
    for is_snapshot, *level in levels:
        book = apply({} if is_snapshot and not was_snapshot else book, [level])
        was_snapshot = is_snapshot
    return top(book)
