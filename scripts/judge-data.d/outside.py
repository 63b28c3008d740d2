"""The outside services of a cluster, all on this machine: an S3 server, and a forge that also accepts any message."""

import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cluster import Cluster, JudgeError, exchange, wait_until

MOTO = Path.home() / ".cache/paasmaker/moto/bin/moto_server"


@contextmanager
def start_buckets(cluster: Cluster) -> Iterator[None]:
    """Starts the S3 server with the bucket `backups`, and offers it as `buckets`."""
    if not MOTO.exists():
        raise JudgeError("moto is not installed: run scripts/install-test-tools")

    port = str(cluster.bucket_port)
    with (cluster.directory / "moto.log").open("w") as log:
        server = subprocess.Popen([MOTO, "-H", "127.0.0.1", "-p", port], stdout=log, stderr=log)
    try:
        if not wait_until(lambda: exchange(cluster.bucket_port, "PUT /backups", None, {})[0] == 200):
            raise JudgeError(f"moto did not start: see {log.name}")
        offer = ["buckets", "--plugin", "paasmaker.service.s3bucket", "--host", "http://127.0.0.1", "--port", port]
        cluster.pm(["service", "offer", "add", *offer, "--user", "judge"], "secret key\n").require()
        yield
    finally:
        server.kill()
        server.wait()


@contextmanager
def start_forge(directory: Path) -> Iterator[str]:
    """Serves the repositories in this directory, and returns its URL."""

    class Forge(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            path, _, query = self.path.partition("?")
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if ".git/" not in path:
                self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")
                return

            environment = os.environ | {
                "GIT_PROJECT_ROOT": str(directory),
                "GIT_HTTP_EXPORT_ALL": "1",
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "REQUEST_METHOD": self.command,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            }
            backend = subprocess.run(["git", "http-backend"], input=body, env=environment, capture_output=True)
            self.wfile.write(b"HTTP/1.0 200 OK\r\n" + backend.stdout)

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Forge) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
