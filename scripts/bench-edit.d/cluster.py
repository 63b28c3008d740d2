"""A cluster of one server, to which a second node and a bucket can be added."""

import json
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from network import Remote, remote, running, wait_for

TOOLS = Path.home() / ".cache/paasmaker"
SERVER = "192.168.1.1"
ROUTER = f"http://{SERVER}:4253"
# The agent is idle if it computes for less than a tenth of this time.
IDLE_SECONDS = 0.5


@dataclass
class Cluster:
    program: Path
    directory: Path
    servers: ExitStack
    router: str = ROUTER
    agent_pid: int = 0

    @property
    def data(self) -> Path:
        return self.directory / "server"

    def run(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.program, *arguments], input=text, capture_output=True, text=True, check=False)

    def pm(self, *arguments: str, text: str = "") -> str:
        """Runs `pm`, and returns all of its output."""
        result = self.run(*arguments, text=text)
        if result.returncode != 0:
            raise RuntimeError(f"`pm {' '.join(arguments)}` failed:\n{result.stderr}")
        return result.stdout + result.stderr

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "--format", "json").stdout)

    def start_agent(self, name: str, enter: list[str], *options: str) -> int:
        command = [*enter, str(self.program), "agent", "--data-dir", str(self.directory / name)]
        self.servers.callback(subprocess.run, [*command, "--stop"], capture_output=True)
        agent = self.servers.enter_context(running([*command, *options], self.directory / f"{name}.log"))
        wait_for(f"the {name} runs", (self.directory / name / "addresses.json").exists)
        return agent.pid

    def add_second_node(self, machine: Remote) -> None:
        token = self.directory / "token"
        token.write_text(self.run("cluster", "token", "--roles", "heart").stdout.split()[-1])
        options = ["--name", "second", "--roles", "heart", "--builds", "0", "--advertise", f"{machine.address}:4250"]
        self.start_agent("second", machine.enter, "--join-file", str(token), *options)

    def add_bucket(self) -> Remote:
        machine = self.servers.enter_context(remote(2))
        endpoint = f"http://{machine.address}:9000"
        command = [*machine.enter, str(TOOLS / "moto/bin/moto_server"), "-H", machine.address, "-p", "9000"]
        log = self.directory / "bucket.log"
        self.servers.enter_context(running(command, log))
        wait_for("the bucket's server listens", lambda: "Running on" in log.read_text())

        urllib.request.urlopen(urllib.request.Request(f"{endpoint}/backups", method="PUT")).close()
        options = ["--endpoint", endpoint, "--access-key", "bench", "--passphrase-stdin"]
        self.pm("cluster", "bucket", "s3://backups/bench", *options, text="secret key\nthe passphrase of a benchmark\n")
        return machine

    def agent_seconds(self) -> float:
        """The processor time of the server's agent, without the programs that it has started."""
        fields = Path(f"/proc/{self.agent_pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def settle(self) -> None:
        """Waits until the agent has finished its background work, and its files are on the disk."""

        def is_idle() -> bool:
            before = self.agent_seconds()
            time.sleep(IDLE_SECONDS)
            return self.agent_seconds() - before < IDLE_SECONDS / 10

        wait_for("the agent is idle", is_idle)
        subprocess.run(["sync", "--file-system", self.data], check=True)


@contextmanager
def start_dev(program: Path, directory: Path) -> Iterator[Cluster]:
    """Starts `pm dev` in the machine's own network, from which builds reach their registries."""
    os.environ["XDG_CONFIG_HOME"] = str(directory / "config")
    with socket.create_server(("127.0.0.1", 0)) as api, socket.create_server(("127.0.0.1", 0)) as router:
        api_port, router_port = (str(server.getsockname()[1]) for server in [api, router])

    with ExitStack() as servers:
        cluster = Cluster(program, directory, servers, f"http://127.0.0.1:{router_port}")
        options = ["--data-dir", str(cluster.data), "--api-port", api_port, "--router-port", router_port]
        command = [str(program), "dev", "--no-browser", *options]
        servers.callback(cluster.run, "dev", "--stop", "--data-dir", str(cluster.data))
        cluster.agent_pid = servers.enter_context(running(command, directory / "server.log")).pid
        has_login = (directory / "config").exists
        wait_for("the cluster answers", lambda: has_login() and cluster.run("node", "list").returncode == 0)
        yield cluster


@contextmanager
def start_cluster(program: Path, directory: Path) -> Iterator[tuple[Cluster, Remote]]:
    """Starts a server. Also yields the place of a second node, whose cable gives the server its address."""
    os.environ["XDG_CONFIG_HOME"] = str(directory / "config")
    with remote(1) as second_machine, ExitStack() as servers:
        cluster = Cluster(program, directory, servers)
        options = ["--data-dir", str(cluster.data), "--name", "server", "--advertise", f"{SERVER}:4250"]
        cluster.pm("cluster", "init", *options)

        builder = cluster.data / "heart/builder"
        builder.mkdir(parents=True)
        (builder / "current").symlink_to(TOOLS / "buildkit")
        cluster.agent_pid = cluster.start_agent("server", [], "--toolchains", "off")
        wait_for("the cluster answers", lambda: cluster.run("node", "list").returncode == 0)
        yield cluster, second_machine
