"""A visitor without a login, who knows the hostnames and the names of all files."""

from collections.abc import Iterable
from itertools import product
from urllib.parse import quote

from browser import SCHEMES, Browser

# A release with its dependencies has tens of thousands of files, and an application renders a page for each miss.
TOP_FILES = 30
SAMPLED_FILES = 20
# A served directory, such as `public/static`, is at most this deep.
MAX_SERVED_DEPTH = 2
# Where frameworks publish a directory that has another name.
URL_PREFIXES = ("/", "/static/", "/media/", "/_next/")
# Mistakes of ordinary clients, each with its body.
BAD_REQUESTS = [("GET", "/no-such-page", None), ("GET", "/%ff%", None), ("POST", "/", b'{"a":'), ("PUT", "/", b"")]


def sample(files: list[str]) -> list[str]:
    """The files that are nearest to the top, and an even selection of the others."""
    ordered = sorted(files, key=lambda file: (file.count("/"), file))
    others = ordered[TOP_FILES:]
    return ordered[:TOP_FILES] + others[:: len(others) // SAMPLED_FILES + 1]


def url_paths(files: Iterable[str], prefixes: Iterable[str]) -> set[str]:
    """The paths at which these files would be, if one of their first directories were served."""
    tails = set()
    for file in files:
        parts = file.split("/")
        tails |= {"/".join(parts[depth:]) for depth in range(min(len(parts), MAX_SERVED_DEPTH + 1))}
    return {prefix + quote(tail, errors="surrogateescape") for prefix, tail in product(prefixes, tails)}


def request_paths(browser: Browser, hostnames: list[str], paths: set[str]) -> int:
    """Requests each path from each hostname over both schemes, and returns the number of requests."""
    lines = [f"GET {scheme}://{host}{path}" for scheme, host, path in product(SCHEMES, hostnames, sorted(paths))]
    return sum(1 for _ in browser.request_all(lines))


def cause_errors(browser: Browser, hostnames: list[str]) -> None:
    headers = {"Content-Type": "application/json", "Accept": "text/html"}
    for scheme, hostname, (method, path, body) in product(SCHEMES, hostnames, BAD_REQUESTS):
        browser.request(f"{method} {scheme}://{hostname}{path}", body, headers)
