"""Many small applications: half are static sites, and half are programs with an own network."""

import itertools
import re
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection

from cluster import Cluster, JudgeError, exchange
from costs import idle_percent, megabytes, milliseconds

RUNTIMES = [
    "shell, version: 1, parameters: {launch_command: busybox httpd -f -p 8080}}\n    port: 8080",
    "static, version: 1, parameters: {document_root: .}}",
]
# The time after which new instances are no longer searched for databases.
REST_SECONDS = 35
OWN_VERBS = (
    "status, logs, top, env list, env export, release list, release show, cron list, cron history, app export, "
    "app log-drain list, service list, domain list, route access show, route maintenance show, job list, user audit"
)
CLUSTER_VERBS = (
    "status, top, service list, route list, job list, user audit, user list, notify list, domain cert list, "
    "workspace list, workspace usage, cluster status, node list, node show 1"
)
VERBS = [f"{verb} a1" for verb in OWN_VERBS.split(", ")] + CLUSTER_VERBS.split(", ")
# Pages of one kind differ only in these numbers.
NUMBER = re.compile(r"\d+")

edits = itertools.count()


def deploy(cluster: Cluster, number: int) -> None:
    project = cluster.directory / f"a{number}"
    project.mkdir(exist_ok=True)
    (project / "index.html").write_text(f"edit {next(edits)}")
    instance = f"  - name: web\n    runtime: {{plugin: paasmaker.runtime.{RUNTIMES[number % 2]}\n"
    (project / "manifest.yml").write_text(f"manifest: {{format: 1}}\napplication: {{name: a{number}}}\ninstances:\n{instance}")
    cluster.pm(["deploy", project.name]).require()


def sign_in(cluster: Cluster) -> dict[str, str]:
    """The headers of a browser that is signed in to the console."""
    connection = HTTPConnection("127.0.0.1", cluster.api_port)
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Sec-Fetch-Site": "same-origin"}
    connection.request("POST", "/sign-in/token", f"token={cluster.token}&next=/", headers)
    cookie = connection.getresponse().getheader("Set-Cookie", "").split(";")[0]
    return {"Cookie": cookie, "Authorization": f"Bearer {cluster.token}"}


def load(cluster: Cluster, headers: dict[str, str], path: str) -> str:
    status, text = exchange(cluster.api_port, f"GET {path}", None, headers)
    if not 200 <= status < 400:
        raise JudgeError(f"{path} has the status {status}")
    return text


def find_pages(cluster: Cluster, headers: dict[str, str]) -> list[str]:
    """One page of each kind that the console links to, without the manual, downloads and streams."""
    pages = {"/": "/"}
    waiting = ["/"]
    while waiting:
        for path in re.findall(r'<a [^>]*href="(/[^"#?.]*)"', load(cluster, headers, waiting.pop(0))):
            kind = NUMBER.sub("N", path)
            if kind not in pages and not re.search("manual|download|output", path):
                pages[kind] = path
                waiting.append(path)
    return sorted(pages.values())


def measure_size(cluster: Cluster, pages: list[str]) -> dict[str, float]:
    time.sleep(REST_SECONDS)
    figures = {"idle, % of a core": idle_percent(cluster), "memory, MB": megabytes(cluster)}
    figures["deploy"] = milliseconds(partial(deploy, cluster, 1), rounds=15)
    for verb in VERBS:
        figures[f"pm {verb}"] = milliseconds(partial(cluster.pm, verb.split()))
    headers = sign_in(cluster)
    for path in [*pages, "/metrics"]:
        figures[path] = milliseconds(partial(load, cluster, headers, path))
    return figures


def measure(cluster: Cluster, count: int) -> None:
    deploy(cluster, 1)
    pages = find_pages(cluster, sign_in(cluster))

    sizes = [1, count // 10, count]
    columns = []
    for present, size in zip([1, *sizes], sizes, strict=False):
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(partial(deploy, cluster), range(present + 1, size + 1)))
        columns.append(measure_size(cluster, pages))

    print(f"| times in ms | {' | '.join(map(str, sizes))} | all against one |\n| --- {'| ---: ' * 4}|")
    for name in columns[0]:
        values = [column[name] for column in columns]
        print(f"| {name} | {' | '.join(f'{value:.1f}' for value in values)} | {values[-1] / values[0]:.1f} |")
