"""Measures the commands for one service, apart from the work that the cluster does afterwards."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent import Agent
from managed import wait_for
from measuring import BenchmarkError, log
from processes import Scope
from report import Report, Step, observe

# The cluster looks for backups to test every five seconds, so no test is due if it stays idle for longer.
NO_TEST_SECONDS = 7
IDLE_SAMPLE_SECONDS = 1
# An idle cluster uses less than this part of a core.
IDLE_SHARE = 0.15


@dataclass(frozen=True)
class Service:
    """The only service of an application."""

    agent: Agent
    report: Report
    application: str

    def deploy(self, project: Path) -> None:
        self.agent.command("deploy", str(project))
        # Neither a scheduled backup nor the archive of a PostgreSQL may fall into a measurement.
        self.run("backup", "--every", "off")

    def command_line(self, verb: str, *arguments: str) -> list[str | Path]:
        return [self.agent.program, "service", verb, self.application, *arguments]

    def run(self, verb: str, *arguments: str, stdin: str = "") -> str:
        return self.agent.execute(self.command_line(verb, *arguments), stdin)

    def show(self) -> Any:
        return json.loads(self.run("show", "--format", "json"))

    def newest_backup(self) -> str:
        return str(self.show()["backups"][0]["number"])

    def last_test(self) -> Any:
        return next(iter(self.show().get("tests", [])), None)

    def is_idle(self) -> bool:
        scope = self.agent.cluster_scope()
        before = scope.usage().processor_seconds
        time.sleep(IDLE_SAMPLE_SECONDS)
        return scope.usage().processor_seconds - before < IDLE_SHARE * IDLE_SAMPLE_SECONDS

    @contextmanager
    def measure(self, label: str, scope: Scope) -> Iterator[Step]:
        """Begins once the cluster is idle, because a test of an earlier backup can start late."""
        wait_for("an idle cluster", self.is_idle)
        with self.report.measure(label, scope) as step:
            yield step

    def measure_backup(self, label: str) -> Step:
        folder = self.agent.bucket_folder()
        objects = folder.objects()
        earlier_test = self.last_test()
        with self.measure(label, self.agent.full_scope()) as step:
            self.run("backup")
        self.measure_test(earlier_test)
        step.sent_bytes = folder.bytes_since(objects)
        return step

    def wait_for_test(self, earlier_test: Any) -> Any:
        """None if the cluster stays idle instead."""
        idle_seconds = 0
        while idle_seconds < NO_TEST_SECONDS:
            if not self.is_idle():
                idle_seconds = 0
                continue
            idle_seconds += IDLE_SAMPLE_SECONDS
            if (test := self.last_test()) != earlier_test:
                return test
        return None

    def measure_test(self, earlier_test: Any) -> None:
        with observe("the cluster's test", self.agent.cluster_scope()) as step:
            test = self.wait_for_test(earlier_test)
        if test is None:
            log("the cluster has not tested this backup")
            return
        if failure := test.get("failure"):
            raise BenchmarkError(f"backup {test['backup']} has failed its test: {failure}")

        step.label += f" of backup {test['backup']} ({test['depth']})"
        step.elapsed = test["took"] / 1000
        self.report.add_step(step)
