"""A `pm dev` of a judge, and the two ways to use it from a script: `pm` without a terminal, and the API."""

import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

# The longest that a command, a request or a wait may take. A deletion with its backups needs a tenth of this.
TIMEOUT_SECONDS = 180
POLL_SECONDS = 0.2
# The cluster first keeps files or makes backups, and asks for the request to be repeated.
PENDING_CODES = {"files_pending", "return_point_pending"}
# Below the ports of outgoing connections, and apart from the default of `pm dev` and the ranges of the tests.
FIRST_PORTS = range(6000, 10000, 200)


class JudgeError(Exception):
    """The judge could not arrange or observe something, so it has no verdict."""


@dataclass(frozen=True)
class Outcome:
    """The result of a command or a request."""

    is_success: bool
    text: str
    # The error's stable code. `pm` prints it only as JSON, so the function repeats a failed command to get it.
    code: Callable[[], str] = str

    def require(self) -> "Outcome":
        if not self.is_success:
            raise JudgeError(" ".join(self.text.split())[-200:])
        return self


@dataclass(frozen=True)
class ClusterOptions:
    # Further arguments of `pm dev`.
    arguments: tuple[str, ...] = ("--toolchains", "off")
    command_seconds: int = TIMEOUT_SECONDS
    # For more instances than the ports of a judge allow.
    instance_ports: str | None = None


DEFAULT_OPTIONS = ClusterOptions()


def wait_until(condition: Callable[[], object], seconds: float = TIMEOUT_SECONDS) -> bool:
    """False if the condition is still not met after this time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_SECONDS)
    return True


def exchange(port: int, line: str, body: bytes | None, headers: dict[str, str]) -> tuple[int, str]:
    """Sends a request such as `GET /` to this machine. The status is 0 if there is no response."""
    method, path = line.split()
    connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")
    except OSError as error:
        return 0, str(error)
    finally:
        connection.close()


def json_field(text: str, *keys: str) -> Any:
    """The value at these keys, or None if the text is not JSON or lacks them."""
    try:
        value = json.loads(text)
        for key in keys:
            value = value[key]
    except (ValueError, KeyError, TypeError):
        return None
    return value


def reserve_ports() -> socket.socket:
    """Listens on the first port of a free range, so that other judges leave that range alone."""
    for port in FIRST_PORTS:
        try:
            return socket.create_server(("127.0.0.1", port))
        except OSError:
            continue
    raise JudgeError("could not find a free range of ports")


class Cluster:
    def __init__(self, program: Path, directory: Path, first_port: int, options: ClusterOptions) -> None:
        self.program = program
        self.directory = directory
        self.options = options
        self.api_port = first_port + 1
        self.router_port = first_port + 2
        self.bucket_port = first_port + 3
        self.https_port = first_port + 4
        self.instance_ports = options.instance_ports or f"{first_port + 10}-{first_port + FIRST_PORTS.step - 1}"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PM_")}
        self.environment |= {"XDG_CONFIG_HOME": str(directory / "config"), "no_proxy": "*", "NO_PROXY": "*"}
        self.environment["PM_TEST_SHARED_DISKS"] = os.environ.get("PM_TEST_SHARED_DISKS", "")
        self.start()

    def start(self) -> None:
        arguments = ["--no-browser", *self.options.arguments, "--instance-ports", self.instance_ports]
        arguments += ["--api-port", str(self.api_port), "--router-port", str(self.router_port)]
        if "--tls" in arguments:
            arguments += ["--https-port", str(self.https_port)]
        with (self.directory / "dev.log").open("a") as log:
            self.process = subprocess.Popen(
                [self.program, "dev", *arguments],
                cwd=self.directory,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_until_ready(self) -> None:
        login = self.directory / "config/paasmaker/login.json"

        def is_ready() -> bool:
            if self.process.poll() is not None:
                raise JudgeError(f"`pm dev` has ended: see {self.directory}/dev.log")
            return login.exists() and exchange(self.api_port, "GET /readyz", None, {})[0] == 200

        if not wait_until(is_ready):
            raise JudgeError(f"`pm dev` did not start: see {self.directory}/dev.log")
        logins = json.loads(login.read_text())
        self.token: str = logins["clusters"][logins["current"]]["token"]

    def stop(self) -> None:
        """Stops the cluster together with its applications."""
        self.process.send_signal(signal.SIGINT)
        if not wait_until(lambda: self.process.poll() is not None):
            self.process.kill()
            self.process.wait()
            self.pm(["dev", "--stop"])

    def record(self, text: str) -> None:
        with (self.directory / "transcript.txt").open("a", errors="backslashreplace") as transcript:
            print(text.rstrip(), file=transcript)

    def run(self, command: list[str], stdin: str = "", environment: dict[str, str] | None = None) -> Outcome:
        self.record(f"{time.strftime('%T')} $ {' '.join(command)}")
        try:
            result = subprocess.run(
                command,
                cwd=self.directory,
                env=self.environment | (environment or {}),
                input=stdin,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                # An export of Redis is not text.
                errors="surrogateescape",
                timeout=self.options.command_seconds,
            )
        except subprocess.TimeoutExpired as error:
            raise JudgeError(f"`{' '.join(command[1:])}` did not end") from error
        self.record(result.stdout)
        return Outcome(result.returncode == 0, result.stdout)

    def pm(self, arguments: list[str], stdin: str = "") -> Outcome:
        def code() -> str:
            output = self.run([str(self.program), "--format", "json", *arguments], stdin).text
            return json_field(output[max(output.rfind('{"error"'), 0) :], "error", "code") or "no code"

        outcome = self.run([str(self.program), *arguments], stdin)
        return Outcome(outcome.is_success, outcome.text, code)

    def request(self, line: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> Outcome:
        defaults = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            status, text = exchange(self.api_port, line, body, defaults | (headers or {}))
            if not line.startswith("GET "):
                self.record(f"{time.strftime('%T')} > {line}\n{status} {text[:1000]}")
            if status != 409 or json_field(text, "code") not in PENDING_CODES or time.monotonic() > deadline:
                break
            time.sleep(POLL_SECONDS)
        return Outcome(200 <= status < 300, text, lambda: json_field(text, "code") or f"status {status}")

    def get(self, path: str) -> Any:
        return json.loads(self.request(f"GET {path}").require().text)


@contextmanager
def start_cluster(program: Path, directory: Path, options: ClusterOptions = DEFAULT_OPTIONS) -> Iterator[Cluster]:
    directory.mkdir(exist_ok=True)
    with reserve_ports() as reservation:
        cluster = Cluster(program, directory, reservation.getsockname()[1], options)
        try:
            cluster.wait_until_ready()
            yield cluster
        finally:
            cluster.stop()
