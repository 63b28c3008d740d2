"""A user with the role `viewer`, who reads everything that the API and the console offer about an application."""

import html
import re
from collections import Counter
from itertools import product
from typing import Any

from browser import Browser
from cluster import Cluster, JudgeError

PARAMETER = re.compile(r"\{(\w+)\}")
LINK = re.compile(r'(?:href|src|data-[\w-]+)="(/[^/"#][^"#\s]*|/)[#"]')
OWNED_PAGE = re.compile(r"/(apps|jobs)/(\d+)")
DIGEST = re.compile(r"\b[0-9a-f]{64}\b")
# Filters and pagination give a page endless addresses.
MAX_QUERIES_PER_PAGE = 4


def parameter_values(cluster: Cluster, applications: list[Any]) -> dict[str, set[str]]:
    """The values for the parameters in the API's paths, as the administrator sees them."""
    values: dict[str, list[Any]] = {name: [] for name in ("application", "service", "instance", "job", "run", "digest")}
    values |= {"workspace": ["default"], "node": [1], "number": [1, 2]}
    for application in applications:
        number = application["id"]
        types = [kind for version in application["versions"] for kind in version["instance_types"]]
        values["application"].append(number)
        values["service"] += [service["name"] for service in application.get("services", [])]
        values["instance"] += [instance["id"] for kind in types for instance in kind["instances"]]
        values["job"] += [job["id"] for job in cluster.get(f"/v1/jobs?application={number}&runs=true&data=true")]
        values["run"] += [run["id"] for run in cluster.get(f"/v1/applications/{number}/cron-runs")]
        values["digest"] += DIGEST.findall(cluster.request(f"GET /v1/applications/{number}/source").text)
    return {name: set(map(str, found)) for name, found in values.items()}


def api_paths(cluster: Cluster, values: dict[str, set[str]]) -> list[str]:
    templates = [path for path, methods in cluster.get("/v1/openapi.json")["paths"].items() if "get" in methods]
    templates += ["/v1/applications/{application}/logs?requests=true", "/v1/why?application={application}"]

    paths = []
    for template in templates:
        names = PARAMETER.findall(template)
        for combination in product(*(values.get(name, ()) for name in names)):
            paths.append(template.format(**dict(zip(names, combination, strict=True))))
    return paths


def read_console(browser: Browser, origin: str, values: dict[str, set[str]]) -> int:
    """Follows all links, except those to other applications and their jobs. Returns the number of pages."""
    owned = {"apps": values["application"], "jobs": values["job"]}
    required = [f"/apps/{number}" for number in values["application"]]
    pending = ["/", *required, *(f"/jobs/{number}" for number in values["job"])]
    seen = set(pending)
    queries: Counter[str] = Counter()

    while pending:
        links = []
        responses = browser.request_all([f"GET {origin}{path}" for path in pending])
        for path, response in zip(pending, responses, strict=True):
            if path in required and response.status != 200:
                raise JudgeError(f"the viewer gets status {response.status} for {path}")
            links += LINK.findall(response.text)

        pending = []
        for link in map(html.unescape, links):
            owner = OWNED_PAGE.match(link)
            page = link.partition("?")[0]
            if link in seen or (owner and owner[2] not in owned[owner[1]]) or queries[page] > MAX_QUERIES_PER_PAGE:
                continue
            queries[page] += 1
            seen.add(link)
            pending.append(link)
    return len(seen)


def read_everything(cluster: Cluster, browser: Browser, applications: list[Any]) -> int:
    """Returns the number of pages."""
    name = f"viewer-{applications[0]['name']}"
    output = cluster.pm(["user", "token", "create", name, "--role", "viewer", "--in", "default", "--in", "staging"])
    token = next(line for line in output.require().text.splitlines() if line.startswith("pm_"))
    origin = f"https://{cluster.get('/v1/routes')['api']}"
    values = parameter_values(cluster, applications)

    paths = api_paths(cluster, values)
    for path in paths:
        browser.request(f"GET {origin}{path}", headers={"Authorization": f"Bearer {token}"})

    form = {"Content-Type": "application/x-www-form-urlencoded", "Sec-Fetch-Site": "same-origin"}
    login = browser.request(f"POST {origin}/sign-in/token", f"token={token}".encode(), form)
    browser.headers["Cookie"] = login.headers.get("Set-Cookie", "").partition(";")[0]
    return len(paths) + read_console(browser, origin, values)
