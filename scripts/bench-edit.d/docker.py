"""The time of `docker build`, with the programs that nodes use, in an engine that is already running."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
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


@contextmanager
def docker_builder(directory: Path, project: Path) -> Iterator[Callable[[], float]]:
    """Yields a function that builds the project, and returns the seconds that this took."""
    directory.mkdir()
    (directory / "engine.json").write_text("{}")
    (directory / "runc").write_text(RUNC)
    (directory / "runc").chmod(0o755)
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "DOCKER_HOST": f"unix://{directory}/socket"}

    def build() -> float:
        started = time.monotonic()
        command = [str(PROGRAMS / "docker-buildx"), "build", "--quiet", "--network", "host", "--tag", "bench", "."]
        subprocess.run(command, cwd=project, env=environment, stdout=subprocess.DEVNULL, check=True)
        return time.monotonic() - started

    log = directory / "log"
    with running(["unshare", "--mount", "sh", "-ec", ENGINE, str(directory), str(PROGRAMS)], log):
        wait_for("Docker's engine listens", lambda: "API listen" in log.read_text())
        yield build
