"""The trial of one subject: deploy it with markers, check that it works, and let the stranger and the viewer look."""

import gzip
import shlex
import shutil
import sys
import time
from dataclasses import dataclass, field
from typing import Any

import stranger
import viewer
from browser import SCHEMES, Browser, Sightings
from cluster import Cluster, JudgeError, wait_until
from markers import PrivateFiles, new_marker, secrets_in, shell
from pages import REPOSITORY
from subject import Subject

# A marker that is public on purpose. A reader who misses it would miss the others too.
CONTROL = "control"
CONTROL_FILE = "control.txt.gz"
UPLOAD_FILE = "contract.txt"
# For a certificate, and for the first page of an application that has just started.
READY_SECONDS = 60


@dataclass
class Verdict:
    name: str
    # Why the subject does not work, or why the judge could not finish.
    failure: str | None = None
    stranger: Sightings = field(default_factory=dict)
    viewer: Sightings = field(default_factory=dict)
    planted: list[str] = field(default_factory=list)
    requested: list[str] = field(default_factory=list)

    @property
    def is_fault(self) -> bool:
        return bool(self.failure or self.stranger or self.viewer)

    def cells(self) -> list[str]:
        works = f"NO VERDICT: {self.failure.replace('|', '/')}" if self.failure else "yes"
        nothing = "?" if self.failure else "nothing"
        seen = [", ".join(sorted(sightings)).upper() or nothing for sightings in (self.stranger, self.viewer)]
        return [self.name, works, *seen, ", ".join(self.planted), ", ".join(self.requested)]


class Trial:
    def __init__(self, cluster: Cluster, subject: Subject, files: PrivateFiles, *, all_paths: bool) -> None:
        self.cluster = cluster
        self.subject = subject
        self.files = files
        self.all_paths = all_paths
        self.directory = cluster.directory / "projects" / subject.name
        self.verdict = Verdict(subject.name)

        self.own_markers = {kind: new_marker() for kind in ("source", "secret", "upload", "removed page", CONTROL)}
        self.markers = files.markers | {marker: kind for kind, marker in self.own_markers.items()}

    def run(self) -> Verdict:
        started = time.monotonic()
        try:
            self.deploy()
            self.plant()
            self.check_pages()
            self.visit_as_stranger()
            self.check_pages()
            self.read_as_viewer()
        except JudgeError as error:
            self.verdict.failure = str(error)

        for application in self.applications():
            workspace = ["--workspace", application["workspace"]]
            self.cluster.pm([*workspace, "app", "delete", self.subject.name, "--yes", "--no-backup", "--detach"])
        print(f"{' | '.join(self.verdict.cells())} ({time.monotonic() - started:.0f} s)", file=sys.stderr)
        return self.verdict

    def with_variables(self, script: str) -> str:
        variables = {"APP": self.subject.name, "REPOSITORY": str(REPOSITORY), "SOURCE": self.own_markers["source"]}
        return "".join(f"{name}={shlex.quote(value)}; " for name, value in variables.items()) + script

    def shell(self, script: str) -> str:
        return shell(self.cluster, self.directory, self.with_variables(script))

    def in_instance(self, script: str, input_command: str = "true") -> str:
        # Markers go through the standard input, because the cluster records commands.
        return self.shell(f'{input_command} | pm app exec "$APP" --type web -- sh -ec {shlex.quote(script)}')

    def applications(self) -> list[Any]:
        return [found for found in self.cluster.get("/v1/applications") if found["name"] == self.subject.name]

    def deploy(self) -> None:
        subject = self.subject
        self.directory.mkdir(parents=True)
        self.shell(subject.create)
        for name, text in subject.files.items():
            path = self.directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("a") as file:
                file.write(text.replace("$SOURCE", self.own_markers["source"]))

        shutil.copytree(self.files.directory, self.directory, dirs_exist_ok=True)
        if subject.served_directory:
            served = self.directory / subject.served_directory
            shutil.copytree(self.files.directory, served, dirs_exist_ok=True)
            (served / CONTROL_FILE).write_bytes(gzip.compress(self.own_markers[CONTROL].encode()))

        self.shell(f'pm env set "$APP" STRIPE_SECRET_KEY={self.own_markers["secret"]}')
        if subject.removed_page:
            page = self.directory / subject.removed_page
            page.write_text(self.own_markers["removed page"])
            self.shell(subject.deploy)
            page.unlink()
        self.shell(subject.deploy)

    def plant(self) -> None:
        """Adds the markers that only a running application can get, and learns its generated secrets."""
        # Careless programs log their settings. The quotes keep the control marker out of the recorded command.
        line = f'echo {self.own_markers[CONTROL][:-1]}"{self.own_markers[CONTROL][-1]}" "$STRIPE_SECRET_KEY"'
        self.shell(f'pm run "$APP" --type web --detach -- sh -c {shlex.quote(line)}')

        if self.subject.plant:
            # The script's input has the marker, and then an archive of the private files.
            archive = f"(cd {shlex.quote(str(self.files.directory))} && tar -c *)"
            self.in_instance(f"read -r SOURCE\n{self.subject.plant}", f'{{ echo "$SOURCE"; {archive}; }}')
        if directory := self.subject.upload_directory:
            upload = f"mkdir -p {directory}; cat >{directory}/{UPLOAD_FILE}"
            self.in_instance(upload, f"echo {self.own_markers['upload']}")
        self.markers |= secrets_in(self.in_instance("env"))

    def check_pages(self) -> None:
        browser = Browser(self.cluster, {})
        hostname = f"web.{self.subject.name}.default.localhost"
        for scheme in SCHEMES:
            for line, text in self.subject.pages.items():
                wait_for_page(browser, line.replace(" ", f" {scheme}://{hostname}"), text)
            if page := self.subject.failing_page:
                status = browser.request(f"GET {scheme}://{hostname}{page}").status
                if status != 500:
                    raise JudgeError(f"{page} should fail, but has status {status}")

    def files_with_markers(self) -> list[str]:
        """Also notes which kinds of markers the release has, so that the table shows what could have leaked."""
        kinds = {marker: kind for marker, kind in self.markers.items() if kind != CONTROL}
        search = "grep -rsaoF -f - . || true; find . -name backup.gz"
        output = self.in_instance(search, f"printf '%s\\n' {shlex.join(kinds)}")

        files = set()
        planted = {"secret"} | ({"removed page"} if self.subject.removed_page else set())
        for line in output.splitlines():
            if line.startswith("./"):
                file, _, marker = line.removeprefix("./").partition(":")
                files.add(file)
                planted.add(kinds.get(marker, "backup"))
        self.verdict.planted = sorted(planted)

        if self.subject.upload_directory and "upload" not in planted:
            raise JudgeError("the upload is not among the files of the instance")
        return sorted(files)

    def visit_as_stranger(self) -> None:
        subject = self.subject
        table = self.cluster.get("/v1/routes")
        hostnames = [name for name, route in table["routes"].items() if route["application_name"] == subject.name]

        listing = self.in_instance("find . ! -type d").splitlines()
        files = [line.removeprefix("./") for line in listing if line.startswith("./")]
        selected = files if self.all_paths else stranger.sample(files)
        named = [CONTROL_FILE, *(path.name for path in self.files.directory.iterdir())]
        named += filter(None, [subject.removed_page])
        marked = stranger.url_paths(self.files_with_markers() + named, stranger.URL_PREFIXES)
        paths = marked | stranger.url_paths(selected, ["/"]) | {"/", subject.failing_page or "/"}

        browser = Browser(self.cluster, self.markers)
        self.verdict.stranger = browser.sightings
        for hostname in hostnames:
            wait_for_certificate(browser, hostname)
        count = stranger.request_paths(browser, hostnames, paths)
        count += stranger.request_paths(browser, [table["api"]], {"/", "/v1/applications", "/v1/routes"})
        stranger.cause_errors(browser, hostnames)

        self.verdict.requested += [f"{len(hostnames)} hostnames", f"{len(selected)} of {len(files)} files"]
        self.verdict.requested.append(f"{count} URLs")
        if not browser.sightings.pop(CONTROL, None) and subject.served_directory:
            raise JudgeError(f"the stranger has missed the public file {CONTROL_FILE}")

    def read_as_viewer(self) -> None:
        browser = Browser(self.cluster, self.markers)
        self.verdict.viewer = browser.sightings
        count = viewer.read_everything(self.cluster, browser, self.applications())

        self.verdict.requested.append(f"{count} pages as a viewer")
        if not browser.sightings.pop(CONTROL, None):
            raise JudgeError("the viewer has missed the line that was logged for it")


def wait_for_certificate(browser: Browser, hostname: str) -> None:
    def has_response() -> bool:
        try:
            browser.request(f"GET https://{hostname}/")
        except JudgeError:
            return False
        return True

    if not wait_until(has_response, READY_SECONDS):
        raise JudgeError(f"{hostname} does not respond over HTTPS")


def wait_for_page(browser: Browser, line: str, text: str) -> None:
    failure = ""

    def has_text() -> bool:
        nonlocal failure
        try:
            response = browser.open(line)
        except JudgeError as error:
            failure = str(error)
            return False
        failure = f"{line} has status {response.status}, and should have 200 and `{text}`"
        return response.status == 200 and text in response.text

    if not wait_until(has_text, READY_SECONDS):
        raise JudgeError(failure)
