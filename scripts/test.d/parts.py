"""Runs `scripts/test --all` or a part of it, and remembers the results, so that it can continue after an interruption.

Usage: parts.py DIRECTORY (new | continue | PART) BUILD_OPTION... -- RUN_OPTION...
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from dataclasses import asdict, dataclass, field
from pathlib import Path

from summary import Outcome, print_summary, read_report

# Each part takes about 15 minutes on two slow cores.
PARTS = 8
SLOWEST_SHOWN = 20
INTERRUPTIONS = [signal.SIGHUP, signal.SIGINT, signal.SIGTERM]


@dataclass
class Journal:
    """What has run since the last new start."""

    outcomes: dict[str, Outcome] = field(default_factory=dict)
    # For each test, the state of the files with which it ran.
    sources: dict[str, str] = field(default_factory=dict)
    repeated: list[str] = field(default_factory=list)
    seconds: float = 0

    @classmethod
    def read(cls, path: Path) -> "Journal":
        if not path.exists():
            return cls()
        fields = json.loads(path.read_text())
        fields["outcomes"] = {name: Outcome(**outcome) for name, outcome in fields["outcomes"].items()}
        return cls(**fields)

    def write(self, path: Path) -> None:
        partial = path.with_suffix(".partial")
        partial.write_text(json.dumps(asdict(self)))
        partial.rename(path)

    def add(self, outcome: Outcome, source: str) -> None:
        if self.sources.get(outcome.name) == source:
            self.repeated.append(outcome.name)
        self.outcomes[outcome.name] = outcome
        self.sources[outcome.name] = source


def list_tests(options: list[str]) -> list[str]:
    """Builds the tests. A name is that of the test's program, a space, and that of its function."""
    command = ["cargo", "nextest", "list", "--message-format=oneline", *options]
    return sorted(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines())


def state_of_source() -> str:
    """A digest of the product and its tests, with uncommitted changes. Committing them does not change it."""
    files = "git ls-files --cached --others --exclude-standard -z | sort -zu | xargs -0 sha256sum 2>/dev/null | sha256sum"
    return subprocess.run(files, shell=True, stdout=subprocess.PIPE, text=True, check=True).stdout.split()[0]


def filtersets(tests: list[str]) -> list[str]:
    by_program = defaultdict(list)
    for test in tests:
        program, function = test.split(" ")
        by_program[program].append(f"test(={function})")
    return [f"--filterset=binary_id(={program}) & ({' | '.join(names)})" for program, names in by_program.items()]


def run_tests(tests: list[str], options: list[str]) -> bool:
    """Returns False if it was interrupted. Nextest then ends its tests, and still writes its report."""
    interruptions: list[int] = []

    # In a session of its own, nextest gets Ctrl-C only once: a second signal would make it kill the tests.
    with subprocess.Popen(["cargo", "nextest", "run", *options, *filtersets(tests)], start_new_session=True) as nextest:

        def interrupt(number: int, _frame: object) -> None:
            interruptions.append(number)
            os.killpg(nextest.pid, signal.SIGINT)

        earlier = {number: signal.signal(number, interrupt) for number in INTERRUPTIONS}
        nextest.wait()
        for number, handler in earlier.items():
            signal.signal(number, handler)
    return not interruptions


def print_times(journal: Journal) -> None:
    slowest = sorted(journal.outcomes.values(), key=lambda outcome: -outcome.seconds)[:SLOWEST_SHOWN]
    print(f"\nThe tests have taken {journal.seconds / 60:.0f} minutes. The slowest tests, in seconds:")
    for outcome in slowest:
        print(f"  {outcome.seconds:5.0f}  {outcome.name}")


def print_result(journal: Journal, tests: list[str]) -> None:
    print_times(journal)
    source = state_of_source()
    if outdated := sum(journal.sources[test] != source for test in tests if test in journal.outcomes):
        print(f"\n{outdated} results are from before the last change of a file.")
    if journal.repeated:
        print(f"\n{len(journal.repeated)} tests were run again without a change. Only their last results count.")

    outcomes = [journal.outcomes[test] for test in tests if test in journal.outcomes]
    without_result = len(tests) - len(outcomes)
    if without_result:
        print("\n`scripts/test --all --continue` runs the tests that have no result.")
    print_summary(outcomes, f", {without_result} without a result")


def run_and_record(due: list[str], options: list[str], journal: Journal, journal_path: Path) -> None:
    """Runs the tests in one go. With a run for each part, the cores would idle while each waits for its last test."""
    # Earlier results must not stand in for tests that this run does not reach.
    for test in due:
        journal.outcomes.pop(test, None)
    journal.write(journal_path)
    report = journal_path.with_name("junit.xml")
    report.unlink(missing_ok=True)
    source = state_of_source()
    started = time.monotonic()

    is_finished = run_tests(due, options)

    journal.seconds += time.monotonic() - started
    for outcome in read_report(report) if report.exists() else []:
        if is_finished or not outcome.was_signaled:
            journal.add(outcome, source)
    journal.write(journal_path)
    if report.exists():
        report.rename(report.with_name(f"run-{time.time_ns()}.xml"))


def main(directory: Path, choice: str, options: list[str]) -> bool:
    """Returns True if all chosen tests have a result, and none has failed."""
    if choice not in ["new", "continue", *map(str, range(1, PARTS + 1))]:
        raise SystemExit(f"`{choice}` is not a part: choose one from 1 to {PARTS}")
    tests = list_tests(options[: options.index("--")])
    options.remove("--")
    # Tests with neighboring names cost about the same, so dealing them out gives parts of similar length.
    chosen = tests[int(choice) - 1 :: PARTS] if choice.isdigit() else tests

    directory.mkdir(parents=True, exist_ok=True)
    journal_path = directory / "journal.json"
    journal = Journal() if choice == "new" else Journal.read(journal_path)
    for old_report in directory.glob("run-*.xml") if choice == "new" else []:
        old_report.unlink()

    if due := [test for test in chosen if choice != "continue" or test not in journal.outcomes]:
        run_and_record(due, options, journal, journal_path)

    print(f"\nThe time and output of each test: {directory}/run-*.xml")
    print_result(journal, tests)
    outcomes = [journal.outcomes.get(test) for test in chosen]
    return all(outcome is not None and outcome.failure is None for outcome in outcomes)


if __name__ == "__main__":
    try:
        sys.exit(0 if main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]) else 1)
    except subprocess.CalledProcessError as error:
        sys.exit(error.returncode)
    except KeyboardInterrupt:
        sys.exit(130)
