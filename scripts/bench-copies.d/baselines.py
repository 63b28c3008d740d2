"""The same copies without Paasmaker: by `pg_restore`, by `cp` and by pgBackRest."""

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from database import COUNT_NOTES, Database, DataSet
from measuring import BenchmarkError, Results, log, run

BASELINE_ROWS = ["pg_restore", "cp", "pgbackrest"]
SYSTEM_USER = "postgres"
# The superuser in the files of a managed server.
ADMINISTRATOR = "paasmaker"
VERSIONS = Path("/usr/lib/postgresql")
TIMEOUT_SECONDS = 1800
POLL_SECONDS = 0.02

# The table that manifests/notes creates in a managed server.
CREATE_NOTES = "CREATE TABLE notes (id serial PRIMARY KEY, text text NOT NULL)"
# Older programs keep copies and replaced data inside the live server.
DROP_LEFTOVERS = r"""
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots;
SELECT format('DROP DATABASE %I', datname) FROM pg_database
    WHERE datname NOT IN (current_database(), 'postgres', 'template0', 'template1') \gexec
"""
# Like the archive of a managed server, the repository has fast gzip.
PGBACKREST_SETTINGS = """[global]
repo1-path={directory}/repository
lock-path={directory}/locks
spool-path={directory}/spool
log-level-file=off
process-max=2
compress-level=1
start-fast=y

[bench]
pg1-path={directory}/data
pg1-socket-path={directory}
pg1-user={administrator}
"""


@dataclass(frozen=True)
class PlainServer:
    """A PostgreSQL with default settings. Its only socket is in a private directory."""

    directory: Path
    programs: Path
    database_name: str

    @classmethod
    def create(cls, directory: Path, data: DataSet) -> "PlainServer":
        newest = max(VERSIONS.glob("*/bin/initdb"), key=lambda program: float(program.parts[-3]))
        server = cls(directory, newest.parent, "postgres")
        directory.mkdir(mode=0o700)
        shutil.chown(directory, SYSTEM_USER)
        options = ["--data-checksums", "--encoding=UTF8", "--locale=C.UTF-8", "--locale-provider=icu"]
        server.run("initdb", *options, "--icu-locale=und", f"--username={ADMINISTRATOR}", server.data)

        server.configure()
        with server.running() as database:
            database.load(data)
            database.sql(CREATE_NOTES)
        return server

    @classmethod
    def take_over(cls, directory: Path, files: Path, database_name: str) -> "PlainServer":
        """Moves the files of a managed server that has stopped."""
        major = (files / "PG_VERSION").read_text().strip()
        server = cls(directory, VERSIONS / major / "bin", database_name)
        directory.mkdir(mode=0o700)
        files.rename(server.data)
        (server.data / "postmaster.pid").unlink(missing_ok=True)
        server.configure()
        run("chown", "-R", SYSTEM_USER, directory)

        with server.running() as database:
            database.sql(DROP_LEFTOVERS)
        return server

    @property
    def data(self) -> Path:
        return self.directory / "data"

    def configure(self) -> None:
        settings = f"listen_addresses = ''\nunix_socket_directories = '{self.directory}'\n"
        (self.data / "postgresql.conf").write_text(settings)
        (self.data / "postgresql.auto.conf").write_text("")
        (self.data / "pg_hba.conf").write_text("local all all trust\n")

    def variables(self) -> dict[str, str]:
        return {"PGHOST": str(self.directory), "PGUSER": ADMINISTRATOR, "PGDATABASE": self.database_name}

    def run(self, *command: str | Path) -> str:
        """Runs a program as the owner of the files."""
        environment = {"PATH": f"{self.programs}:{os.defpath}", **self.variables()}
        return run(*command, user=SYSTEM_USER, group=SYSTEM_USER, extra_groups=[], cwd="/", env=environment)

    def start(self, options: str = "") -> Database:
        output = self.directory / "server.log"
        flags = [f"--log={output}", f"--timeout={TIMEOUT_SECONDS}", f"--options={options}"]
        try:
            self.run("pg_ctl", "start", "-D", self.data, *flags)
        except BenchmarkError as error:
            raise BenchmarkError(f"{error}{output.read_text()[-2000:]}") from error
        return Database(self.variables())

    def stop(self) -> None:
        if (self.data / "postmaster.pid").exists():
            self.run("pg_ctl", "stop", "-D", self.data, "-t", str(TIMEOUT_SECONDS))

    @contextmanager
    def running(self, options: str = "") -> Iterator[Database]:
        try:
            yield self.start(options)
        finally:
            self.stop()


def measure_pg_restore(server: PlainServer, results: Results) -> None:
    dump = server.directory / "dump"
    with server.running() as database:
        server.run("pg_dump", "--format=directory", "--jobs=2", "--compress=1", "--file", dump)
        database.sql("CREATE DATABASE restored; CHECKPOINT;")
        with results.measure("pg_restore", "`pg_restore -j2`"):
            server.run("pg_restore", "--jobs=2", "--no-owner", "--no-privileges", "--dbname=restored", dump)
        database.sql("DROP DATABASE restored")
    shutil.rmtree(dump)


def measure_cp(server: PlainServer, results: Results) -> None:
    copy = server.directory / "copy"
    with results.measure("cp", "`cp -a`"):
        run("cp", "-a", "--reflink=never", server.data, copy)
    shutil.rmtree(copy)

    # Unlike the files that `cp` leaves, a copy of a managed server survives a power cut.
    with results.measure("cp and sync", "`cp -a` and `sync`"):
        run("cp", "-a", "--reflink=never", server.data, copy)
        run("sync", "--file-system", copy)
    shutil.rmtree(copy)


def measure_pgbackrest(server: PlainServer, results: Results) -> None:
    """Replaces the server's files with the restored files."""
    settings = server.directory / "pgbackrest.conf"
    settings.write_text(PGBACKREST_SETTINGS.format(directory=server.directory, administrator=ADMINISTRATOR))
    pgbackrest = [str(shutil.which("pgbackrest")), f"--config={settings}", "--stanza=bench"]

    log("making pgBackRest's backup")
    with server.running(f"-c archive_mode=on -c archive_command='{' '.join(pgbackrest)} archive-push %p'") as database:
        server.run(*pgbackrest, "stanza-create")
        server.run(*pgbackrest, "backup", "--type=full")
        # pgBackRest only uses a backup that has ended in an earlier second than the target.
        time.sleep(1)
        [point] = database.write_history(1)
        # This waits until the log is archived.
        server.run(*pgbackrest, "check")
    shutil.rmtree(server.data)

    try:
        with results.measure("pgbackrest", "pgBackRest with two processes"):
            target = ["--type=time", f"--target={point.time:%F %T.%f+00}", "--target-action=promote"]
            server.run(*pgbackrest, "restore", *target)
            database = server.start()
            while database.sql("SELECT pg_is_in_recovery()") == "t":
                time.sleep(POLL_SECONDS)
            point.check(database.sql(COUNT_NOTES))
    finally:
        server.stop()


def measure_baselines(server: PlainServer, rows: set[str], results: Results) -> None:
    with server.running() as database:
        results.add_figure("the database of the baselines", database.describe())

    # `cp` would also copy the log that the server keeps for reuse, which a base does not have.
    server.run("pg_resetwal", server.data)
    if "cp" in rows:
        measure_cp(server, results)
    if "pg_restore" in rows:
        measure_pg_restore(server, results)
    if "pgbackrest" in rows:
        measure_pgbackrest(server, results)
