"""Prints the skipped and the retried tests of nextest's JUnit report, which counts both as passed."""

import re
import sys
from collections import Counter
from xml.etree import ElementTree

# The line that `testing::Need::skip` prints.
SKIP = re.compile(r"^SKIPPED: needs (.+)$", re.MULTILINE)


def main(report: str) -> None:
    passed = failed = 0
    skipped: Counter[str] = Counter()
    retried: list[str] = []
    for case in ElementTree.parse(report).iter("testcase"):
        if case.findall("failure") or case.findall("error"):
            failed += 1
        elif skip := SKIP.search(case.findtext("system-err", "")):
            skipped[skip[1]] += 1
        else:
            passed += 1
        for attempt in case.findall("flakyFailure") + case.findall("flakyError"):
            reason = attempt.get("message") or attempt.get("type")
            retried.append(f"{case.get('classname')} {case.get('name')}: {reason}")

    if skipped:
        print("\nSkipped tests, by the first thing that they lack:")
        for need, count in skipped.most_common():
            print(f"{count:5}  {need}")
    if retried:
        print("\nThese tests passed only on a retry, and need a fix:")
        for line in retried:
            print(f"  {line}")
    print(f"\nThe time and output of each test: {report}")
    print(f"{passed} passed, {failed} failed, {sum(skipped.values())} skipped")


if __name__ == "__main__":
    main(sys.argv[1])
