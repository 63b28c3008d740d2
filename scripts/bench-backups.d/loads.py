"""Restores a PostgreSQL and moves it in, next to `pg_dump` and `pg_restore` with two connections."""

import shutil
from dataclasses import dataclass
from pathlib import Path

from agent import Agent, redirect
from baselines import PlainServer
from database import Database, DataSet
from managed import APPLICATION, PROJECT
from measuring import BenchmarkError, log
from processes import Scope
from report import Report, Step
from service import Service

LOAD_ROWS = ["restore", "move"]
SERVICE = "db"
# Like the user of a hosted database, this is not a superuser.
READER = "reader"
READER_PASSWORD = "the-password-of-a-benchmark"
CREATE_READER = f"CREATE ROLE {READER} LOGIN PASSWORD '{READER_PASSWORD}' IN ROLE pg_read_all_data"
COUNT_ROWS = "SELECT 'rows: ' || (SELECT count(*) FROM events) || ' and ' || count(*) || '.' FROM notes;"


@dataclass(frozen=True)
class SourceServer(PlainServer):
    """The server that a database moves in from. The baselines also restore into it."""

    port: int

    def variables(self) -> dict[str, str]:
        return super().variables() | {"PGPORT": str(self.port)}

    def configure(self) -> None:
        super().configure()
        (self.data / "postgresql.auto.conf").write_text("listen_addresses = '127.0.0.1'\n")
        with (self.data / "pg_hba.conf").open("a") as rules:
            rules.write(f"host all {READER} 127.0.0.1/32 scram-sha-256\n")

    def url(self) -> str:
        return f"postgres://{READER}:{READER_PASSWORD}@127.0.0.1:{self.port}/{self.database_name}?sslmode=disable"

    def added_to(self, scope: Scope) -> Scope:
        """The server is a daemon, so it is not a descendant of the benchmark."""
        return scope.including(int((self.data / "postmaster.pid").read_text().split()[0]))


@dataclass(frozen=True)
class Loads:
    service: Service
    source: SourceServer
    database: Database

    @property
    def dump_file(self) -> Path:
        return self.source.directory / "custom.dump"

    def make_dump(self) -> None:
        """Writes the format of Heroku's backups."""
        self.source.run("pg_dump", "--format=custom", "--no-owner", "--no-privileges", "--file", self.dump_file)

    def import_dump(self, *flags: str) -> None:
        self.service.agent.execute(redirect(self.service.command_line("import", SERVICE, *flags), "<", self.dump_file))

    def check_rows(self) -> None:
        expected = self.database.sql(COUNT_ROWS)
        output = self.service.run("shell", SERVICE, stdin=COUNT_ROWS)
        if expected not in output:
            raise BenchmarkError(f"the loaded data is wrong: expected `{expected}`, but got:\n{output}")

    def measure_baselines(self) -> tuple[Step, Step]:
        """Returns the dump and the restore."""
        scope = self.source.added_to(self.service.agent.baseline_scope())
        directory = self.source.directory / "dump"
        with self.service.measure("`pg_dump -Fd -j2`", scope) as dump:
            self.source.run("pg_dump", "--format=directory", "--jobs=2", "--compress=1", "--file", directory)

        self.database.sql("CREATE DATABASE restored; CHECKPOINT;")
        with self.service.measure("`pg_restore -j2`", scope) as restore:
            self.source.run("pg_restore", "--jobs=2", "--no-owner", "--no-privileges", "--dbname=restored", directory)
        self.database.sql("DROP DATABASE restored")
        shutil.rmtree(directory)
        return dump, restore

    def rehearse(self) -> None:
        """Fills the managed database, as the rehearsal of a move does."""
        log("making a dump")
        self.make_dump()
        with self.service.measure("`import --no-backup` into an empty database", self.service.agent.full_scope()):
            self.import_dump("--no-backup")
        self.check_rows()

    def measure_restore(self) -> Step:
        self.service.measure_backup("`pm service backup` of the database")
        backup = self.service.newest_backup()
        # The check fails if this note survives the restore.
        self.service.run("shell", SERVICE, stdin="INSERT INTO notes (text) VALUES ('after the backup');")
        with self.service.measure("`pm service restore`", self.service.agent.full_scope()) as step:
            self.service.run("restore", SERVICE, "--backup", backup, "--yes")
        self.check_rows()
        return step

    def measure_move(self) -> Step:
        """Follows docs/applications/heroku.md, as it was at the time of the program."""
        agent = self.service.agent
        scope = self.source.added_to(agent.full_scope())
        # The check fails if this note does not arrive.
        self.database.add_note()

        if agent.has_flag("import", "--from"):
            with self.service.measure("moving in: `import --no-backup --from`", scope) as step:
                self.service.run("import", SERVICE, "--no-backup", "--from", stdin=f"{self.source.url()}\n")
        else:
            with self.service.measure("moving in: `pg_dump -Fc`, and `import`", scope) as step:
                self.make_dump()
                self.import_dump()
        self.check_rows()
        return step


def measure_loads(agent: Agent, rows: set[str], data: DataSet, report: Report) -> None:
    service = Service(agent, report, APPLICATION)
    service.deploy(PROJECT)
    plain = PlainServer.create(agent.directory / "source", data)
    source = SourceServer(plain.directory, plain.programs, plain.database_name, agent.spare_port)
    source.configure()

    with source.running() as database:
        database.sql(CREATE_READER)
        report.results.add_figure("the database", database.describe())
        loads = Loads(service, source, database)
        dump, restore = loads.measure_baselines()
        loads.rehearse()

        if "restore" in rows:
            report.add_ratio("restoring a dump", loads.measure_restore().elapsed, restore.elapsed, "`pg_restore -j2`")
        if "move" in rows:
            baseline = dump.elapsed + restore.elapsed
            report.add_ratio("moving in", loads.measure_move().elapsed, baseline, "a parallel dump and restore")
