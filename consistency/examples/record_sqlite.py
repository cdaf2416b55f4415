"""Records transactions on SQLite. Pipe them into `quorate check -`."""

import json
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from tempfile import TemporaryDirectory
from threading import Barrier
from time import monotonic_ns

CLIENTS = 4
# Makes the transactions overlap: all clients read before one appends.
all_have_read = Barrier(CLIENTS, timeout=60)


def client(path: str, process: int) -> list[str]:
    lines = []
    with closing(sqlite3.connect(path, isolation_level=None, timeout=60)) as db:
        for step in range(50):
            key, value = step // 10, process * 1000 + step  # Each value is unique.
            txn = [{"read": {"key": key}}, {"append": {"key": key, "value": value}}]
            line = {"process": process, "call_ns": monotonic_ns(), "op": {"txn": txn}}
            try:
                line["result"] = "failed"
                if "--no-transaction" not in sys.argv:
                    db.execute("BEGIN")
                rows = db.execute("SELECT value FROM lists WHERE key = ? ORDER BY rowid", [key])
                found = [row[0] for row in rows]
                all_have_read.wait()
                db.execute("INSERT INTO lists VALUES (?, ?)", [key, value])
                line["result"] = "unknown"  # A commit may take effect although it raises an error.
                db.commit()
                line["result"] = {"ok": {"results": [{"value": found}, {}]}}
            except sqlite3.OperationalError:
                db.rollback()
            lines.append(json.dumps(line | {"return_ns": monotonic_ns()}))
            if line["result"] == "unknown":
                process += CLIENTS  # The old process may still be running.
    return lines


with TemporaryDirectory() as folder, closing(sqlite3.connect(f"{folder}/db")) as setup:
    setup.executescript("PRAGMA journal_mode = WAL; CREATE TABLE lists (key, value)")
    with ThreadPoolExecutor(CLIENTS) as pool:
        for lines in pool.map(client, [f"{folder}/db"] * CLIENTS, range(CLIENTS)):
            print(*lines, sep="\n")
