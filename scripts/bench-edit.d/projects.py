"""The four projects. They have the sizes and the build steps of real ones, but their packages are generated."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

from generate import generate

APPLICATION = "bench"
HOSTNAME = "bench.test"
# The file with the line that changes. Each project serves it.
EDITED_FILE = "public/line.txt"
# Runs one of the project's own commands, and prints its time.
TIMED = 'TIMEFORMAT="own command: %R s"; time "$@"\n'

PYTHON = "/usr/bin/python3"
SERVE = "busybox httpd -f -p %(port)d -h public"

DOCKERFILE = """FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY install /
RUN sh install /usr {system_directories} 50000
RUN sh install /packages {package_directories} 10000
COPY . /app
RUN cat /app/src/*/*/* | md5sum > /app/compiled
EXPOSE 8000
CMD trap exit TERM; httpd -f -p 8000 -h /app/public & wait
"""
# Usage: install DIRECTORY DIRECTORIES FILE_BYTES. Each directory gets 100 files, which compress to half their size.
INSTALL_IN_IMAGE = """for number in $(seq "$2"); do
    mkdir -p "$1/$number"
    head -c $(($3 * 75)) /dev/urandom | base64 -w "$3" | tr 'A-Za-z' 'a-ha-ha-ha-ha-ha-ha-d' |
        awk -v directory="$1/$number" '{ file = directory "/" NR; print > file; close(file) }'
done
"""


def count(number: int, scale: float) -> int:
    return max(1, round(number * scale))


def runtime(plugin: str, version: str, **parameters: object) -> dict[str, object]:
    return {"plugin": f"paasmaker.runtime.{plugin}", "version": version, "parameters": parameters}


def prepare(*commands: str) -> dict[str, object]:
    return {"commands": [{"plugin": "paasmaker.prepare.shell", "parameters": {"commands": commands}}]}


def write_manifest(directory: Path, web_runtime: dict[str, object], **application: object) -> None:
    manifest = {
        "manifest": {"format": 1},
        "application": {"name": APPLICATION, **application},
        "instances": [{"name": "web", "hostnames": [HOSTNAME], "runtime": web_runtime}],
    }
    (directory / "manifest.yml").write_text(json.dumps(manifest, indent=2))


def php(directory: Path, scale: float) -> None:
    """A source of 60 MB that includes its packages."""
    generate(directory / "vendor", count(8_000, scale), 58 * scale)
    (directory / "public/index.php").write_text("<?php readfile('line.txt');\n")
    build = prepare("bash timed php -l public/index.php")
    write_manifest(directory, runtime("php", "8", document_root="public"), prepare=build)


def django(directory: Path, scale: float) -> None:
    """300 MB of installed packages, static files that each build collects, and a release command."""
    (directory / "requirements.txt").write_text("django\n")
    build = prepare(
        f"cached .venv requirements.txt -- {PYTHON} generate.py .venv {count(15_000, scale)} {300 * scale}",
        "bash timed cp -r src static",
    )
    release = {"commands": [f"bash timed {PYTHON} -c 'import sqlite3'"]}
    write_manifest(directory, runtime("shell", "1", launch_command=SERVE), prepare=build, release=release)


def node(directory: Path, scale: float) -> None:
    """40,000 installed files with 200 MB, and a bundle that each build writes."""
    (directory / "package-lock.json").write_text("{}\n")
    install = f"{PYTHON} generate.py node_modules {count(40_000, scale)} {200 * scale}"
    build = prepare(
        f"cached node_modules package-lock.json -- {install}",
        f"bash timed sh -c 'cat src/package-0/*/* {EDITED_FILE} > public/bundle.js'",
    )
    write_manifest(directory, runtime("shell", "1", launch_command=SERVE), prepare=build)


def dockerfile(directory: Path, scale: float) -> None:
    """An image of 400 MB: a system, packages, the source, and a step that follows it."""
    shutil.copy("/bin/busybox", directory)
    (directory / "install").write_text(INSTALL_IN_IMAGE)
    text = DOCKERFILE.format(system_directories=count(50, min(scale, 1)), package_directories=count(150, scale))
    (directory / "Dockerfile").write_text(text)
    write_manifest(directory, runtime("image", "1", build={}))


PROJECTS: dict[str, Callable[[Path, float], None]] = {
    project.__name__: project for project in [php, django, node, dockerfile]
}


def create(name: str, directory: Path, scale: float) -> None:
    """Writes a project with 2 MB of its own code. The scale applies to its packages."""
    generate(directory / "src", 300, 2)
    (directory / "public").mkdir()
    (directory / "timed").write_text(TIMED)
    shutil.copy(Path(__file__).with_name("generate.py"), directory)
    PROJECTS[name](directory, scale)
