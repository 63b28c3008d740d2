"""Runs the smoke tier with plain `cargo test`. With --filter, prints the filter of nextest that has the same tests."""

import re
import subprocess
import sys
from collections.abc import Iterable

# Crates whose tests compile quickly, can share a process, and need neither root nor further programs.
CRATES = [
    "common",
    "logs",
    "node",
    "package",
    "project",
    "pacemaker-core",
    "pacemaker-views",
    "pacemaker-client",
    "pacemaker-console",
    "smoke",
]
# Their tests in modules with these names belong to larger tiers.
LARGER_TIERS = ["gate", "full", "soak"]

RESULT = re.compile(r"test result: \w+\. (\d+) passed; (\d+) failed")
NEXT_STEPS = """
This was the smoke tier. The larger tiers use cargo-nextest, and skip what needs root or a missing program:
  scripts/test --gate   adds all other crates, and databases, images, browsers and upgrades from end to end
  scripts/test --all    adds the remaining end-to-end tests, such as power cuts and full disks
"""


def summarize(listed: int, output: Iterable[str]) -> bool:
    """Passes the output of `cargo test` on. Returns True if every listed test has passed."""
    passed = failed = 0
    for line in output:
        print(line, end="", flush=True)
        if result := RESULT.match(line):
            passed, failed = passed + int(result[1]), failed + int(result[2])
    print(NEXT_STEPS)
    # A test that ends its process with 0 looks like a success to Cargo, but takes the other tests with it.
    if passed + failed != listed:
        print(f"Only {passed + failed} of {listed} tests have reported. The others count as failed.")
    print(f"{passed} passed, {listed - passed} failed")
    return passed == listed > 0


def main(option: str = "") -> bool:
    if option == "--filter":
        print(f"package(/^({'|'.join(CRATES)})$/) - test(/({'|'.join(LARGER_TIERS)})::/)")
        return True
    cargo = ["cargo", "test", "--locked", "--tests", "--no-fail-fast"]
    cargo += [f"--package={crate}" for crate in [*CRATES, "workspace-features"]]
    selection = ["--", "--format=terse", "--color=never", *(f"--skip={tier}::" for tier in LARGER_TIERS)]
    subprocess.run(["cargo", "build", "--locked", "--bin=pm"], check=True)
    listing = subprocess.run([*cargo, *selection, "--list"], check=True, stdout=subprocess.PIPE, text=True)
    names = re.findall(r"^(.+): test$", listing.stdout, re.MULTILINE)
    if option == "--list":
        print(*names, sep="\n")
    if option:
        return True
    with subprocess.Popen([*cargo, *selection], stdout=subprocess.PIPE, text=True, errors="replace") as tests:
        return summarize(len(names), tests.stdout or []) and tests.wait() == 0


if __name__ == "__main__":
    try:
        sys.exit(0 if main(*sys.argv[1:]) else 1)
    except subprocess.CalledProcessError as error:
        sys.exit(error.returncode)
    except KeyboardInterrupt:
        sys.exit(130)
