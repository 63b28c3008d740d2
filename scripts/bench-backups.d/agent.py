"""A cluster of one node with an encrypted bucket. It runs `pm agent`, because `pm dev` cannot encrypt its backups."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bucket_objects import BucketFolder
from cluster import DEFAULT_OPTIONS, Cluster, reserve_ports, wait_until
from measuring import BenchmarkError, run
from processes import Scope
from storage import ACCESS_KEY, BUCKET, SECRET_KEY, serve_bucket

PASSPHRASE = "the passphrase of a benchmark"
CLUSTER_FOLDER = "cluster"


def redirect(command: list[str | Path], operator: str, file: Path) -> list[str | Path]:
    """Makes a command read from a file with `<`, or write to it with `>`."""
    return ["sh", "-c", f'exec "$@" {operator} "$0"', file, *command]


class Agent(Cluster):
    # The bucket's server, which no measurement includes.
    bucket_process: int

    @property
    def data(self) -> Path:
        return self.directory / "data"

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.bucket_port}"

    @property
    def spare_port(self) -> int:
        """The port after the four of the bucket."""
        return self.bucket_port + 4

    def start(self) -> None:
        address = f"127.0.0.1:{self.api_port}"
        options = ["--data-dir", str(self.data), "--name", "bench", "--advertise", address, "--listen", address]
        options += ["--router-address", "127.0.0.1", "--router-port", str(self.router_port)]
        options += ["--instance-ports", self.instance_ports, *self.options.arguments]
        self.command("cluster", "init", *options)
        with (self.directory / "agent.log").open("a") as log:
            command = [str(self.program), "agent", *options]
            self.process = subprocess.Popen(
                command, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def wait_until_ready(self) -> None:
        is_settled = wait_until(lambda: self.process.poll() is not None or self.pm(["node", "list"]).is_success)
        if not is_settled or self.process.poll() is not None:
            raise BenchmarkError(f"the agent did not start:\n{(self.directory / 'agent.log').read_text()[-2000:]}")

    def stop(self) -> None:
        self.process.terminate()
        if not wait_until(lambda: self.process.poll() is not None):
            self.process.kill()
            self.process.wait()
        self.command("agent", "--data-dir", str(self.data), "--stop")

    def execute(self, command: list[str | Path], stdin: str = "") -> str:
        """Unlike `Cluster.run`, this has no timeout, which large data would exceed."""
        return run(*command, stdin=stdin, cwd=self.directory, env=self.environment)

    def command(self, *arguments: str, stdin: str = "") -> str:
        return self.execute([self.program, *arguments], stdin)

    def has_flag(self, verb: str, flag: str) -> bool:
        """False if the program is too old for this flag of `pm service VERB`."""
        return flag in self.command("service", verb, "--help").split()

    def use_bucket(self) -> None:
        bucket = [f"s3://{BUCKET}/{CLUSTER_FOLDER}", "--endpoint", self.endpoint, "--access-key", ACCESS_KEY]
        self.command("cluster", "bucket", *bucket, "--passphrase-stdin", stdin=f"{SECRET_KEY}\n{PASSPHRASE}\n")
        # The cluster's own backups would fall into some measurements.
        self.command("cluster", "backup", "--every", "off")

    def bucket_folder(self, name: str = CLUSTER_FOLDER) -> BucketFolder:
        return BucketFolder(self.bucket_port + 1, name)

    def baseline_scope(self) -> Scope:
        """The programs that the benchmark runs, without the cluster."""
        return Scope(frozenset([os.getpid()]), frozenset([self.bucket_process, self.process.pid]))

    def cluster_scope(self) -> Scope:
        """The agent with its applications and servers, without `pm` as a client."""
        return Scope(frozenset([self.process.pid]))

    def full_scope(self) -> Scope:
        return self.baseline_scope().including(self.process.pid)


@contextmanager
def start_agent(program: Path, directory: Path) -> Iterator[Agent]:
    with ExitStack() as cleanup:
        directory.mkdir()
        cleanup.callback(shutil.rmtree, directory)
        first_port = cleanup.enter_context(reserve_ports()).getsockname()[1]
        # The cluster must stop before its bucket, although it starts first.
        bucket = cleanup.enter_context(ExitStack())
        agent = Agent(program, directory, first_port, DEFAULT_OPTIONS)
        cleanup.callback(agent.stop)
        agent.bucket_process = bucket.enter_context(serve_bucket(directory / "bucket", agent.bucket_port))

        agent.wait_until_ready()
        # An isolated application could not reach the source of a move, which is on this machine.
        agent.command("cluster", "isolate", "--off", "--yes")
        agent.use_bucket()
        yield agent
