"""The data and the writes, which are the same for the managed server and for the baselines."""

import os
import time
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path

from measuring import MEGABYTE, BenchmarkError, log, run

# The log that a recovery replays. The vacuum keeps autovacuum from writing more during a measurement.
UPDATE_NEWEST_ROWS = """
UPDATE orders SET total = total + 1 WHERE id > (SELECT max(id) * 99 / 100 FROM orders);
UPDATE events SET created_at = created_at + '1 s' WHERE id > (SELECT max(id) * 99 / 100 FROM events);
VACUUM orders, events;
"""
COUNT_NOTES = "SELECT 'notes: ' || count(*) || '.' FROM notes;"
# Separates a recovery's time from the commits around it, because `--to` is exact to a millisecond.
COMMIT_GAP_SECONDS = 0.01


@dataclass(frozen=True)
class DataSet:
    script: Path
    megabytes: int


@dataclass(frozen=True)
class RecoveryPoint:
    time: datetime
    # The result of COUNT_NOTES at that time.
    notes: str

    def check(self, output: str) -> None:
        if self.notes not in output:
            raise BenchmarkError(f"the copy is not from {self.time}: expected `{self.notes}`, but got:\n{output}")


@dataclass(frozen=True)
class Database:
    # PGHOST, PGDATABASE and the other variables of a connection.
    variables: dict[str, str]

    def sql(self, statements: str) -> str:
        environment = {"PATH": os.environ["PATH"], **self.variables}
        return run("psql", "-XqAt", "--set=ON_ERROR_STOP=1", stdin=statements, env=environment).strip()

    def load(self, data: DataSet) -> None:
        log(f"loading {data.script.name} with mb={data.megabytes}")
        self.sql(f"SET synchronous_commit = off;\n\\set mb {data.megabytes}\n{data.script.read_text()}")

    def describe(self) -> str:
        size = int(self.sql("SELECT pg_database_size(current_database())"))
        return f"{size // MEGABYTE:,} MB in PostgreSQL {self.sql('SHOW server_version').split()[0]}"

    def log_position(self) -> int:
        return int(self.sql("SELECT pg_current_wal_lsn() - '0/0'"))

    def add_note(self) -> RecoveryPoint:
        """Commits a row, and returns a time just after that."""
        notes = self.sql(f"INSERT INTO notes (text) VALUES ('a note'); {COUNT_NOTES}")
        time.sleep(COMMIT_GAP_SECONDS)
        point = RecoveryPoint(datetime.now(timezone.utc), notes)
        time.sleep(COMMIT_GAP_SECONDS)
        return point

    def write_history(self, count: int) -> list[RecoveryPoint]:
        """Updates the newest hundredth of two tables, and returns later times that each have one more note."""
        self.sql(UPDATE_NEWEST_ROWS)
        points = [self.add_note() for _ in range(count)]
        # A replay stops at the first commit after its time.
        self.add_note()
        return points
