"""A shop that shows its customers and its variables, and notes each call of its cron."""

import http.server
import json
import os
import subprocess


def query(statement: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["psql", os.environ["DATABASE_URL"], "-Atc", statement], capture_output=True, check=False)


class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = 200, json.dumps(dict(os.environ)).encode()
        if self.path != "/variables":
            with open("query.sql") as file:
                result = query(file.read())
            status, body = (500, result.stderr) if result.returncode else (200, result.stdout)

        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Shop).serve_forever()
