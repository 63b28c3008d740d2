"""A site with the behavior that the file `mode` names. Its database is down while the file in `OUTAGE` exists."""
import os, signal, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MODE = open("mode").read()
STARTED = time.monotonic()
hangs_at = {"hang": 0, "late-hang": 60}.get(MODE, float("inf"))


def status(path, host, age):
    faults = {
        "errors": (True, 500),
        "broken-cart": (path == "/cart", 500),
        "wrong-host": (host != "www.example.com", 400),
        "front-404": (path == "/", 404),
        "front-500": (path == "/", 500),
        "login": (True, 401),
        "warm-up": (age < 10, 503),
        "cold-cache": (age < 6 and path != "/", 500),
        "database": (os.path.exists(os.environ["OUTAGE"]), 500),
        # Scanners only find the site after the deployment, but this path has always failed.
        "good": (path == "/wp-login.php", 500),
    }
    applies, code = faults.get(MODE, (False, 200))
    return code if applies else 200


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        global hangs_at
        age = time.monotonic() - STARTED
        if age >= hangs_at:
            # Waits until the client leaves, so that threads do not pile up.
            self.rfile.read(1)
            return
        if MODE == "crashing-workers":
            return
        if self.path == "/hang":
            hangs_at = 0
        time.sleep(20 if self.path == "/poll" else 2 if MODE == "slow" else 0)
        self.send_response(status(self.path, self.headers["Host"], age))
        self.send_header("Content-Length", str(len(MODE)))
        self.end_headers()
        self.wfile.write(MODE.encode())

    def log_message(self, *_):
        pass


print("starting in mode", MODE)
if MODE == "ignores-sigterm":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
if MODE == "never-listens":
    signal.pause()
# Held requests arrive all at once.
ThreadingHTTPServer.request_queue_size = 512
server = ThreadingHTTPServer(("", int(os.environ["PORT"])), Page)
if MODE == "listens-briefly":
    # Like gunicorn, if its workers cannot import the application.
    time.sleep(0.2)
    raise SystemExit("the workers have failed to boot")
server.serve_forever()
