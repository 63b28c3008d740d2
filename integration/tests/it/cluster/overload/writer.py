"""Writes to each of its databases twice a second. Its page says how long ago each has acknowledged a write."""

import ctypes
import json
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# The values of PGRES_COMMAND_OK and PGRES_TUPLES_OK.
QUERY_SUCCEEDED = (1, 2)
PAUSE_SECONDS = 0.5
WRITE = b"CREATE TABLE IF NOT EXISTS writes (at timestamptz); INSERT INTO writes VALUES (now())"
COUNT = b"SELECT count(*) FROM writes"

libpq = ctypes.CDLL("libpq.so.5")
libpq.PQconnectdb.restype = libpq.PQexec.restype = ctypes.c_void_p
libpq.PQgetvalue.restype = ctypes.c_char_p

SERVICES = json.loads(os.environ["PM_SERVICES"])
acknowledged_at = dict.fromkeys(SERVICES, 0.0)
lacking_rows: set[str] = set()


def run(connection: ctypes.c_void_p, statement: bytes) -> int | None:
    """The number that the statement returns, or 0. None if it has failed."""
    result = ctypes.c_void_p(libpq.PQexec(connection, statement))
    try:
        if libpq.PQresultStatus(result) not in QUERY_SUCCEEDED:
            return None
        return int(libpq.PQgetvalue(result, 0, 0)) if libpq.PQntuples(result) else 0
    finally:
        libpq.PQclear(result)


def write_forever(name: str) -> None:
    settings = "host={hostname} port={port} dbname={database} user={username} password={password} connect_timeout=10"
    acknowledged = 0
    while True:
        connection = ctypes.c_void_p(libpq.PQconnectdb(settings.format_map(SERVICES[name]).encode()))
        stored = run(connection, COUNT)
        if stored is not None and stored < acknowledged:
            lacking_rows.add(name)

        while run(connection, WRITE) is not None:
            acknowledged += 1
            acknowledged_at[name] = time.time()
            time.sleep(PAUSE_SECONDS)
        libpq.PQfinish(connection)
        time.sleep(PAUSE_SECONDS)


class Progress(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        longest_wait = time.time() - min(acknowledged_at.values())
        body = json.dumps({"longest_wait": longest_wait, "lacking_rows": sorted(lacking_rows)}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


for service in SERVICES:
    threading.Thread(target=write_forever, args=[service], daemon=True).start()
ThreadingHTTPServer(("", int(os.environ["PORT"])), Progress).serve_forever()
