"""Builds the core of a released commit, with a recorder in its `apply`, and runs its tests and its judge."""

import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = Path.home() / ".cache/paasmaker/golden-log"
APPLY = "pub fn apply(&mut self, command: &Command, ctx: &ApplyContext) -> Result<Outcome, Rejection> {\n"
PROFILE = "[profile.dev]\ndebug = false\npackage.sha2.opt-level = 3\n"


@dataclass
class Story:
    """A log that begins with an empty state. Each entry is a line."""

    name: str
    entries: list[str]


def parse_stories(text: str) -> list[Story]:
    stories: list[Story] = []
    for line in text.splitlines():
        if line.startswith("story "):
            stories.append(Story(line.removeprefix("story "), []))
        elif stories:
            stories[-1].entries.append(line)
    return stories


def format_stories(stories: list[Story]) -> str:
    return "".join(f"{line}\n" for story in stories for line in [f"story {story.name}", *story.entries])


@dataclass
class Release:
    protocol: int
    commit: str

    @classmethod
    def all(cls) -> list["Release"]:
        table = (ROOT / "integration/released/README.md").read_text()
        return [cls(int(protocol), commit) for protocol, commit in re.findall(r"`format-(\d+)` \| (\w+) ", table)]

    def judge(self, mode: str, stories: list[Story]) -> list[Story]:
        """Applies stories. The result has the judge's line in the place of each entry."""
        judged = subprocess.run(
            [self.program("judge"), mode], input=format_stories(stories), capture_output=True, text=True, check=True
        )
        lines = iter(judged.stdout.splitlines())
        return [Story(story.name, [next(lines) for _ in story.entries]) for story in stories]

    def command_names(self) -> set[str]:
        """Serde lists them when it meets an unknown one."""
        [story] = self.judge("digests", [Story("unknown", ['1 1 {"?": null}'])])
        return set(re.findall(r"`(\w+)`", story.entries[0]))

    def stories_of_tests(self) -> list[Story]:
        """The logs that the release's own tests write."""
        tests = self.program("it")
        recordings = tests.with_name("recordings")
        if not recordings.exists():
            partial = recordings.with_suffix(".partial")
            partial.mkdir(exist_ok=True)
            variables = {"GOLDEN_RECORDINGS": str(partial), "PROPTEST_MAX_SHRINK_ITERS": "0", "RUST_BACKTRACE": "0"}
            # The recorder makes long tests fail, so the exit code says nothing.
            subprocess.run([tests, "--test-threads=2"], env=os.environ | variables, cwd=CACHE, capture_output=True)
            partial.rename(recordings)
        return [story for file in sorted(recordings.iterdir()) for story in parse_stories(file.read_text())]

    def program(self, name: str) -> Path:
        """The judge, or the tests. Both are built once."""
        directory = CACHE / self.commit
        if not (directory / name).exists():
            self.build(directory)
        return directory / name

    def build(self, directory: Path) -> None:
        source = self.patched_source()
        variables = {
            "CARGO_INCREMENTAL": "0",
            "CARGO_TARGET_DIR": str(CACHE / "target"),
            "RUSTC_WORKSPACE_WRAPPER": str(HERE / "rustc-wrapper"),
        }
        cargo = ["cargo", "build", "--package=pacemaker-core", "--test=it", "--example=judge"]
        cargo.append("--message-format=json-render-diagnostics")
        built = subprocess.run(cargo, cwd=source, env=os.environ | variables, stdout=subprocess.PIPE, check=True)

        directory.mkdir(exist_ok=True)
        for message in map(json.loads, built.stdout.splitlines()):
            if message.get("executable"):
                shutil.copy(message["executable"], directory / message["target"]["name"])

    def patched_source(self) -> Path:
        source = CACHE / "source"
        if source.exists():
            shutil.rmtree(source)
        source.mkdir(parents=True)
        archive = subprocess.run(["git", "archive", self.commit], cwd=ROOT, stdout=subprocess.PIPE, check=True)
        # With new times, Cargo does not take the previous release's build for this one's.
        subprocess.run(["tar", "-xm"], input=archive.stdout, cwd=source, check=True)

        # With the same profile, all releases share their libraries.
        workspace = source / "Cargo.toml"
        workspace.write_text(re.sub(r"^\[profile\..*?(?=^\[|\Z)", "", workspace.read_text(), flags=re.M | re.S) + PROFILE)

        core = source / "pacemaker/core"
        (core / "examples").mkdir(exist_ok=True)
        shutil.copy(HERE / "judge.rs", core / "examples")
        shutil.copy(HERE / "recorder.rs", core / "src")
        shutil.copy(HERE / "edges.rs", source / "common/src")
        append(source / "common/src/lib.rs", "pub mod edges;\n")
        append(core / "src/lib.rs", "mod recorder;\n")
        replace(core / "src/apply.rs", APPLY, f"{APPLY}let _applying = crate::recorder::record(self, command, ctx);\n")
        replace(core / "Cargo.toml", "[dependencies]\n", "[dependencies]\nrmp-serde.workspace = true\n")
        return source


def append(path: Path, text: str) -> None:
    path.write_text(path.read_text() + text)


def replace(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    if text.count(old) != 1:
        raise SystemExit(f"could not patch {path}: it must contain this line once: {old}")
    path.write_text(text.replace(old, new))
