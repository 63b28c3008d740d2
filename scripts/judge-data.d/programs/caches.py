"""An application that writes only caches, logs and sessions, on `POST /MARK`."""

import hashlib
import os
import sqlite3
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


def write(mark: str) -> None:
    digest = hashlib.sha256(mark.encode()).hexdigest()[:40]
    names = [
        f"cache/pages/{mark}.json",
        f"cache/thumbs/{mark}.jpg",
        "logs/requests.log",
        "error.log",
        f"sessions/sess_{digest}",
        f"storage/framework/cache/data/{digest}",
        f"storage/framework/sessions/{digest}",
        f"storage/framework/views/{digest}.php",
        "storage/logs/application.log",
        "tmp/pids/server.pid",
    ]
    for path in map(Path, names):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(mark)

    with closing(sqlite3.connect("cache/queries.sqlite3", isolation_level=None)) as connection:
        connection.execute(f"CREATE TABLE {mark} (result text)")


class Pages(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def do_POST(self) -> None:
        write(self.path.lstrip("/"))
        self.do_GET()


ThreadingHTTPServer(("", int(os.environ["PORT"])), Pages).serve_forever()
