#!/usr/bin/env python3
"""Compares the images that `pm deploy` builds with recordings of Docker's images.

A case is `cases/NAME.dockerfile`, and `record` writes `cases/NAME.txt` for it. The stage `base` has BusyBox, two users,
and the working directory /out. Each case is built twice. In between, the file `version` changes from "one" to "two".

Comments of the form `#@ KEY VALUE` describe the rest of the project:

  first COMMAND        runs in the project before the first build
  second COMMAND       runs in the project before the second build
  argument NAME=VALUE  a build argument in the manifest
  variable NAME=VALUE  a variable of the application, which Docker gets as a build argument
  secret NAME=VALUE    a secret of the application
  target STAGE         the stage to build
  differs PATH         a path that is known to differ from Docker's, which a notice must announce

`check` needs PM (the program), DATA (the data directory of a `pm dev` that builds nothing else), and that cluster's
login. It fails unless at least 90% of the cases are equal, and the rest are refused or announced with their line.
"""

import argparse
import difflib
import hashlib
import io
import json
import os
import posixpath
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache, partial
from pathlib import Path
from typing import Any

CASES = Path(__file__).parent / "cases"
KEYS = {"first", "second", "argument", "variable", "secret", "target", "differs"}
EQUAL_MIN_PERCENT = 90
# A build takes seconds, but the first one may have to fetch the builder.
COMMAND_TIMEOUT_SECONDS = 400
# A larger file is recorded as its digest.
TEXT_MAX_BYTES = 600
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"

BUSYBOX = Path("/bin/busybox")
FIRST_STEP = "COPY busybox /bin/"
USERS = r"root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n"
GROUPS = r"root:x:0:\napp:x:1001:\nstaff:x:50:app\n"
INSTALL = (
    "/bin/busybox --install -s /bin && mkdir -p /etc /run && mkdir -m 1777 /tmp /out"
    f" && printf '{USERS}' >/etc/passwd && printf '{GROUPS}' >/etc/group"
)
BASE_STAGE = f"""FROM scratch AS base
{FIRST_STEP}
RUN {json.dumps(["/bin/busybox", "sh", "-c", INSTALL])}
WORKDIR /out

"""
# Recordings mention these only if a case has changed them.
BASE_DESCRIPTION = {
    "Env": '["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]',
    "WorkingDir": '"/out"',
    "/bin": "755 0:0 directory",
    "/bin/busybox": "755 0:0 BusyBox",
    "/etc": "755 0:0 directory",
    "/etc/group": f'644 0:0 "{GROUPS}"',
    "/etc/passwd": f'644 0:0 "{USERS}"',
    "/out": "1777 0:0 directory",
    "/run": "755 0:0 directory",
    "/tmp": "1777 0:0 directory",
}
# Mounts hide these entries from a running container.
MOUNT_POINTS = {"/", "/dev", "/proc", "/sys", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf"}
# These describe the builder's own container, or matter only on Windows.
IGNORED_CONFIG = {"ArgsEscaped", "Hostname", "Image"}


class CommandError(Exception):
    """A command failed or timed out. The message has its output."""


class Verdict(Enum):
    """The result of checking a case."""

    EQUAL = "equal"
    REFUSED = "refused with line"
    ANNOUNCED = "different, with a notice"
    DIFFERENT = "DIFFERENT"
    FAILED = "failed"


@dataclass
class Case:
    """A Dockerfile, with the comments that describe its project."""

    name: str
    text: str

    @classmethod
    def load(cls, name: str) -> "Case":
        """Reads a case, and exits if it has a misspelled key."""
        text = (CASES / f"{name}.dockerfile").read_text()
        if unknown := set(re.findall(r"(?m)^#@ (\S+)", text)) - KEYS:
            sys.exit(f"{name} has unknown keys: {', '.join(unknown)}")
        return cls(name, text)

    @property
    def recording(self) -> Path:
        """The file with the description of Docker's images."""
        return CASES / f"{self.name}.txt"

    def values(self, key: str) -> list[str]:
        """Returns the values of all comments with this key."""
        return re.findall(rf"(?m)^#@ {key} (.*)", self.text)

    def pairs(self, key: str) -> dict[str, str]:
        """Returns values of the form NAME=VALUE by their names."""
        return dict(value.split("=", 1) for value in self.values(key))

    def dockerfile(self) -> str:
        """Inserts the base stage after the parser directives and the global arguments."""
        text = re.sub(r"(?m)^#@ .*\n", "", self.text)
        return re.sub(r"(?mi)^(?=FROM )", lambda _: BASE_STAGE, text, count=1)

    def manifest(self, application: str) -> str:
        """Returns a manifest that builds the image, but starts no instance."""
        build: dict[str, Any] = {"args": self.pairs("argument")}
        for target in self.values("target"):
            build["target"] = target
        volumes = re.findall(r"/[\w/]+", " ".join(re.findall(r"(?m)^VOLUME .*", self.text)))
        parameters = {"build": build, "entrypoint": "/bin/busybox true", "ephemeral": volumes}
        runtime = {"plugin": "paasmaker.runtime.image", "version": 1, "parameters": parameters}
        instance = {"name": "idle", "standalone": True, "quantity": 0, "runtime": runtime}
        return json.dumps({"manifest": {"format": 1}, "application": {"name": application}, "instances": [instance]})


@dataclass
class Image:
    """The configuration of an image as JSON, and its layers as tar archives, which may be compressed."""

    config: bytes
    layers: list[bytes]


@dataclass(eq=False)
class Inode:
    """A file of an image. Hard links share one object."""

    description: str


def run(*command: str | Path, stdin: str = "", directory: Path | None = None) -> subprocess.CompletedProcess[bytes]:
    """Runs a command, and captures its output."""
    try:
        return subprocess.run(
            command,
            input=stdin.encode(),
            cwd=directory,
            capture_output=True,
            check=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        output = (error.stdout or b"") + (error.stderr or b"")
        raise CommandError(f"{output.decode(errors='replace')}{error}") from error


def entries(archive: bytes) -> Iterator[tuple[str, tarfile.TarInfo, bytes]]:
    """Yields the absolute path, header and content of each entry of a tar archive."""
    if archive.startswith(ZSTD_MAGIC):
        archive = subprocess.run(["zstd", "--decompress"], input=archive, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for header in tar:
            file = tar.extractfile(header) if header.isfile() else None
            yield absolute(header.name), header, file.read() if file else b""


def absolute(name: str) -> str:
    """Converts a name in an archive to an absolute path."""
    return posixpath.normpath(posixpath.join("/", name))


def describe_content(header: tarfile.TarInfo, content: bytes) -> str:
    """Describes the type and content of an entry."""
    if header.isdir():
        return "directory"
    if header.issym():
        return f"-> {header.linkname}"
    if header.isfifo():
        return "pipe"
    if header.isdev():
        return f"device {header.devmajor}:{header.devminor}"
    if len(content) <= TEXT_MAX_BYTES:
        return json.dumps(content.decode(errors="backslashreplace"))
    return "BusyBox" if content == BUSYBOX.read_bytes() else f"sha256:{hashlib.sha256(content).hexdigest()}"


def remove_children(tree: dict[str, Inode], directory: str) -> None:
    """Removes everything below a directory."""
    prefix = posixpath.join(directory, "")
    for path in [path for path in tree if path.startswith(prefix)]:
        del tree[path]


def apply_layer(tree: dict[str, Inode], layer: bytes) -> None:
    """Applies the whiteouts of a layer to the lower layers, and then adds its files."""
    additions = []
    for path, header, content in entries(layer):
        directory, name = posixpath.split(path)
        if name == ".wh..wh..opq":
            remove_children(tree, directory)
        elif name.startswith(".wh."):
            removed = posixpath.join(directory, name.removeprefix(".wh."))
            tree.pop(removed, None)
            remove_children(tree, removed)
        else:
            additions.append((path, header, content))
    for path, header, content in additions:
        if path in tree and not header.isdir():
            remove_children(tree, path)
        if header.islnk():
            tree[path] = tree[absolute(header.linkname)]
        else:
            tree[path] = Inode(
                f"{header.mode & 0o7777:o} {header.uid}:{header.gid} {describe_content(header, content)}"
            )


def describe(image: Image) -> dict[str, str]:
    """Describes the configuration and files of an image, without times or the links to BusyBox."""
    config = json.loads(image.config)["config"]
    description = {
        key: json.dumps(value, sort_keys=True) for key, value in config.items() if value and key not in IGNORED_CONFIG
    }
    tree: dict[str, Inode] = {}
    for layer in image.layers:
        apply_layer(tree, layer)
    first_paths: dict[Inode, str] = {}
    for path, inode in sorted(tree.items()):
        is_applet = path.startswith("/bin/") and inode.description == "777 0:0 -> /bin/busybox"
        if not is_applet and path not in MOUNT_POINTS:
            first_path = first_paths.setdefault(inode, path)
            description[path] = inode.description if path == first_path else f"hard link to {first_path}"
    return description


def build_twice(case: Case, build: Callable[[Path, str], Image]) -> str:
    """Builds both versions of a project, and describes how each image differs from the previous image."""
    lines = []
    previous = BASE_DESCRIPTION
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory)
        shutil.copy(BUSYBOX, project)
        (project / "Dockerfile").write_text(case.dockerfile())
        for phase, version in [("first", "one"), ("second", "two")]:
            (project / "version").write_text(f"{version}\n")
            for command in case.values(phase):
                run("bash", "-ec", command, directory=project)
            current = describe(build(project, phase))
            lines.append(f"# Changes in the {phase} build\n")
            for key in sorted(previous | current):
                if current.get(key) != previous.get(key):
                    lines.append(f"{key} {current.get(key, 'absent')}\n")
            previous = current
    return "".join(lines)


def build_with_docker(case: Case, commands: argparse.Namespace, project: Path, phase: str) -> Image:
    """Builds a project with Docker, and exports the image."""
    tag = f"paasmaker-oracle:{case.name}"
    options = [f"--build-arg={pair}" for pair in case.values("variable") + case.values("argument")]
    options += [f"--target={target}" for target in case.values("target")]
    if phase == "first":
        # This also empties the cache mounts of earlier recordings.
        options.append("--no-cache")
    build = commands.build or [*commands.docker, "build", "--network=host"]
    with tempfile.TemporaryDirectory(dir=commands.root / "tmp") as directory:
        for name, value in case.pairs("secret").items():
            file = Path(directory, name)
            file.write_text(value)
            options.append(f"--secret=id={name},src=/tmp/{file.parent.name}/{name}")
        run(*build, project, f"--tag={tag}", *options)
    files = {path: content for path, _, content in entries(run(*commands.docker, "save", tag).stdout)}
    [manifest] = json.loads(files["/manifest.json"])
    return Image(files[absolute(manifest["Config"])], [files[absolute(layer)] for layer in manifest["Layers"]])


def pm(*arguments: str | Path, stdin: str = "") -> str:
    """Runs a command of `pm` without a confirmation prompt, and returns its messages."""
    return run(os.environ["PM"], *arguments, "--yes", stdin=stdin).stderr.decode()


def time_of_storage(package: Path) -> float:
    """A package that the cluster has just deleted counts as the oldest."""
    try:
        return package.stat().st_mtime
    except FileNotFoundError:
        return 0


@cache
def image_files(archive: Path) -> dict[str, bytes]:
    """The files of images in a package or in one of its parts, by their names."""
    try:
        files = entries(archive.read_bytes())
    except FileNotFoundError:
        return {}
    return {posixpath.basename(path): content for path, _, content in files if path.startswith("/.pm-images/")}


def newest_file(name: str) -> bytes:
    """A file of an image, from the newest archive that has it. An unchanged layer is in an older part."""
    archives = Path(os.environ["DATA"], "pacemaker/packages").glob("??/*")
    for archive in sorted(archives, key=time_of_storage, reverse=True):
        if name in image_files(archive):
            return image_files(archive)[name]
    sys.exit(f"could not find a package with {name}: is DATA the cluster's data directory?")


def newest_image() -> Image:
    """Reads the image that the cluster stored last."""
    manifest = json.loads(newest_file("manifest.json"))
    blobs = [manifest["config"], *manifest["layers"]]
    config, *layers = (newest_file(blob["digest"].partition(":")[2]) for blob in blobs)
    return Image(config, layers)


def build_with_pm(case: Case, application: str, notices: set[str], project: Path, phase: str) -> Image:
    """Deploys a project, collects the notices about its lines, and reads the image from the release's package."""
    if phase == "first":
        (project / "manifest.yml").write_text(case.manifest(application))
        if variables := case.values("variable"):
            pm("env", "set", application, *variables)
        for name, value in case.pairs("secret").items():
            pm("env", "set", application, name, stdin=value)
    notices.update(re.findall(r"notice: (Dockerfile:\d+.*)", pm("deploy", project)))
    return newest_image()


def judge(case: Case) -> tuple[Verdict, str]:
    """Builds a case in a new application. Returns the verdict and its explanation."""
    expected = case.recording.read_text()
    application = f"oracle-{secrets.token_hex(4)}"
    notices: set[str] = set()
    try:
        actual = build_twice(case, partial(build_with_pm, case, application, notices))
    except CommandError as error:
        output = str(error)
        # A failed step also names its line, but a refusal comes before the first step.
        refusal = re.search(r"Dockerfile:\d+.*", output)
        if refusal and FIRST_STEP not in output:
            return Verdict.REFUSED, refusal[0]
        return Verdict.FAILED, output
    finally:
        try:
            pm("app", "delete", application, "--no-backup")
        except CommandError as error:
            print(f"could not delete {application}: {error}", file=sys.stderr)
    if actual == expected:
        return Verdict.EQUAL, ""
    known = tuple(f"{path} " for path in case.values("differs"))
    ours, dockers = ([line for line in text.splitlines() if not line.startswith(known)] for text in (actual, expected))
    if notices and ours == dockers:
        return Verdict.ANNOUNCED, "\n".join(sorted(notices))
    difference = difflib.unified_diff(expected.splitlines(), actual.splitlines(), "Docker", "pm", lineterm="")
    return Verdict.DIFFERENT, "\n".join(difference)


def check(cases: list[Case]) -> bool:
    """Prints the verdict of each case. Returns true if the cases pass as a whole."""
    counts: Counter[Verdict] = Counter()
    for case in cases:
        started = time.monotonic()
        verdict, explanation = judge(case)
        counts[verdict] += 1
        heading = f"{case.name}: {verdict.value} ({time.monotonic() - started:.0f} s)"
        print(heading, *explanation.splitlines(), sep="\n    ", flush=True)
    print(", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict))
    equal = counts[Verdict.EQUAL]
    explained = counts[Verdict.REFUSED] + counts[Verdict.ANNOUNCED]
    return equal + explained == len(cases) and 100 * equal >= EQUAL_MIN_PERCENT * len(cases)


def record(cases: list[Case], commands: argparse.Namespace) -> bool:
    """Writes the recording of each case. Returns true if Docker built them all."""
    succeeded = True
    for case in cases:
        try:
            case.recording.write_text(build_twice(case, partial(build_with_docker, case, commands)))
            print(f"{case.name}: recorded", flush=True)
        except CommandError as error:
            print(f"{case.name}: failed\n{error}", flush=True)
            succeeded = False
    return succeeded


def main() -> int:
    """Runs `record` or `check`, and returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest="verb", required=True)
    recorder = verbs.add_parser("record", help="record Docker's images")
    recorder.add_argument("--docker", type=shlex.split, required=True, help="the command that runs Docker's client")
    recorder.add_argument("--build", type=shlex.split, help="a command to use instead of `docker build`")
    recorder.add_argument("--root", type=Path, default="/", help="the client's root directory, if it runs in a chroot")
    checker = verbs.add_parser("check", help="compare the images of `pm deploy` with the recordings")
    for verb in (recorder, checker):
        verb.add_argument("names", nargs="*", metavar="NAME", help="a case [default: all]")
    arguments = parser.parse_args()

    os.umask(0o022)
    names = arguments.names or sorted(path.stem for path in CASES.glob("*.dockerfile"))
    cases = [Case.load(name) for name in names]
    succeeded = record(cases, arguments) if arguments.verb == "record" else check(cases)
    return 0 if succeeded else 1


if __name__ == "__main__":
    sys.exit(main())
