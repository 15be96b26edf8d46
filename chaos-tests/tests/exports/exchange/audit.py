"""Compares an exported file with what has happened at the exchange."""

import collections
import datetime
import json

from market import Update, apply, top
from read import read

# A gap's bounds are receive times, and a message arrives a little after its own time.
LATENCY_MS = 1000


def bounds(period):
    return range(*(round(datetime.datetime.fromisoformat(period[end]).timestamp() * 1000) for end in ("from", "to")))


def audit(exchange, file):
    # The audit of a whole market stalls the exchange for seconds. The requests that have waited meanwhile then seem to arrive at once.
    violations = exchange.violations[:10]
    manifest, rows = read(file)
    period = bounds(manifest)
    gaps = [(it["name"], row["state"], bounds(row)) for it in manifest["connectors"] for row in it["coverage"]]
    trade_gaps = [gap for name, state, gap in gaps if state == "gap" and "-books-" not in name]
    book_gaps = [gap for name, state, gap in gaps if state in ("gap", "filled") and "-trades-" not in name]
    by_symbol = collections.defaultdict(list)
    for row in rows:
        by_symbol[row["symbol"]].append((row, exchange.sent.get(row["payload"])))
    faults = [f"{name} is not listed" for name in by_symbol.keys() - exchange.symbols.keys()]
    counts = collections.Counter(manifest["rows"])
    for name, symbol in exchange.symbols.items():
        own = by_symbol[name]
        found = [f"it has not sent {row['payload']}" for row, event in own if row["kind"] == "live" and not event]
        trades = trades_of(exchange, symbol, [row for row, event in own if row["kind"] != "snapshot" and not isinstance(event, Update)])
        updates = [(row, event) for row, event in own if isinstance(event, Update) and event.ms >= period.start]
        kinds = [("trades", trades, symbol.trades, trade_gaps), ("updates", updates, symbol.updates, book_gaps)]
        for kind, exported, events, excused in kinds:
            expected = [event for event in events if event.ms in period]
            found += compare(exported, expected, excused, exchange.archive_late_us)
            counts.update({kind: len(exported), f"missing_{kind}": len(expected) - len(exported)})
        is_valid = all(it["to"] != manifest["to"] for it in manifest["symbols"][name]["without_book"])
        found += rebuild(exchange, symbol, own, period, counts) if is_valid else []
        counts.update(without_book=int(not is_valid))
        faults += [f"{name}: {fault}" for fault in found]
    # Only the snapshots since the last outage count.
    up_us = exchange.up_ms * 1000
    snapshots = [sum(row["kind"] == "snapshot" and row["receive_time"] >= up_us for row, _ in by_symbol[name]) for name in exchange.symbols]
    return {**counts, "fewest_snapshots": min(snapshots), "faults": faults[:20] + violations}


def trades_of(exchange, symbol, rows):
    return [(row, symbol.trades[int(json.loads(row["payload"])[exchange.trade_id]) - symbol.trades[0].id]) for row in rows]


def compare(exported, expected, gaps, archive_late_us):
    """Each event must be there once and in order, with its time, unless it is in a gap."""
    present = {id(event) for _, event in exported}
    kept = [it for it in expected if id(it) in present or not any(gap.start - LATENCY_MS <= it.ms <= gap.stop for gap in gaps)]
    found = [event for _, event in exported]
    if found != kept:
        at = next((n for n, pair in enumerate(zip(found, kept, strict=False)) if pair[0] != pair[1]), min(len(found), len(kept)))
        yield f"it has {found[at : at + 2]} instead of {kept[at : at + 2]}"
    for row, event in exported:
        if row["event_time"] != event.ms * 1000 + (archive_late_us if row["kind"] == "filled" else 0):
            yield f"{row} has the wrong event time"


def rebuild(exchange, symbol, rows, period, counts):
    """Follows the rules of docs/export.md, and counts the updates after which the best levels are wrong."""
    book, number = None, 0
    for row, event in rows:
        if row["kind"] == "snapshot":
            snapshot = json.loads(row["payload"])
            book, number = apply({}, exchange.levels_of(snapshot)), snapshot.get("snapshot", {}).get("lastUpdateId", 0)
        elif row["after_gap"] and "-trades-" not in row["connector"]:
            book = None
        elif isinstance(event, Update) and book is not None and event.last > number:
            counts.update(compared=1, wrong_books=int(top(apply(book, event.changes)) != event.top))
    last = max(n for n, update in enumerate(symbol.updates) if update.ms < period.stop)
    if book is None or top(book) != symbol.updates[last].top:
        yield f"its book ends as {book and top(book)}, and not as {symbol.updates[last].top}"
