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
class Results:
    """The tests that were started, and what happened to them."""

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    skipped: Counter[str] = field(default_factory=Counter)
    retried: list[str] = field(default_factory=list)

    @classmethod
    def read(cls, report: Path) -> "Results":
        results = cls()
        for case in ElementTree.parse(report).iter("testcase"):
            errors = case.findtext("system-err", "")
            name = f"{case.get('classname')} {case.get('name')}"
            if case.findall("failure") or case.findall("error"):
                results.failed.append("\n      ".join([name, *reason(errors)]))
            elif skip := SKIP.search(errors):
                results.skipped[skip[1]] += 1
            else:
                results.passed += 1
            for attempt in case.findall("flakyFailure") + case.findall("flakyError"):
                results.retried.append(f"{name}: {attempt.get('message') or attempt.get('type')}")
        return results

    def print(self) -> None:
        skips = [f"{count:3}  {need}" for need, count in self.skipped.most_common()]
        for heading, lines in [
            ("Skipped tests, by the first thing that they lack:", skips),
            ("These tests passed only on a retry, and need a fix:", self.retried),
            ("These tests failed:", self.failed),
        ]:
            if lines:
                print(f"\n{heading}", *lines, sep="\n  ")
        print(f"\n{self.passed} passed, {len(self.failed)} failed, {sum(self.skipped.values())} skipped")


if __name__ == "__main__":
    print(f"\nThe time and output of each test: {sys.argv[1]}")
    Results.read(Path(sys.argv[1])).print()
