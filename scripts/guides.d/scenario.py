"""Runs the scenario of a page in namespaces of its own, and reads what it has recorded.

A scenario is a script in `scenarios/` that uses the functions in `library/`. It gets the page's commands and blocks as
files in its record, and writes the output of the commands next to them.
"""

import re
import shutil
import subprocess
import tempfile
from collections import Counter
from contextlib import suppress
from pathlib import Path

from pages import REPOSITORY, Page

SCENARIOS = REPOSITORY / "scripts/guides.d/scenarios"
RECORDS = REPOSITORY / "target/guides"
START_SCRIPT = REPOSITORY / "scripts/guides.d/library/start.sh"
CONTROL_GROUPS = Path("/sys/fs/cgroup")

SHOW = re.compile(r"""^\s*show (['"])(.*?)\1""", re.MULTILINE)
HOST_NETWORK = "# network: host"
# Enough for a walkthrough that downloads a toolchain and builds with it, next to other tests.
TIMEOUT_SECONDS = 1200
# The end of the log that is printed after a failure.
LOG_LINES = 30


def remove_control_groups(directory: Path) -> None:
    """Removes the groups of the scenario's hearts and containers, which outlive their processes."""
    hearts = [path.stat() for path in directory.glob("*/heart")]
    containers = directory.name.replace("_", "X") + "-*"
    names = [f"paasmaker*/{heart.st_dev}-{heart.st_ino}" for heart in hearts] + [containers]
    groups = [group for name in names for pattern in (name, f"*/{name}") for group in CONTROL_GROUPS.glob(pattern)]
    for group in groups:
        for path in [*sorted(group.glob("**/"), reverse=True), group]:
            # The kernel may still be ending a process. `scripts/test` removes the groups of hearts later.
            with suppress(OSError):
                path.rmdir()


class Scenario:
    def __init__(self, page: Page) -> None:
        self.page = page
        name = page.name.removeprefix("docs/").removesuffix(".md")
        self.script = SCENARIOS / f"{name}.sh"
        self.record = RECORDS / name

    def exists(self) -> bool:
        return self.script.exists()

    def network(self) -> str:
        return "host" if HOST_NETWORK in self.script.read_text().splitlines() else "none"

    def faults(self) -> list[str]:
        """Checks that the scenario shows each command of the page, in the same order."""
        name = self.script.relative_to(REPOSITORY)
        shown = [words for _, words in SHOW.findall(self.script.read_text())]
        commands = self.page.commands
        for command, words in zip(commands, shown, strict=False):
            if not command.text.startswith(words):
                return [f"{self.page.name}:{command.line_number} has `{command.text}`, but {name} shows `{words}`"]
        if len(shown) != len(commands):
            return [f"{self.page.name} has {len(commands)} commands with a prompt, but {name} shows {len(shown)}"]
        return []

    def write_inputs(self) -> None:
        shutil.rmtree(self.record, ignore_errors=True)
        self.record.mkdir(parents=True)
        for number, command in enumerate(self.page.commands, 1):
            (self.record / f"{number}.command").write_text(command.text)

        counts: Counter[str] = Counter()
        for block in self.page.blocks:
            counts[block.language] += 1
            path = self.record / f"{block.language}-{counts[block.language]}.block"
            path.write_text("\n".join(block.lines) + "\n")

    def run(self, program: Path) -> list[str]:
        """Runs the scenario, and returns the reason if it fails. Its processes end with their namespace."""
        self.write_inputs()
        log = self.record / "scenario.log"
        namespaces = ["--mount", "--uts", "--pid", "--mount-proc", *(["--net"] if self.network() == "none" else [])]

        with tempfile.TemporaryDirectory(prefix="pmg", dir="/var/tmp") as directory, log.open("w") as log_file:
            # No other variable is passed on, so none can lead `pm` to another cluster.
            variables = {
                "work": directory,
                "program": str(program),
                "scenario": str(self.script),
                "record": str(self.record),
                "network": self.network(),
                "repository": str(REPOSITORY),
                "tools": str(Path.home() / ".cache/paasmaker"),
                "PATH": f"{directory}/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin",
                "PM_TEST_SHARED_DISKS": str(Path(directory).stat().st_dev),
            }
            limit = ["timeout", "--foreground", "--verbose", "--signal=KILL", str(TIMEOUT_SECONDS)]
            command = [*limit, "unshare", "--kill-child", *namespaces, "bash", str(START_SCRIPT)]
            result = subprocess.run(command, env=variables, stdin=subprocess.DEVNULL, stdout=log_file, stderr=log_file)
            remove_control_groups(Path(directory))

        if result.returncode == 0:
            return []
        end = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
        return ["\n    ".join([f"the scenario failed. The end of {log.relative_to(REPOSITORY)}:", *end])]

    def recorded_outputs(self) -> list[list[str] | None]:
        """The output of each of the page's commands in the last run, or `None` if that run did not have it."""
        outputs: list[list[str] | None] = []
        for number, command in enumerate(self.page.commands, 1):
            path = self.record / f"{number}.out"
            has_run = path.exists() and path.with_suffix(".command").read_text() == command.text
            outputs.append(path.read_text(errors="replace").strip("\n").splitlines() if has_run else None)
        return outputs
