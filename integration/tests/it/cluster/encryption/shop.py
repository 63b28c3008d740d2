"""Sends the word in the path /send/WORD on all paths between machines. Responds with the number of its instance."""

import http.server
import os
import subprocess
import urllib.request


def send(word):
    statement = f"SELECT '{word}-query'; INSERT INTO words VALUES ('{word}' || '-row')"
    subprocess.run(["psql", os.environ["DATABASE_URL"] + "?sslmode=disable", "-c", statement], check=True)
    redis = os.environ["REDIS_URL"].replace("//:", "//default:")
    stored = subprocess.check_output(["redis-cli", "-u", redis, "SET", "word", f"{word}-redis"])
    assert stored.strip() == b"OK", stored
    urllib.request.urlopen(f"http://api:9000/?{word}-call").read()
    urllib.request.urlopen("http://worker:7000/").read()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if self.path.startswith("/send/"):
            send(self.path.removeprefix("/send/"))
        body = os.environ["PM_INSTANCE"].encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


http.server.ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
