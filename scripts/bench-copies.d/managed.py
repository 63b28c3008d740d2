"""The copies of a managed PostgreSQL in a `pm dev` with a bucket."""

import json
import os
import re
import shutil
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cluster import Cluster, exchange, start_cluster, wait_until
from database import COUNT_NOTES, Database, DataSet, RecoveryPoint
from measuring import MEGABYTE, BenchmarkError, Results, log, run
from storage import ACCESS_KEY, BUCKET, SECRET_KEY, mount_xfs, serve_bucket

MANAGED_ROWS = ["first", "archive", "further", "rehearsal", "reflinks", "swap"]
# This application opens a connection to its database for each request.
APPLICATION = "notes"
PROJECT = Path(__file__).resolve().parents[2] / "manifests" / APPLICATION
CONNECTION_VARIABLES = ["PGHOST", "PGPORT", "PGUSER", "PGPASSWORD", "PGDATABASE"]
# The most copies of a run. Each goes to a later time, so that none can reuse the result of an earlier recovery.
COPIES_MAX = 5
# Less log than this is not worth the wait for the archive's next round, which takes up to a minute.
LITTLE_LOG_BYTES = 5 * MEGABYTE
# The limits for waits that grow with the data, and for all other waits.
LONG_TIMEOUT_SECONDS = 1800
SHORT_TIMEOUT_SECONDS = 60
VISIT_DELAY_SECONDS = 0.02
# Visits continue for this time after a swap, in case it returns before the database answers.
VISITS_AFTER_SECONDS = 1


def wait_for(description: str, condition: Callable[[], object], seconds: int = LONG_TIMEOUT_SECONDS) -> None:
    log(f"waiting for {description}")
    if not wait_until(condition, seconds):
        raise BenchmarkError(f"gave up waiting for {description}")


class ManagedServer:
    """The application's PostgreSQL, with at most one copy."""

    def __init__(self, cluster: Cluster, results: Results) -> None:
        self.cluster = cluster
        self.results = results
        self.heart = cluster.directory / ".paasmaker/heart"
        self.points: list[RecoveryPoint] = []
        self.copy: str | None = None

        output = cluster.pm(["deploy", str(PROJECT)]).require().text
        self.hostname: str = re.findall(rf"http://([\w.-]+):{cluster.router_port}", output)[-1]
        self.database = self.connect()

    def pm(self, *arguments: str, stdin: str = "") -> str:
        """Unlike `Cluster.pm`, this has no timeout, which a large database would exceed."""
        cluster = self.cluster
        return run(cluster.program, *arguments, stdin=stdin, cwd=cluster.directory, env=cluster.environment)

    def service(self, verb: str, *arguments: str, stdin: str = "") -> str:
        return self.pm("service", verb, APPLICATION, *arguments, stdin=stdin)

    def show(self) -> Any:
        return json.loads(self.service("show", "--format", "json"))

    def connect(self) -> Database:
        values = self.pm("run", APPLICATION, "--", "printenv", *CONNECTION_VARIABLES).split()
        return Database(dict(zip(CONNECTION_VARIABLES, values, strict=True)))

    def visit(self) -> bool:
        return exchange(self.cluster.router_port, "GET /", None, {"Host": self.hostname})[0] == 200

    def archive(self) -> Any:
        archive = self.show()["archive"]
        if failure := archive.get("failure") or archive.get("tested", {}).get("failure"):
            raise BenchmarkError(f"the archive has failed: {failure}")
        return archive

    def wait_until_archived(self, point: RecoveryPoint) -> None:
        milliseconds = point.time.timestamp() * 1000
        wait_for("the archive's next round", lambda: self.archive()["windows"][-1]["until"] >= milliseconds)

    def wait_for_log_since(self, position: int) -> int:
        """Keeps the archiving of much log out of the next measurement. Returns the bytes of log since a position."""
        written = self.database.log_position() - position
        if written > LITTLE_LOG_BYTES:
            point = self.database.add_note()
            self.database.add_note()
            self.wait_until_archived(point)
        return written

    def fill(self, data: DataSet) -> None:
        """Loads the data, and archives one base backup and some later writes."""
        endpoint = f"http://127.0.0.1:{self.cluster.bucket_port}"
        bucket = [f"s3://{BUCKET}/bench", "--endpoint", endpoint, "--access-key", ACCESS_KEY]
        self.pm("cluster", "bucket", *bucket, stdin=f"{SECRET_KEY}\n")
        # This backup satisfies the schedule, so that no dump of the data and no test of it falls into a measurement.
        self.service("backup", "--every", "off")
        self.service("backup")
        self.database.load(data)
        self.results.add_figure("the managed database", self.database.describe())

        self.service("backup", "--every", "24h")
        wait_for("the base backup", lambda: self.archive()["windows"])
        self.points = self.database.write_history(COPIES_MAX)
        position = self.database.log_position()
        # The backup has passed its test, so the cluster tests the new archive once.
        wait_for("the test of the archive", lambda: self.archive().get("tested"))
        self.wait_until_archived(self.points[-1])
        self.wait_for_log_since(position)

    def data_directories(self) -> list[Path]:
        """The files of the live server and of its copies, but not of its base."""
        found = [Path(path).parent for path, _, files in os.walk(self.heart) if "pg_control" in files]
        return [path for path in found if path.parent.name != "base"]

    def has_base(self) -> bool:
        return any(self.heart.glob("copies/*/base/progress.json"))

    def delete_copy(self) -> None:
        if self.copy is None:
            return
        for backup in self.show()["backups"]:
            if backup.get("copy"):
                self.service("backup", "--delete", str(backup["number"]), "--yes")
        wait_for("the deletion of the copy", lambda: len(self.data_directories()) == 1, SHORT_TIMEOUT_SECONDS)
        self.copy = None

    def make_copy(self, row: str, label: str) -> int:
        """Measures the time until a new copy has answered a query. Returns the growth of the live server's log."""
        self.delete_copy()
        point = self.points.pop(0)
        self.copy = f"copy{COPIES_MAX - len(self.points)}"
        position = self.database.log_position()

        with self.results.measure(row, label):
            self.service("restore", "--to", point.time.isoformat(timespec="milliseconds"), "--into", self.copy)
            point.check(self.service("shell", self.copy, stdin=COUNT_NOTES))
        return self.wait_for_log_since(position)

    def measure_first_copy(self, rows: set[str]) -> None:
        before = self.archive()["bytes"]
        written = self.make_copy("first", "the first `restore --to --into`")
        if "archive" not in rows:
            return

        figure = f"{written / MEGABYTE:,.1f} MB of log"
        if written > LITTLE_LOG_BYTES:
            figure += f", compressed to {(self.archive()['bytes'] - before) / MEGABYTE:,.1f} MB"
        self.results.add_figure("a copy adds to the live archive", figure)

    def measure_further_copy(self, row: str, label: str) -> None:
        # Older programs have no bases, so their second copy is like all later copies.
        keeps_bases = any(self.heart.glob("copies/*/base"))
        if keeps_bases and not self.has_base():
            self.make_copy(f"base for {row}", "the copy that builds the base")
        if keeps_bases and not self.has_base():
            log("warning: there is no base: with a base and a copy, their file system must be at most 80 % full")
        self.make_copy(row, f"{label}, {'from a base' if self.has_base() else 'without a base'}")

    def measure_rehearsal(self) -> None:
        """Rehearses a release that only changes a comment. The project has no build."""
        if not self.has_base():
            self.make_copy("base for rehearsal", "the copy that builds the base")
        self.delete_copy()
        project = shutil.copytree(PROJECT, self.results.directory / "release")
        with (project / "app.py").open("a") as code:
            code.write("# A harmless change.\n")

        source = "from a base" if self.has_base() else "without a base"
        with self.results.measure("rehearsal", f"`pm deploy --rehearse`, {source}"):
            rehearsal = json.loads(self.pm("deploy", "--rehearse", "--format", "json", str(project)))
        figure = f"{rehearsal['release_command'] / 1000:.1f} s; it compared {rehearsal['migration']['tables']} tables"
        self.results.add_figure("the release command of the rehearsal", figure)

    def use_reflinks(self, cleanup: ExitStack) -> None:
        """Restarts the cluster with an image for its copies, because a running sandbox may not see a new mount."""
        self.delete_copy()
        self.cluster.stop()
        copies = self.heart / "copies"
        cleanup.enter_context(mount_xfs(self.results.directory / "copies.xfs", os.environ["REFLINKS"], copies))
        self.results.disks.append(copies)
        cleanup.callback(self.results.disks.remove, copies)

        self.cluster.start()
        cleanup.callback(self.cluster.stop)
        self.cluster.wait_until_ready()
        wait_for("the application", self.visit, SHORT_TIMEOUT_SECONDS)
        self.database = self.connect()

    def measure_swap(self) -> None:
        """Swaps the last copy in, while a visitor sends one request after another."""
        waits: list[float] = []
        successes: list[bool] = []
        has_ended = threading.Event()

        def keep_visiting() -> None:
            while not has_ended.wait(VISIT_DELAY_SECONDS):
                started = time.monotonic()
                successes.append(self.visit())
                waits.append(time.monotonic() - started)

        wait_for("the application", self.visit, SHORT_TIMEOUT_SECONDS)
        with ThreadPoolExecutor() as pool:
            try:
                with self.results.measure("swap", "`restore --swap` of the last copy"):
                    visitor = pool.submit(keep_visiting)
                    self.service("restore", "--swap", str(self.copy), "--yes")
                time.sleep(VISITS_AFTER_SECONDS)
            finally:
                has_ended.set()
            visitor.result()

        figure = f"{max(waits):.2f} s at most; {successes.count(False)} of {len(waits)} requests failed"
        self.results.add_figure("a visitor waits during the swap", figure)


def measure_managed(program: Path, rows: set[str], data: DataSet, results: Results) -> tuple[Path, str]:
    """Returns the files of the live server, which has stopped, and the name of the application's database."""
    with ExitStack() as cleanup:
        cluster = cleanup.enter_context(start_cluster(program, results.directory / "cluster"))
        cleanup.enter_context(serve_bucket(results.directory / "bucket", cluster.bucket_port))
        # The cluster must stop before its bucket.
        cleanup.callback(cluster.stop)
        server = ManagedServer(cluster, results)
        server.fill(data)
        [files] = server.heart.glob("data/*/**/postgres/PG_VERSION")

        # All other rows need an earlier copy.
        server.measure_first_copy(rows)
        if "further" in rows:
            server.measure_further_copy("further", "a further copy")
        if "rehearsal" in rows:
            server.measure_rehearsal()
        if "reflinks" in rows:
            server.use_reflinks(cleanup)
            server.measure_further_copy("reflinks", "a copy with reflinks")
        if "swap" in rows:
            server.measure_swap()
        return files.parent, server.database.variables["PGDATABASE"]
