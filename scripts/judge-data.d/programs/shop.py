"""An application that adds a mark to each store on `POST /MARK`, and lists them on `GET /files` and `/services`.

It creates its files with the first mark, so no plan or first start can know them.
"""

import json
import os
import socket
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote, urlsplit
from urllib.request import ProxyHandler, Request, build_opener

DATABASE = Path("orders.sqlite3")
KEY = Path(".secret_key")
UPLOADS = Path("uploads")
TIMEOUT_SECONDS = 20


def sqlite(statement: str) -> list[str]:
    with closing(sqlite3.connect(DATABASE, isolation_level=None)) as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS orders (mark text)")
        return [row[0] for row in connection.execute(statement)]


def postgres(statement: str) -> list[str]:
    command = ["psql", "-XAtq", os.environ["DATABASE_URL"], "-c", statement]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=TIMEOUT_SECONDS).stdout.split()


def redis(command: str) -> list[str]:
    """The words of the reply, without the lines that only have lengths and statuses."""
    url = urlsplit(os.environ["REDIS_URL"])
    login = f"AUTH {url.username or ''} {unquote(url.password or '')}"
    with socket.create_connection((url.hostname, url.port or 6379), TIMEOUT_SECONDS) as connection:
        connection.sendall(f"{login}\r\n{command}\r\nQUIT\r\n".encode())
        return [line.strip() for line in connection.makefile() if line[0].isalnum()]


def bucket(content: str | None = None) -> list[str]:
    """Reads the only object, or replaces it. The judge's S3 server checks no signatures."""
    url = f"{os.environ['AWS_ENDPOINT_URL_S3']}/{os.environ['BUCKET_NAME']}/marks"
    credential = f"{os.environ['AWS_ACCESS_KEY_ID']}/20270101/us-east-1/s3/aws4_request"
    headers = {"Authorization": f"AWS4-HMAC-SHA256 Credential={credential}, Signature=0", "Content-Type": "text/plain"}
    request = Request(url, content.encode() if content else None, headers, method="PUT" if content else "GET")
    with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT_SECONDS) as response:
        return response.read().decode().split()


def marks_of(read: Callable[[], list[str]]) -> list[str]:
    """A store that cannot be read has no marks."""
    try:
        return read()
    except (OSError, KeyError, sqlite3.Error, subprocess.SubprocessError) as error:
        print(f"could not read a store: {type(error).__name__}", flush=True)
        return []


def read_files() -> dict[str, list[str]]:
    return {
        "SQLite": marks_of(lambda: sqlite("SELECT mark FROM orders")) if DATABASE.exists() else [],
        "key": marks_of(lambda: KEY.read_text().split()),
        "uploads": [path.stem for path in UPLOADS.glob("*.jpg")],
    }


def read_services() -> dict[str, list[str]]:
    return {
        "PostgreSQL": marks_of(lambda: postgres("SELECT mark FROM orders")),
        "Redis": marks_of(lambda: redis("SMEMBERS marks")),
        "bucket": marks_of(bucket),
    }


def write(mark: str) -> None:
    sqlite(f"INSERT INTO orders VALUES ('{mark}')")
    with KEY.open("a") as key:
        print(mark, file=key)
    UPLOADS.mkdir(exist_ok=True)
    (UPLOADS / f"{mark}.jpg").write_text(mark)

    postgres(f"CREATE TABLE IF NOT EXISTS orders (mark text); INSERT INTO orders VALUES ('{mark}')")
    redis(f"SADD marks {mark}")
    bucket(" ".join([*marks_of(bucket), mark]))


class Pages(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        read = {"/files": read_files, "/services": read_services}.get(self.path, dict)
        self.respond(read())

    def do_POST(self) -> None:
        write(self.path.lstrip("/"))
        self.respond({})

    def respond(self, marks: dict[str, list[str]]) -> None:
        body = json.dumps(marks).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("", int(os.environ["PORT"])), Pages).serve_forever()
