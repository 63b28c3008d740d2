"""Measures the steps of the benchmark, and prints them with their ratios."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from measuring import MEGABYTE, Results, log, processor_seconds
from processes import Scope

# Each sample reads all of /proc, so more samples would disturb the measurement.
SAMPLE_SECONDS = 0.2


def megabytes(count: int) -> str:
    return f"{count / MEGABYTE:,.1f} MB"


@dataclass
class Step:
    label: str
    elapsed: float = 0
    processor: float = 0
    machine_processor: float = 0
    memory_before: int = 0
    memory_peak: int = 0
    sent_bytes: int | None = None

    def cells(self) -> str:
        times = [f"{seconds:.2f} s" for seconds in [self.elapsed, self.processor, self.machine_processor]]
        sent = "" if self.sent_bytes is None else megabytes(self.sent_bytes)
        return " | ".join([self.label, *times, sent, megabytes(self.memory_before), megabytes(self.memory_peak)])


@contextmanager
def observe(label: str, scope: Scope) -> Iterator[Step]:
    """The step has its figures after the block."""
    before = scope.usage()
    step = Step(label, memory_before=before.private_bytes, memory_peak=before.private_bytes)
    has_ended = threading.Event()

    def sample() -> None:
        while not has_ended.wait(SAMPLE_SECONDS):
            step.memory_peak = max(step.memory_peak, scope.usage().private_bytes)

    sampler = threading.Thread(target=sample)
    sampler.start()
    machine_before = processor_seconds()
    started = time.monotonic()
    try:
        yield step
        step.elapsed = time.monotonic() - started
        step.machine_processor = processor_seconds() - machine_before
        step.processor = scope.usage().processor_seconds - before.processor_seconds
    finally:
        has_ended.set()
        sampler.join()


class Report:
    def __init__(self, directory: Path) -> None:
        self.results = Results([directory])
        self.steps: list[Step] = []
        self.ratios: list[str] = []

    @contextmanager
    def measure(self, label: str, scope: Scope) -> Iterator[Step]:
        self.results.wait_for_idle_disks()
        with observe(label, scope) as step:
            yield step
        self.add_step(step)

    def add_step(self, step: Step) -> None:
        self.steps.append(step)
        log(f"{step.label}: {step.elapsed:.2f} s")

    def add_ratio(self, label: str, value: float, baseline: float, baseline_name: str) -> None:
        ratio = f"{value / baseline:.2f} times {baseline_name}" if baseline else "too small to measure"
        self.ratios.append(f"{label} | {ratio}")

    def print_tables(self) -> None:
        if self.ratios:
            print("\n| what | ratio |\n| --- | --- |")
        for ratio in self.ratios:
            print(f"| {ratio} |")

        if self.steps:
            print("\n| step | elapsed | processor | whole machine | sent | memory before | memory, peak |")
            print("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
        for step in self.steps:
            print(f"| {step.cells()} |")
        self.results.print_tables()
