"""Reads a market's directory in a dataset.

`query DIRECTORY SQL` prints a result as JSON, with each value as text. `readers DIRECTORY NAME` compares three readers.
"""

import decimal
import json
import pathlib
import sys

CANDLES = """
    SELECT symbol, timestamp // 60000000 AS minute, first(price ORDER BY timestamp, id::BIGINT), max(price), min(price), sum(amount)
    FROM trades GROUP BY ALL ORDER BY ALL"""


def connect(directory):
    import duckdb

    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    database.execute(pathlib.Path(directory, "_tables.sql").read_text())
    return database


def candles(trades):
    """Returns what CANDLES should, for trades that are given as symbol, microseconds, id, price and amount."""
    minutes = {}
    for symbol, us, _, price, amount in sorted(trades):
        minutes.setdefault((symbol, us // 60_000_000), []).append((decimal.Decimal(price), decimal.Decimal(amount)))
    return [(*key, own[0][0], max(own)[0], min(own)[0], sum(amount for _, amount in own)) for key, own in minutes.items()]


def book_at(database, symbol, us):
    return database.execute("FROM book_at($1, make_timestamptz($2::BIGINT))", [symbol, us]).fetchall()


def compare_readers(directory, name):
    import polars
    import pyarrow.dataset

    root, database = pathlib.Path(directory).parent, connect(directory)
    columns = ["market", "hour", "symbol", "sequence", "payload", "event_time"]

    def duckdb_rows(where="true"):
        return database.execute(f"SELECT {', '.join(columns[:-1])}, epoch_us(event_time) FROM messages WHERE {where}").fetchall()

    def pyarrow_rows(condition=None):
        table = pyarrow.dataset.dataset(root, partitioning="hive").to_table(columns, filter=condition)
        return [tuple(row.values()) for row in table.set_column(5, "event_time", table["event_time"].cast("int64")).to_pylist()]

    def polars_rows(condition=True):
        files = polars.scan_parquet(sorted(root.glob("**/*.parquet")), hive_partitioning=True, glob=False)
        return files.filter(condition).select(*columns[:-1], polars.col("event_time").dt.epoch("us")).collect().rows()

    rows = duckdb_rows()
    assert rows == pyarrow_rows() == polars_rows() and {row[0] for row in rows} == {name}

    # A reader that opens another part now fails. Each takes the schema from the first part.
    first, *others = sorted(root.glob("**/*.parquet"))
    hour, symbol = rows[0][1:3]
    for path in others:
        path.write_bytes(b"no Parquet")
    field = pyarrow.dataset.field
    expected = [row for row in rows if row[1:3] == (hour, symbol)]
    assert expected == duckdb_rows(f"hour = {hour} AND symbol = '{symbol}'")
    assert expected == pyarrow_rows((field("hour") == hour) & (field("symbol") == symbol))
    assert expected == polars_rows((polars.col("hour") == hour) & (polars.col("symbol") == symbol))
    for view in ("dated_trades", "dated_book_L2"):
        database.execute(f"FROM {view} WHERE hour = {hour} AND symbol = '{symbol}'").fetchall()
    print(len(rows))


if __name__ == "__main__":
    if sys.argv[1] == "query":
        print(json.dumps(connect(sys.argv[2]).execute(f"SELECT COLUMNS(*)::VARCHAR FROM ({sys.argv[3]})").fetchall()))
    else:
        compare_readers(*sys.argv[2:])
