"""Networks that stand for other machines, and count the bytes that are sent to them."""

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

WAIT_SECONDS = 120
POLL_SECONDS = 0.1


def wait_for(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {WAIT_SECONDS} s until {description}")
        time.sleep(POLL_SECONDS)


@contextmanager
def running(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a server, and stops it at the end."""
    with log.open("ab") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            yield process
        finally:
            process.terminate()


@dataclass
class Remote:
    """A network namespace behind a virtual cable."""

    interface: str
    address: str
    # The words that run a command there.
    enter: list[str]

    def received_bytes(self) -> int:
        lines = Path("/proc/self/net/dev").read_text().splitlines()
        fields = next(line.split() for line in lines if line.split(":")[0].strip() == self.interface)
        return int(fields[9])


@contextmanager
def remote(number: int) -> Iterator[Remote]:
    """Connects a new network to the benchmark's own."""
    interface = f"remote{number}"
    subnet = f"192.168.{number}"
    command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout
        holder.stdout.readline()
        enter = ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]

        here = f"""link add {interface} type veth peer name eth0 netns {holder.pid}
            address add {subnet}.1/24 dev {interface}
            link set {interface} up"""
        there = f"""address add {subnet}.2/24 dev eth0
            link set eth0 up
            link set lo up
            route add default via {subnet}.1"""
        subprocess.run(["ip", "-batch", "-"], input=here, text=True, check=True)
        subprocess.run([*enter, "ip", "-batch", "-"], input=there, text=True, check=True)
        try:
            yield Remote(interface, f"{subnet}.2", enter)
        finally:
            subprocess.run(["ip", "link", "delete", interface], check=True)
