"""`docker build` and `docker run`, with the programs that nodes use, in an engine that is already running."""

import json
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from cluster import TOOLS
from network import running, wait_for

PROGRAMS = TOOLS / "buildkit/bin"
# Steps get no control groups, which crun cannot create on every machine.
RUNC = """#!/bin/sh
exec unshare --mount sh -ec 'mount -t tmpfs none /sys/fs/cgroup; exec crun --cgroup-manager=disabled "$@"' - "$@"
"""
# Usage: DIRECTORY PROGRAMS. The engine has its own /run, so it cannot find the containerd of the machine.
ENGINE = """mount -t tmpfs none /run
PATH=$0:$1:$PATH exec dockerd --config-file "$0/engine.json" --host "unix://$0/socket" --data-root "$0/data" \\
    --group 0 --bridge none --iptables=false --ip6tables=false --userland-proxy=false"""
IMAGE = "bench"
START_MAX_SECONDS = 60
# Short enough not to add to the measured time.
POLL_SECONDS = 0.01


@dataclass
class Docker:
    directory: Path

    def command(self, *arguments: str | Path) -> None:
        socket_url = f"unix://{self.directory}/socket"
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "DOCKER_HOST": socket_url}
        subprocess.run(arguments, env=environment, stdout=subprocess.DEVNULL, check=True)

    def build(self, project: Path, dockerfile: Path) -> float:
        """Returns the seconds that the build took."""
        started = time.monotonic()
        options = ["--quiet", "--network", "host", "--tag", IMAGE, "--file", str(dockerfile)]
        self.command(PROGRAMS / "docker-buildx", "build", *options, project)
        return time.monotonic() - started

    def run(self, path: str, expected: str) -> float:
        """Starts the last image, and returns the seconds until it has served this text. Then removes its container."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            port = server.getsockname()[1]

        started = time.monotonic()
        self.command("docker", "run", "--detach", "--name", IMAGE, "--network", "host", "--env", f"PORT={port}", IMAGE)
        try:
            while time.monotonic() - started < START_MAX_SECONDS:
                with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}") as response:
                    if response.read().decode() == expected:
                        return time.monotonic() - started
                time.sleep(POLL_SECONDS)
            raise RuntimeError("the container does not serve the edited line")
        finally:
            self.command("docker", "rm", "--force", IMAGE)


@contextmanager
def start_docker(directory: Path, mirror: str | None) -> Iterator[Docker]:
    """Starts an engine. It pulls base images from `mirror`, if one is given."""
    directory.mkdir()
    (directory / "engine.json").write_text(json.dumps({"registry-mirrors": [mirror] if mirror else []}))
    (directory / "runc").write_text(RUNC)
    (directory / "runc").chmod(0o755)

    log = directory / "log"
    with running(["unshare", "--mount", "sh", "-ec", ENGINE, str(directory), str(PROGRAMS)], log):
        wait_for("Docker's engine listens", lambda: "API listen" in log.read_text())
        yield Docker(directory)
