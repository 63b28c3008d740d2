"""A shop whose every order goes to PostgreSQL, MySQL and a file. Each page shows its code, its key and all orders."""

import http.server
import os
import pathlib
import subprocess

CODE = pathlib.Path("code").read_text()
UPLOADS = pathlib.Path("uploads")


def query(sql):
    """Runs a statement in both databases, and returns their outputs."""
    host, port, user, name = os.environ["STOCK"].split()
    commands = [
        ["psql", os.environ["ORDERS"], "-qAtc", sql],
        ["mariadb", "-h", host, "-P", port, "-u", user, "-Ne", sql, name],
    ]
    return [subprocess.check_output(command, text=True).split() for command in commands]


class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        create = "CREATE TABLE IF NOT EXISTS orders (id int);"
        insert = ""
        if self.path[1:].isdigit():
            insert = f"INSERT INTO orders VALUES ({self.path[1:]});"
            (UPLOADS / self.path[1:]).touch()
        rows = query(f"{create} {insert} SELECT id FROM orders ORDER BY id")
        files = sorted(path.name for path in UPLOADS.iterdir())
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{CODE} {os.environ.get('KEY')}\n{rows} {files}".encode())


http.server.HTTPServer(("", int(os.environ["PORT"])), Shop).serve_forever()
