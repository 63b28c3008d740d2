"""Runs programs, measures the time and the disk space of some work, and prints the results."""

import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

MEGABYTE = 1_000_000
SAMPLE_SECONDS = 0.05
# A disk counts as idle once its usage has stayed within a megabyte for this time.
IDLE_SECONDS = 0.5
IDLE_ATTEMPTS = 10
# Each row, and the baselines whose elapsed time it is divided by.
COMPARISONS = {
    "first": ["pgbackrest", "pg_restore"],
    "further": ["cp", "cp and sync", "pg_restore"],
    "reflinks": ["cp", "pg_restore"],
}
STARTED = time.monotonic()


class BenchmarkError(Exception):
    """A step has failed, so the remaining rows cannot be measured."""


def log(message: str) -> None:
    print(f"{time.monotonic() - STARTED:5.0f} s  {message}", file=sys.stderr, flush=True)


def run(*command: str | Path, stdin: str = "", **options: Any) -> str:
    """Runs a program to its end, and returns its output."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, **options)
    if result.returncode != 0:
        line = " ".join(map(str, command))
        raise BenchmarkError(f"`{line}` failed:\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout


def processor_seconds() -> float:
    """The busy time of the whole machine, which includes the bucket and the kernel's threads."""
    user, nice, system, _idle, _waiting, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Cost:
    label: str
    elapsed: float
    processor: float
    peak_bytes: int
    kept_bytes: int

    def cells(self) -> str:
        times = f"{self.elapsed:.1f} s | {self.processor:.1f} s"
        return f"{self.label} | {times} | {self.peak_bytes // MEGABYTE:,} MB | {self.kept_bytes // MEGABYTE:,} MB"


@dataclass
class Results:
    # The benchmark's directory, and a directory in each other file system that counts.
    disks: list[Path]
    costs: dict[str, Cost] = field(default_factory=dict)
    figures: dict[str, str] = field(default_factory=dict)

    @property
    def directory(self) -> Path:
        return self.disks[0]

    def used_bytes(self) -> int:
        return sum(shutil.disk_usage(disk).used for disk in self.disks)

    def wait_for_idle_disks(self) -> None:
        """Keeps the writes and deletions of earlier work out of a measurement."""
        for _ in range(IDLE_ATTEMPTS):
            before = self.used_bytes()
            run("sync", "--file-system", *self.disks)
            time.sleep(IDLE_SECONDS)
            if abs(self.used_bytes() - before) < MEGABYTE:
                return
        log("warning: something else uses the disk, so the next figures are unreliable")

    @contextmanager
    def measure(self, row: str, label: str) -> Iterator[None]:
        self.wait_for_idle_disks()
        samples = [self.used_bytes()]
        has_ended = threading.Event()

        def sample() -> None:
            while not has_ended.wait(SAMPLE_SECONDS):
                samples.append(self.used_bytes())

        sampler = threading.Thread(target=sample)
        sampler.start()
        started = time.monotonic()
        processor_before = processor_seconds()
        try:
            yield
            elapsed = time.monotonic() - started
            processor = processor_seconds() - processor_before
        finally:
            has_ended.set()
            sampler.join()

        samples.append(self.used_bytes())
        self.costs[row] = Cost(label, elapsed, processor, max(samples) - samples[0], samples[-1] - samples[0])
        log(self.costs[row].cells())

    def add_figure(self, label: str, figure: str) -> None:
        self.figures[label] = figure
        log(f"{label} | {figure}")

    def print_tables(self) -> None:
        if self.costs:
            print("\n| what | elapsed | processor | disk, peak | disk, afterwards | ratio of elapsed times |")
            print("| --- | ---: | ---: | ---: | ---: | --- |")
        for row, cost in self.costs.items():
            baselines = [self.costs[name] for name in COMPARISONS.get(row, []) if name in self.costs]
            ratios = "; ".join(f"{cost.elapsed / baseline.elapsed:.2f} × {baseline.label}" for baseline in baselines)
            print(f"| {cost.cells()} | {ratios} |")

        if self.figures:
            print("\n| what | figure |\n| --- | --- |")
        for label, figure in self.figures.items():
            print(f"| {label} | {figure} |")
