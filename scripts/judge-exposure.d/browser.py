"""A client of the cluster's router, which searches every response for markers."""

import ssl
import time
import zlib
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPResponse
from socket import create_connection
from urllib.parse import urljoin, urlsplit

from cluster import Cluster, JudgeError

SCHEMES = ("http", "https")
RESPONSE_SECONDS = 60
# The console's streams of logs never end. They begin with the lines that exist already.
STREAM_SECONDS = 2
MAX_REDIRECTS = 5
# Some programs delay each refusal by a second.
PARALLEL_REQUESTS = 10
GZIP_MAGIC = b"\x1f\x8b"

# The kind of each marker, by its text.
Markers = dict[str, str]
# The addresses at which each kind of marker was seen.
Sightings = dict[str, set[str]]


@dataclass(frozen=True)
class Response:
    status: int
    headers: HTTPMessage
    text: str


def read_body(response: HTTPResponse) -> bytes:
    """Reads as much as arrives, because a response that breaks off can have a marker too."""
    body = b""
    deadline = time.monotonic() + RESPONSE_SECONDS
    with suppress(OSError, HTTPException):
        while time.monotonic() < deadline and (chunk := response.read1()):
            body += chunk
    if body.startswith(GZIP_MAGIC):
        with suppress(zlib.error):
            body += zlib.decompressobj(wbits=zlib.MAX_WBITS | 16).decompress(body)
    return body


class Browser:
    """Connects only to the cluster's own ports on this machine, whatever hostname an address has."""

    def __init__(self, cluster: Cluster, markers: Markers) -> None:
        self.ports = {"http": cluster.router_port, "https": cluster.https_port}
        self.tls = ssl.create_default_context(cafile=cluster.directory / ".paasmaker/root.pem")
        self.markers = markers
        self.headers: dict[str, str] = {}
        self.sightings: Sightings = defaultdict(set)

    def request(self, line: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> Response:
        """Sends a request such as `GET https://shop.localhost/`. Without a response, there is no verdict."""
        method, url = line.split()
        scheme, _, rest = url.partition("://")
        authority, _, path = rest.partition("/")
        hostname, _, port = authority.partition(":")

        # Only the header `Host` gets this port. WordPress redirects until it has the port of its own URL.
        connection = HTTPConnection(hostname, int(port or self.ports[scheme]))
        try:
            channel = create_connection(("127.0.0.1", self.ports[scheme]), RESPONSE_SECONDS)
            if scheme == "https":
                channel = self.tls.wrap_socket(channel, server_hostname=hostname)
            connection.sock = channel
            connection.request(method, f"/{path}", body, self.headers | (headers or {}))
            response = connection.getresponse()
            if response.headers.get_content_type() == "text/event-stream":
                channel.settimeout(STREAM_SECONDS)
            text = read_body(response).decode(errors="replace")
        except (OSError, HTTPException) as error:
            raise JudgeError(f"no response to {line[:100]}: {error}") from error
        finally:
            connection.close()

        content = f"{response.headers}{text}"
        for marker, kind in self.markers.items():
            if marker in content:
                self.sightings[kind].add(url)
        return Response(response.status, response.headers, text)

    def request_all(self, lines: list[str]) -> Iterator[Response]:
        with ThreadPoolExecutor(PARALLEL_REQUESTS) as pool:
            yield from pool.map(self.request, lines)

    def open(self, line: str) -> Response:
        """Follows the redirects that stay on the hostname."""
        response = self.request(line)
        url = line.split()[1]
        for _ in range(MAX_REDIRECTS):
            target = urljoin(url, response.headers.get("Location", url))
            if target == url or urlsplit(target).hostname != urlsplit(url).hostname:
                break
            url = target
            response = self.request(f"GET {url}")
        return response
