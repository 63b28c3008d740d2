"""WordPress sites that may sleep, with the recipe's cron and their nightly backups."""

import json
import os
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from cluster import Cluster, JudgeError
from costs import megabytes, visit

SLEEP = "1m"
VISITORS = 10
# Each visitor stays on one site for this time, and loads a page at this interval.
STAY_SECONDS = 240
PAGE_SECONDS = 5
PAGES = ["/", "/hello-world/", "/sample-page/", "/?s=hello"]
MEMORY_INTERVAL_SECONDS = 10


@dataclass(frozen=True)
class Request:
    is_first: bool
    seconds: float
    failure: str | None


def install(cluster: Cluster, site: str) -> None:
    cluster.pm(["install", "wordpress", "--name", site, "--set", "ADMIN_EMAIL=admin@example.com"]).require()
    cluster.pm(["set", site, f"sleep={SLEEP}"]).require()


def browse(cluster: Cluster, sites: list[str], end: float, number: int) -> Iterator[Request]:
    """Visits every tenth site in turn. The visitors change their sites at different times."""
    pages = random.Random(number)
    own_sites = sites[number::VISITORS]
    began = time.monotonic() - STAY_SECONDS * number / VISITORS
    previous = None
    while (started := time.monotonic()) < end:
        site = own_sites[int((started - began) / STAY_SECONDS) % len(own_sites)]
        status, text = visit(cluster, site, pages.choice(PAGES))
        failure = None if status == 200 and "My site" in text else f"{time.strftime('%T')} {site}: {status} {text[:200]}"
        yield Request(previous not in (None, site), time.monotonic() - started, failure)
        previous = site
        time.sleep(PAGE_SECONDS)


def describe(requests: list[Request]) -> str:
    times = sorted(request.seconds for request in requests) or [0]
    return f"{len(requests)}, median {statistics.median(times):.2f} s, longest {times[-1]:.2f} s"


def measure(cluster: Cluster, count: int) -> None:
    sites = [f"site{number}" for number in range(count)]
    for site in sites:
        install(cluster, site)
    print(f"{time.strftime('%T')} installed {count} sites", flush=True)

    end = time.monotonic() + 60 * float(os.environ.get("MINUTES", "60"))
    memory = []
    with ThreadPoolExecutor(VISITORS) as pool:
        visits = [pool.submit(list, browse(cluster, sites, end, number)) for number in range(VISITORS)]
        while time.monotonic() < end:
            memory.append(megabytes(cluster))
            time.sleep(MEMORY_INTERVAL_SECONDS)
    requests = [request for visitor in visits for request in visitor.result()]

    failures = [request.failure for request in requests if request.failure]
    print(f"requests: {describe(requests)}; {len(failures)} failed", *failures[:20], sep="\n")
    print(f"first requests to a sleeping site: {describe([request for request in requests if request.is_first])}")
    print(f"memory: median {statistics.median(memory):.0f} MB, at most {max(memory):.0f} MB", flush=True)

    applications = json.loads(cluster.pm(["service", "list", "--format", "json"]).require().text)
    backups = [len(service.get("backups", [])) for application in applications for service in application["services"]]
    print(f"backups: {sum(backups)}; {backups.count(0)} of {len(backups)} services have none")
    if failures:
        raise JudgeError("requests failed")
