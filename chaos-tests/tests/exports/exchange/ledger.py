"""Judges a file that an export has called complete, by the exchange's own record of what has happened."""

import collections
import json
import pathlib
from collections.abc import Iterator, Mapping
from typing import Any

from audit import LATENCY_MS, bounds
from market import Update, apply, top

# A new symbol must be recorded after a refresh of the list and a minute.
LISTING_MS = 70_000

Row = dict[str, Any]


def judge(exchange: Any, query: Mapping[str, str]) -> dict[str, object]:
    """The query has the `file`, and may have the `symbol` and the `kind` that were asked for."""
    manifest = json.loads(pathlib.Path(f"{query['file']}.manifest.json").read_text())
    return judge_rows(exchange, manifest, [json.loads(line) for line in pathlib.Path(query["file"]).read_text().splitlines()], query)


def judge_rows(exchange: Any, manifest: Row, exported: list[Row], query: Mapping[str, str]) -> dict[str, Any]:
    period, by_symbol = bounds(manifest), collections.defaultdict(list)
    for row in exported:
        by_symbol[row["symbol"]].append(row | {"event": exchange.sent.get(row["payload"])})
    faults = [f"{name} is unknown" for name in by_symbol.keys() - exchange.symbols.keys()]
    for name, symbol in list(exchange.symbols.items()):
        if query.get("symbol", name) != name:
            continue
        rows, facts = by_symbol[name], manifest["symbols"].get(name, {})
        claimed = [bounds(it).start for it in facts.get("recorded", [])] if facts.get("partly_recorded") else [0] * bool(facts)
        due = range(max(period.start, min([symbol.listed_ms and symbol.listed_ms + LISTING_MS, *claimed])), period.stop)
        found = []
        if query.get("kind") != "books":
            ids = [json.loads(it["payload"]).get(exchange.trade_id) for it in rows if it["kind"] != "snapshot"]
            trades = [symbol.trades[int(it) - symbol.trades[0].id] for it in ids if it is not None]
            found += compare("trade", trades, symbol.trades, period, due)
        if query.get("kind") == "books":
            updates = [it["event"] for it in rows if isinstance(it["event"], Update) and it["event"].ms >= period.start]
            found += compare("update", updates, symbol.updates[1:], period, due)
        found += wrong_books(exchange, rows, [bounds(it) for it in facts.get("without_book", [])], period)
        faults += [f"{name}: {fault}" for fault in found]
    return {"faults": faults[:10], "rows": manifest["rows"]["total"]}


def compare(kind: str, exported: list[Any], happened: list[Any], period: range, due: range) -> Iterator[str]:
    """Every event that was due must be there. Those that are there must be of the period, once and in order."""
    present = {id(event) for event in exported}
    expected = [event for event in happened if event.ms in due or (event.ms in period and id(event) in present)]
    if exported != expected:
        at = next((n for n, pair in enumerate(zip(exported, expected, strict=False)) if pair[0] != pair[1]), None)
        at = min(len(exported), len(expected)) if at is None else at
        yield f"it has the {kind}s {[it[:3] for it in exported[at : at + 2]]} instead of {[it[:3] for it in expected[at : at + 2]]}"


def wrong_books(exchange: Any, rows: list[Row], invalid: list[range], period: range) -> Iterator[str]:
    """Rebuilds the book by the rules of docs/export.md. It must be right wherever the manifest does not say otherwise."""
    book, number = None, 0
    for row in rows:
        event = row["event"]
        if row["kind"] == "snapshot":
            snapshot = json.loads(row["payload"])
            book, number = apply({}, exchange.levels_of(snapshot)), snapshot.get("snapshot", {}).get("lastUpdateId", 0)
        elif row["after_gap"] and "-trades-" not in row["connector"]:
            book = None
        elif isinstance(event, Update) and (book is None or event.last > number):
            is_right = book is not None and top(apply(book, event.changes)) == event.top
            is_listed = any(it.start - LATENCY_MS <= event.ms <= it.stop + LATENCY_MS for it in invalid)
            if not is_right and not is_listed and event.ms in period:
                yield f"its book is {'missing' if book is None else 'wrong'} after the update at {event.ms}"
                return
