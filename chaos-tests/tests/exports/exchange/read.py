"""Reads an exported file with DuckDB and with pyarrow, which must agree with each other and with the manifest.

As a program, it prints the rows as JSON. Times are Unix microseconds.
"""

import collections
import hashlib
import json
import pathlib
import sys

TIMES = ("event_time", "receive_time")
TEXTS = ("symbol", "kind", "connector", "payload", "payload_base64")
# Both libraries hold the interpreter's lock while they convert rows, and an exchange must keep serving during its audit.
BATCH_ROWS = 1000


def read(file):
    # These take a while to load, and not every exchange is audited.
    import duckdb
    import pyarrow
    import pyarrow.json
    import pyarrow.parquet

    manifest, content = json.loads(pathlib.Path(f"{file}.manifest.json").read_text()), pathlib.Path(file).read_bytes()
    assert (manifest["file"]["bytes"], manifest["file"]["sha256"]) == (len(content), hashlib.sha256(content).hexdigest())
    times = ", ".join(f"epoch_us({name}::timestamptz) as {name}" for name in TIMES)
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    result = database.execute("set timezone = 'UTC'").execute(f"select * replace ({times}) from '{file}'")
    names = [column[0] for column in result.description]

    table = pyarrow.parquet.read_table(file) if file.endswith(".parquet") else pyarrow.json.read_json(file)
    for name in TIMES:
        table = table.set_column(table.column_names.index(name), name, table[name].cast(pyarrow.timestamp("us", "UTC")).cast("int64"))
    rows = []
    while batch := [dict(zip(names, row, strict=True)) for row in result.fetchmany(BATCH_ROWS)]:
        assert table.slice(len(rows), len(batch)).to_pylist() == batch, "DuckDB and pyarrow differ"
        rows += batch
    assert len(rows) == len(table), "DuckDB and pyarrow differ"
    assert collections.Counter(manifest["rows"]) == collections.Counter((row["kind"] for row in rows), total=len(rows))
    return manifest, [dict.fromkeys(TEXTS) | row for row in rows]


if __name__ == "__main__":
    json.dump(read(sys.argv[1])[1], sys.stdout)
