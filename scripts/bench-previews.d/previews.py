"""The steps of the benchmark: the template, new previews, their sleep, and pushes to production next to them."""

import hmac
import json
import os
import re
import subprocess
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from cluster import Cluster, exchange
from database import Database, DataSet
from forge import PASSWORD, USER, Forge
from managed import CONNECTION_VARIABLES, wait_for
from measuring import MEGABYTE, BenchmarkError, Results, log, run

PRODUCTION = "web.shop.default.localhost"
SCRUB = "python manage.py shell --command 'import urls; urls.anonymize()'"
# The first preview makes the base, and the others are cloned from it.
PREVIEWS = 3
WAITING_PULL_REQUESTS = 20
VISIT_DELAY_SECONDS = 0.05
PAGE_TIMEOUT_SECONDS = 600


def processes_of(workspace: str) -> dict[int, str]:
    """The supervisors of a workspace and all that they have started, with their command lines."""
    rows = [line.split(maxsplit=2) for line in run("ps", "-eHo", "pid=,ppid=,args=").splitlines()]
    found: dict[int, str] = {}
    for process, parent, command in rows:
        if f" {workspace}/" in command or int(parent) in found:
            found[int(process)] = command
    return found


def proportional_bytes(process: int) -> int:
    """The memory of a process, with its share of the pages that others map too."""
    return 1024 * int(re.findall(r"^Pss: +(\d+)", Path(f"/proc/{process}/smaps_rollup").read_text(), re.MULTILINE)[0])


class Shop:
    """The application, connected to its forge."""

    def __init__(self, cluster: Cluster, forge: Forge, results: Results) -> None:
        self.cluster = cluster
        self.forge = forge
        self.results = results

        # A production with an archive makes no backup before its release commands, so this one must not either.
        manifest = forge.directory / "shop/manifest.yml"
        self.pm("init", str(manifest.parent))
        manifest.write_text(manifest.read_text().replace("\napplication:\n", "\napplication:\n  backup_first: false\n"))

        forge.push("main", "open")
        cluster.pm(["cluster", "isolate", "open", f"127.0.0.1:{forge.port}"]).require()
        options = ["--user", USER, "--pull-requests", "--public-previews", "--poll=false", "--format=json"]
        output = self.pm("repository", "connect", "shop", forge.url, *options, stdin=PASSWORD)
        self.connection: dict[str, str] = json.JSONDecoder().raw_decode(output)[0]
        self.wait_for_page(PRODUCTION, "open")

    def pm(self, *arguments: str, stdin: str = "") -> str:
        cluster = self.cluster
        return run(cluster.program, *arguments, stdin=stdin, cwd=cluster.directory, env=cluster.environment)

    def previews(self) -> Any:
        previews = json.loads(self.pm("repository", "show", "shop", "--format=json"))["previews"]
        if failure := previews.get("failure"):
            raise BenchmarkError(f"the template has failed: {failure}")
        return previews

    def deliver(self, event: str, payload: dict[str, Any]) -> None:
        """Sends a webhook as GitHub would."""
        body = json.dumps({"repository": {"full_name": "acme/shop", "default_branch": "main"}, **payload}).encode()
        signature = hmac.new(self.connection["hook_secret"].encode(), body, "sha256").hexdigest()
        headers = {"X-GitHub-Event": event, "X-Hub-Signature-256": f"sha256={signature}"}
        path = self.connection["hook"][self.connection["hook"].index("/v1/") :]
        self.cluster.request(f"POST {path}", body, headers).require()

    def open_pull_request(self, number: int) -> None:
        repository = {"full_name": "acme/shop"}
        ends = {"head": {"ref": f"idea-{number}", "repo": repository}, "base": {"ref": "main", "repo": repository}}
        self.deliver("pull_request", {"action": "opened", "pull_request": {"number": number, **ends}})

    def wait_for_page(self, hostname: str, title: str) -> float:
        """Returns the seconds from the start of the application's process until it had this request."""
        deadline = time.monotonic() + PAGE_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            status, text = exchange(self.cluster.router_port, "GET /", None, {"Host": hostname})
            if status == 200 and json.loads(text)["title"] == title:
                return float(json.loads(text)["age"])
            time.sleep(VISIT_DELAY_SECONDS)
        raise BenchmarkError(f"{hostname} does not have `{title}`:\n{self.pm('repository', 'show', 'shop')}")

    def fill(self, data: DataSet) -> None:
        # No archive and no scheduled dump may fall into a measurement.
        self.pm("service", "backup", "shop", "--every", "off", "--yes")
        url = urlsplit(self.pm("run", "shop", "--", "printenv", "DATABASE_URL").strip())
        values = map(str, [url.hostname, url.port, url.username, url.password, url.path[1:]])
        database = Database(dict(zip(CONNECTION_VARIABLES, values, strict=True)))
        database.load(data)
        database.sql("VACUUM ANALYZE")

        self.results.add_figure("the database", database.describe())
        size = self.pm("run", "shop", "--", "du", "--summarize", "--block-size=MB", ".").split()[0]
        self.results.add_figure("the release", size)

    def measure_template(self) -> None:
        with self.results.measure("template", "copying, scrubbing and loading the template"):
            self.pm("repository", "previews", "shop", "--scrub", SCRUB, "--yes")
            wait_for("the template", lambda: self.previews().get("data"))
        wait_for("the deletion of the copy", lambda: "shop-scrub-" not in self.pm("workspace", "list"))

    def measure_previews(self) -> None:
        for number in range(1, PREVIEWS + 1):
            self.forge.push(f"idea-{number}", f"idea {number}")
            used_before = self.results.used_bytes()
            with self.results.measure(f"preview {number}", f"preview {number}, from its webhook to its page"):
                self.open_pull_request(number)
                start = self.wait_for_page(f"web.shop.shop-pr-{number}.localhost", f"idea {number}")
            log(f"the application's own start took at most {start:.1f} s")

            with self.results.measure(f"verdict {number}", f"preview {number}, from its page to its verdict"):
                wait_for("the verdict", self.has_all_verdicts)
            self.wait_until_quiet()
            self.results.wait_for_idle_disks()
            growth = self.results.used_bytes() - used_before
            self.results.add_figure(f"preview {number}, the disk afterwards", f"{growth // MEGABYTE:,} MB")
            self.log_jobs(f"shop-pr-{number}")

    def has_all_verdicts(self) -> bool:
        return all(preview.get("verdict") for preview in self.previews()["pull_requests"])

    def log_jobs(self, workspace: str) -> None:
        """Shows the steps, and with them the part of the time that is the project's own."""
        for line in reversed(self.pm("job", "list").splitlines()):
            if line.endswith(workspace):
                log(self.pm("job", "show", line.split()[0]) if "repository of" in line else line)

    def measure_sleep(self) -> None:
        number = PREVIEWS + 1
        workspace = f"shop-pr-{number}"
        hostname = f"web.shop.{workspace}.localhost"
        self.pm("repository", "previews", "shop", "--sleep", "10s")
        self.forge.push(f"idea-{number}", "asleep")
        self.open_pull_request(number)
        self.wait_for_page(hostname, "asleep")
        wait_for("the verdict", self.has_all_verdicts)

        def is_asleep() -> bool:
            return all(command.startswith("pm") for command in processes_of(workspace).values())

        wait_for("the preview's sleep", is_asleep)
        memory = sum(map(proportional_bytes, processes_of(workspace)))
        self.results.add_figure("the memory of a sleeping preview", f"{memory / MEGABYTE:.1f} MB")

        started = time.monotonic()
        own = self.wait_for_page(hostname, "asleep")
        elapsed = time.monotonic() - started
        self.results.add_figure("waking it", f"{elapsed:.2f} s, of which the application's start takes {own:.2f} s")

    def measure_push(self, label: str) -> None:
        self.forge.push("main", label)
        started = time.monotonic()
        self.deliver("push", {"ref": "refs/heads/main", "after": "1" * 40})
        self.wait_for_page(PRODUCTION, label)
        self.results.add_figure(f"a push to production, {label}", f"{time.monotonic() - started:.1f} s")

    def wait_until_quiet(self) -> None:
        """Keeps the template that follows a push, and the deletion of copies, out of the next measurement."""
        wait_for("the end of all jobs", lambda: " running " not in self.pm("job", "list"))
        wait_for("the next template", lambda: not self.previews().get("is_refreshing"))

    def measure_pushes(self) -> None:
        # The first edit of an application is slower than later ones.
        self.measure_push("the first one")
        self.wait_until_quiet()
        self.measure_push("on an idle machine")
        self.wait_until_quiet()

        loops = [subprocess.Popen(["sha256sum", "/dev/zero"]) for _ in range(os.cpu_count() or 1)]
        try:
            self.measure_push("with a busy loop on each core")
        finally:
            for loop in loops:
                loop.kill()
                loop.wait()
        self.wait_until_quiet()

        numbers = range(100, 100 + WAITING_PULL_REQUESTS)
        for number in numbers:
            self.forge.push(f"idea-{number}", f"idea {number}")
        for number in numbers:
            self.open_pull_request(number)
        self.wait_for_page(f"web.shop.shop-pr-{numbers[0]}.localhost", f"idea {numbers[0]}")
        self.measure_push(f"next to {WAITING_PULL_REQUESTS} pull requests")
        self.pm("repository", "disconnect", "shop")
