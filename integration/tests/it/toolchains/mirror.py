"""A mirror of conda-forge, npm, PyPI and Debian for test servers: `mirror.py ADDRESS CACHE`. Prints its port.

Packages never change, so they are kept in the cache. Lists of packages are fetched again by each mirror.
A channel such as `/postgresql-18.4` has only that release from conda-forge, with pgvector and their dependencies.
"""

import asyncio
import functools
import hashlib
import http.server
import json
import os
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from pathlib import Path

import rattler
from pip._internal.models.index import PyPI

PACKAGES = (".conda", ".tar.bz2", ".tgz", ".deb", ".whl", ".tar.gz")
ONE_POSTGRES = "postgresql-"
CACHE = Path(sys.argv[2])


@functools.cache
def origin(name: str) -> str:
    """Returns the URL that this machine uses for a registry."""
    if name == "conda-forge" or name.startswith(ONE_POSTGRES):
        return rattler.Channel("conda-forge").base_url
    if name == "pypi":
        return PyPI.url
    if name == "wheels":
        return f"https://{PyPI.file_storage_domain}/"
    if name == "debian-security":
        return origin("debian").rstrip("/") + "-security/"
    command = {
        "npm": ["npm", "config", "get", "registry"],
        "debian": ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)", "Component: main"],
    }[name]
    urls = subprocess.check_output(command, text=True).split()
    return next((url for url in urls if url.endswith("/debian/")), urls[0])


@functools.cache
def download_list(url: str, accept: str) -> bytes:
    """Downloads a list of packages once."""
    return download(url, accept)


def download(url: str, accept: str) -> bytes:
    """Downloads a file."""
    with urllib.request.urlopen(urllib.request.Request(url, headers={"Accept": accept})) as response:
        return response.read()


def download_package(url: str) -> bytes:
    """Reads a package from the cache, after downloading it if necessary."""
    path = CACHE / hashlib.sha256(url.encode()).hexdigest()
    if not path.exists():
        partial = path.with_suffix(f".{os.getpid()}-{threading.get_ident()}")
        partial.write_bytes(download(url, "*/*"))
        partial.rename(path)
    return path.read_bytes()


@functools.cache
def postgres_packages(version: str) -> list[rattler.RepoDataRecord]:
    """Finds the packages of one release of PostgreSQL."""
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(number), rattler.BuildString("0"))
        for name, number in [("__unix", "0"), ("__linux", "5.12"), ("__glibc", "2.34")]
    ]
    gateway = rattler.Gateway(cache_dir=CACHE / "index")
    wanted = [f"postgresql =={version}", "pgvector"]
    return asyncio.run(rattler.solve(["conda-forge"], wanted, gateway=gateway, virtual_packages=system))


def postgres_list(version: str, path: str) -> bytes:
    """Returns the list of a channel with one release of PostgreSQL. It has no compressed or sharded lists."""
    subdir, _, file = path.partition("/")
    if file != "repodata.json":
        raise KeyError(path)
    listed = {"info": {"subdir": subdir}, "packages": {}, "packages.conda": {}}
    for record in postgres_packages(version):
        if record.subdir == subdir:
            section = "packages.conda" if record.file_name.endswith(".conda") else "packages"
            fields = json.loads(record.to_json())
            del fields["url"], fields["channel"]
            listed[section][record.file_name] = fields
    return json.dumps(listed).encode()


class Mirror(http.server.BaseHTTPRequestHandler):
    """Serves `/REGISTRY/PATH`."""

    protocol_version = "HTTP/1.1"

    def do_HEAD(self) -> None:
        """Sends the head of a file, and keeps its content for `do_GET`."""
        _, name, path = self.path.split("/", 2)
        try:
            url, status = origin(name) + path, 200
            if url.endswith(PACKAGES):
                self.content = download_package(url)
            elif name.startswith(ONE_POSTGRES):
                self.content = postgres_list(name.removeprefix(ONE_POSTGRES), path)
            else:
                self.content = download_list(url, self.headers.get("Accept", "*/*"))
                if files := {"npm": "npm", "pypi": "wheels"}.get(name):
                    own = f"http://{self.headers['Host']}/{files}/"
                    self.content = self.content.replace(origin(files).encode(), own.encode())
        except urllib.error.HTTPError as error:
            status, self.content = error.code, b""
        except KeyError:
            status, self.content = 404, b""
        self.send_response(status)
        if name == "npm" and not path.endswith(PACKAGES):
            self.send_header("Content-Type", "application/json")
        if name == "pypi":
            self.send_header("Content-Type", "application/vnd.pypi.simple.v1+json")
        self.send_header("Content-Length", str(len(self.content)))
        self.end_headers()

    def do_GET(self) -> None:
        """Sends a file."""
        self.do_HEAD()
        self.wfile.write(self.content)

    def log_message(self, *_: object) -> None:
        """Prints nothing."""


http.server.ThreadingHTTPServer.request_queue_size = 256
CACHE.mkdir(exist_ok=True)
server = http.server.ThreadingHTTPServer((sys.argv[1], 0), Mirror)
print(server.server_port, flush=True)
server.serve_forever()
