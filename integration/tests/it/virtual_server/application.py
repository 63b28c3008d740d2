"""Both applications of the scenario: `shop` stores writes, and `greedy` fills /tmp or spins when it is asked to."""

import functools
import os
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2

FILES = Path("/data/files")
PROCESS = os.urandom(8).hex()
# Each write needs new blocks on the disk, also in the database.
WRITE_BYTES = 16_384
FILL_BYTES_PER_SECOND = 100_000_000
FILLER = Path("/tmp/filler")
loops = []


@functools.cache
def database():
    connection = psycopg2.connect(os.environ["DATABASE_URL"])
    connection.autocommit = True
    connection.cursor().execute("CREATE TABLE IF NOT EXISTS writes (name text PRIMARY KEY, content bytea)")
    return connection


def sql(statement, *values):
    try:
        with database().cursor() as cursor:
            cursor.execute(statement, values)
            return [row[0] for row in cursor]
    except psycopg2.Error:
        database.cache_clear()
        raise


def write():
    name, content = os.urandom(8).hex(), os.urandom(WRITE_BYTES)
    sql("INSERT INTO writes VALUES (%s, %s) RETURNING name", name, content)
    with open(FILES / name, "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    return name


def complete_writes():
    files = {file.name for file in FILES.iterdir() if file.stat().st_size == WRITE_BYTES}
    return " ".join(files.intersection(sql("SELECT name FROM writes")))


def fill():
    """Allocates the blocks without writing to them, because an emulated processor cannot copy that fast."""
    began = time.monotonic()
    with open(FILLER, "wb") as file:
        while True:
            time.sleep(0.05)
            try:
                os.posix_fallocate(file.fileno(), 0, int((time.monotonic() - began) * FILL_BYTES_PER_SECOND))
            except OSError:
                # It takes whatever becomes free later.
                continue


def free_bytes():
    disk = os.statvfs(FILES)
    return disk.f_bavail * disk.f_frsize


ROUTES = {
    "/release": Path("release").read_text,
    "/process": lambda: PROCESS,
    "/database": lambda: sql("SELECT pg_postmaster_start_time()")[0],
    "/write": write,
    "/writes": complete_writes,
    "/free": free_bytes,
    "/fill": lambda: threading.Thread(target=fill, daemon=True).start(),
    "/spin": lambda: loops.append(subprocess.Popen(["sh", "-c", "while :; do :; done"])),
    "/rest": lambda: loops.pop().kill(),
}


class Requests(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            status, result = 200, ROUTES.get(self.path, str)()
        except (OSError, psycopg2.Error) as error:
            status, result = 500, error
        body = str(result).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


ThreadingHTTPServer(("", int(os.environ["PORT"])), Requests).serve_forever()
