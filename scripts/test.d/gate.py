"""The gate's tests after the default tier: those of compatibility, and as many others as its budget allows."""

import os
import re
import subprocess
import sys
import time
import zlib
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from summary import Results

# No optional test starts later. One that hangs takes ten minutes and as long again for its retry, and CI has 90.
BUDGET_MINUTES = 65
# More commits than one piece of work usually has.
RECENT_COMMITS = 50
# These tests with released programs always run. Those with released data and interfaces are in the default tier.
COMPATIBILITY = re.compile(r"cluster_admin::releases::|cluster_up::the_fourth_release")


def module_of(file: str) -> str | None:
    """The module whose tests a file has or serves, as in `cluster::drain`."""
    path = PurePosixPath(re.sub(r".*?/(tests/it|src)/", "", file, count=1))
    if str(path) == file:
        return None
    return "::".join((path.with_suffix("") if path.suffix == ".rs" else path.parent).parts)


def choose(tests: Iterable[str], changed_files: Iterable[str], turn: int) -> dict[str, list[str]]:
    """The tests to run, by their reason, in the order in which they matter. Three turns in a row cover all tests."""
    changed = {module_of(file) for file in changed_files}
    chosen: dict[str, list[str]] = {"compatibility": [], "changed": [], "rotation": []}
    for test in sorted(tests):
        if COMPATIBILITY.match(test):
            chosen["compatibility"].append(test)
        elif test.rpartition("::")[0] in changed:
            chosen["changed"].append(test)
        elif zlib.crc32(test.encode()) % 3 == turn % 3:
            chosen["rotation"].append(test)
    return chosen


def output_lines(*command: str) -> list[str]:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()


def run(tests: list[str], deadline: int | None) -> tuple[bool, Results]:
    """Runs tests, but starts none after the deadline. Returns whether all went well, and the results."""
    variables = {"NEXTEST_PROFILE": "gate", "PM_TEST_DEADLINE": str(deadline or "")}
    command = ["scripts/test", "--", "--exact", *tests]
    status = subprocess.run(command, check=False, env=os.environ | variables).returncode
    return status == 0, Results.read(Path("target/nextest/gate/junit.xml"))


def main() -> int:
    deadline = int(os.environ["PM_CHECK_STARTED"]) + BUDGET_MINUTES * 60
    results = Results.read(Path("target/nextest/default/junit.xml"))
    everything = {line.split()[-1] for line in output_lines("scripts/test", "--all", "--list")}
    changed = output_lines("git", "log", f"-{RECENT_COMMITS}", "--format=", "--name-only")
    changed += [line[3:] for line in output_lines("git", "status", "--short", "--no-renames", "--untracked-files")]
    turn = int(output_lines("git", "rev-parse", "HEAD")[0], 16)
    chosen = choose(everything - results.names, changed, turn)
    if not chosen["compatibility"]:
        sys.exit("No test of compatibility was found: update COMPATIBILITY in scripts/test.d/gate.py.")

    has_passed = True
    for reason, tests in chosen.items():
        is_optional = reason != "compatibility"
        if not tests or (is_optional and time.time() >= deadline):
            continue
        print(f"\n== {reason}: {len(tests)} tests", flush=True)
        is_good, more = run(tests, deadline if is_optional else None)
        has_passed &= is_good
        results.add(more)

    left_out = everything - results.names
    late = left_out & {test for tests in chosen.values() for test in tests}
    print(f"\n== The gate left out {len(left_out)} tests, {len(late)} of them because its {BUDGET_MINUTES} minutes were over.")
    print("`scripts/check --all` runs them all.")
    results.print()
    return 0 if has_passed and not results.failed else 1


if __name__ == "__main__":
    sys.exit(main())
