"""Loads a symbol's CSV files with the loaders that nautilus_trader and hftbacktest have for Tardis, and compares the totals."""

import contextlib
import io
import json
import math
import pathlib
import sys

import hftbacktest
from hftbacktest.data.utils import tardis
from nautilus_trader.adapters.tardis.loaders import TardisCSVDataLoader
from nautilus_trader.model.enums import BookAction

directory = pathlib.Path(sys.argv[1])
totals = json.loads((directory / "totals.json").read_text())
paths = {table: directory / f"{table}.csv" for table, (count, *_) in totals.items() if count}


def compare(loader, table, levels):
    found = len(levels), math.fsum(float(price) for price, _ in levels), math.fsum(float(amount) for _, amount in levels)
    assert all(math.isclose(*pair, rel_tol=1e-12) for pair in zip(found, totals[table], strict=True)), (loader, table, found, totals)


if "trades" in paths:
    compare("nautilus_trader", "trades", [(it.price, it.size) for it in TardisCSVDataLoader().load_trades(paths["trades"])])
deltas = TardisCSVDataLoader().load_deltas(paths["incremental_book_L2"])
compare("nautilus_trader", "incremental_book_L2", [(it.order.price, it.order.size) for it in deltas if it.action != BookAction.CLEAR])

with contextlib.redirect_stdout(io.StringIO()):
    events = tardis.convert([str(path) for path in paths.values()], buffer_size=1_000_000)
local = events[events["ev"] & hftbacktest.LOCAL_EVENT != 0]
kinds = {"trades": [hftbacktest.TRADE_EVENT], "incremental_book_L2": [hftbacktest.DEPTH_EVENT, hftbacktest.DEPTH_SNAPSHOT_EVENT]}
for table, own in kinds.items():
    compare("hftbacktest", table, [(it["px"], it["qty"]) for it in local if int(it["ev"]) & 0xFF in own])
print(totals)
