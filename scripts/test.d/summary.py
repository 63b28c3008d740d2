"""Prints the results in nextest's JUnit report, which counts skipped and retried tests as passed."""

import re
import sys
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

# The line that `testing::Need::skip` prints.
SKIP = re.compile(r"^SKIPPED: needs (.+)$", re.MULTILINE)
# An error or a panic, without its backtrace.
REASON = re.compile(r"^(?:Error: |thread .* panicked)(?s:.*?)(?=^[Ss]tack backtrace:|\Z)", re.MULTILINE)
# The logs of CI are often cut, so the summary repeats the start and the end of each error: its context and its cause.
REASON_LINES = 12


def reason(errors: str) -> list[str]:
    """The lines that say why a test has failed."""
    found = REASON.search(errors)
    lines = [line for line in (found[0] if found else "").splitlines() if line.strip()]
    if len(lines) <= 2 * REASON_LINES:
        return lines
    return [*lines[:REASON_LINES], "...", *lines[-REASON_LINES:]]


@dataclass
class Outcome:
    """What happened to a test that was started."""

    name: str
    seconds: float
    # The lines that say why it has failed; None if it has not.
    failure: list[str] | None = None
    # True if a signal has ended it, as when the run is interrupted.
    was_signaled: bool = False
    # What it lacks, if it was skipped.
    missing: str | None = None
    # Why earlier attempts have failed.
    retries: list[str] = field(default_factory=list)


def read_report(report: Path) -> list[Outcome]:
    outcomes = []
    for case in ElementTree.parse(report).iter("testcase"):
        errors = case.findtext("system-err", "")
        outcome = Outcome(f"{case.get('classname')} {case.get('name')}", float(case.get("time", "0")))
        if failures := case.findall("failure") + case.findall("error"):
            outcome.failure = reason(errors) or [failures[0].get("type", "")]
            outcome.was_signaled = "abort" in failures[0].get("type", "")
        elif skip := SKIP.search(errors):
            outcome.missing = skip[1]
        for attempt in case.findall("flakyFailure") + case.findall("flakyError"):
            outcome.retries.append(attempt.get("message") or attempt.get("type", ""))
        outcomes.append(outcome)
    return outcomes


def print_summary(outcomes: list[Outcome], further_counts: str = "") -> None:
    skipped = Counter(outcome.missing for outcome in outcomes if outcome.missing)
    retried = [f"{outcome.name}: {retry}" for outcome in outcomes for retry in outcome.retries]
    failed = ["\n      ".join([outcome.name, *outcome.failure]) for outcome in outcomes if outcome.failure]
    for heading, lines in [
        ("Skipped tests, by the first thing that they lack:", [f"{count:3}  {need}" for need, count in skipped.most_common()]),
        ("These tests passed only on a retry, and need a fix:", retried),
        ("These tests failed:", failed),
    ]:
        if lines:
            print(f"\n{heading}", *lines, sep="\n  ")

    skips = sum(skipped.values())
    print(f"\n{len(outcomes) - len(failed) - skips} passed, {len(failed)} failed, {skips} skipped{further_counts}")


if __name__ == "__main__":
    print(f"\nThe time and output of each test: {sys.argv[1]}")
    print_summary(read_report(Path(sys.argv[1])))
