"""The applications that the operations run on: how they are deployed, get data, and show what is left of it."""

import itertools
import json
import shlex
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any

from cluster import Cluster, JudgeError, Outcome, exchange, json_field, wait_until

PROGRAMS = Path(__file__).parent / "programs"
PROCFILE = "web: python3 app.py\nworker: sleep 9999\n"
MANIFEST = """\
manifest: {format: 1}
application: {name: $application}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: python3 app.py}}
  - name: worker
    quantity: 0
    standalone: true
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: sleep 9999}}
"""
SERVICES = {"db": "paasmaker.service.postgres", "redis": "paasmaker.service.redis", "files": "buckets"}
CRON = {"name": "invoices", "runspec": "@yearly", "instance_type": "worker", "command": "true"}
VARIABLE = {"name": "QUEUE", "value": "mail", "instance_type": "worker"}
# By default, the list has no backups, restores or rehearsals.
JOBS = "/v1/jobs?data=true&rehearsals=true"
# With two instances, the router sends at least one of so many requests to each.
FILE_READS = 12
# The time for an instance or a database server to come back after its job has ended.
RECOVERY_SECONDS = 30
# Makes the names in a run unique.
NUMBERS = itertools.count(1)


@dataclass(frozen=True)
class Variant:
    """A kind of application, and a column of the table."""

    name: str
    has_data: bool
    has_manifest: bool


VARIANTS = {
    variant.name: variant
    for variant in [
        Variant("data", has_data=True, has_manifest=False),
        Variant("data-manifest", has_data=True, has_manifest=True),
        Variant("caches", has_data=False, has_manifest=False),
        Variant("caches-manifest", has_data=False, has_manifest=True),
    ]
}

# A command such as `pm stop $application <<< INPUT`, a request such as `POST /v1/tokens BODY`, or a function.
Step = str | Callable[["Application"], Outcome]


class Application:
    def __init__(self, cluster: Cluster, variant: Variant, forge: str) -> None:
        self.cluster = cluster
        self.variant = variant
        self.forge = forge
        self.name = f"shop{next(NUMBERS)}"
        self.project = cluster.directory / self.name
        self.path = f"/v1/applications/{self.name}"
        self.marks: set[str] = set()
        self.has_lost_data = False
        # The values that steps have left for later steps.
        self.values: dict[str, object] = {}

    def deploy(self) -> None:
        self.project.mkdir()
        shutil.copy(PROGRAMS / ("shop.py" if self.variant.has_data else "caches.py"), self.project / "app.py")
        if self.variant.has_manifest:
            (self.project / "manifest.yml").write_text(Template(MANIFEST).substitute(application=self.name))
        else:
            (self.project / "Procfile").write_text(PROCFILE)

        # Requests are much quicker than `pm`, and a run deploys about a hundred applications.
        owner = {"application": self.name, "workspace": "default"}
        if self.variant.has_data:
            for service, plugin in SERVICES.items():
                self.run(f"POST /v1/services {json.dumps(owner | {'service': service, 'plugin': plugin})}").require()
        self.run(f"POST /v1/settings {json.dumps({**owner, 'changes': [VARIABLE]})}").require()
        self.run("pm deploy $project").require()
        self.run(f"POST {self.path}/crons {json.dumps(CRON)}").require()

    def discard(self) -> None:
        """Frees the processor and the ports. The application may be gone already."""
        for path in (self.path, f"{self.path}@staging"):
            self.cluster.request(f"POST {path}/delete-without-backup", headers={"PM-Confirms": "yes"})

    def view(self) -> Any:
        """The application in the API, or None if it does not exist."""
        outcome = self.cluster.request(f"GET {self.path}")
        return json.loads(outcome.text) if outcome.is_success else None

    def instances(self) -> list[int]:
        releases = self.cluster.get(self.path)["versions"]
        types = [kind for release in releases if release["is_current"] for kind in release["instance_types"]]
        return [instance["id"] for kind in types for instance in kind["instances"]]

    def is_as_new(self) -> bool:
        """True while it has one instance, of its newest release, and no further service that could keep its files."""
        view = self.view()
        if view is None or view["current"] != self["release"] or len(self.instances()) != 1:
            return False
        services = {service["name"] for service in view.get("services", [])}
        return services == (set(SERVICES) if self.variant.has_data else set())

    def __getitem__(self, placeholder: str) -> object:
        """The value of a placeholder in a step."""
        values: dict[str, Callable[[], object]] = {
            "application": lambda: self.name,
            "project": lambda: self.project,
            "id": lambda: self.cluster.get(self.path)["id"],
            "release": lambda: max(release["number"] for release in self.cluster.get(self.path)["versions"]),
            "instance": lambda: self.instances()[0],
            "job": lambda: max(job["id"] for job in self.cluster.get(JOBS)),
            "node": lambda: 1,
            "workspace": lambda: "default",
            "service": lambda: "db",
            "forge": lambda: self.forge,
            "forge_address": lambda: self.forge.removeprefix("http://"),
            "buckets": lambda: f"http://127.0.0.1:{self.cluster.bucket_port}",
        }
        return values[placeholder]() if placeholder in values else self.values[placeholder]

    def fill(self, text: str) -> str:
        return Template(text).substitute(self)  # type: ignore[arg-type]

    def run(self, step: Step) -> Outcome:
        """Runs a step. The number of whatever a request has created becomes `$made`."""
        if callable(step):
            return step(self)

        line = self.fill(step)
        if line.startswith("pm "):
            command, _, stdin = line.partition(" <<< ")
            return self.cluster.pm(shlex.split(command)[1:], stdin and f"{stdin}\n")

        method, path, *body = line.split(" ", 2)
        outcome = self.cluster.request(f"{method} {path}", body[0].encode() if body else None)
        numbers = [json_field(outcome.text, *keys) for keys in ([], ["id"], ["number"])]
        self.values["made"] = next((number for number in numbers if isinstance(number, int)), self.values.get("made"))
        return outcome

    def visit(self, line: str) -> Any:
        """The JSON of a page, or None if the application does not serve it."""
        status, text = exchange(self.cluster.router_port, line, None, {"Host": f"web.{self.name}.default.localhost"})
        return json_field(text) if status == 200 else None

    def write(self) -> None:
        """Adds a mark to each store, which no backup has yet."""
        mark = f"mark{next(NUMBERS)}"
        if not wait_until(lambda: self.visit(f"POST /{mark}") is not None, RECOVERY_SECONDS):
            raise JudgeError("the application could not write")
        self.marks.add(mark)

    def wait_for_jobs(self) -> None:
        def have_ended() -> bool:
            jobs = self.cluster.get(JOBS)
            return all(job["state"] in ("succeeded", "failed", "aborted") for job in jobs)

        if not wait_until(have_ended):
            raise JudgeError("a job did not end")

    def losses(self) -> list[str]:
        """The names of whatever is missing, wholly or in part, or for some of the visitors."""
        self.wait_for_jobs()
        if self.view() is None:
            return ["the application"]
        if not wait_until(lambda: self.visit("GET /") is not None, RECOVERY_SECONDS):
            return ["every page"]
        if not self.variant.has_data:
            return []

        files = {store for _ in range(FILE_READS) for store in self.incomplete_stores("/files")}
        return [*sorted(files), *self.incomplete_stores("/services"), *self.lost_settings()]

    def incomplete_stores(self, page: str) -> list[str]:
        stores = self.visit(f"GET {page}")
        if stores is None:
            return [f"the page {page}"]
        return [store for store, marks in stores.items() if not self.marks <= set(marks)]

    def lost_settings(self) -> list[str]:
        """The cron and the variable only count while their type exists."""
        release = next(release for release in self.view()["versions"] if release["is_current"])
        types = {kind["name"] for kind in release["instance_types"]}
        crons = self.cluster.get(f"{self.path}/crons")
        variables = self.cluster.get(f"{self.path}/settings")

        losses = []
        if not any(cron["name"] == "invoices" and cron["instance_type"] in types for cron in crons):
            losses.append("cron")
        if not any(variable["name"] == "QUEUE" and variable.get("instance_type") in types for variable in variables):
            losses.append("variable")
        return losses
