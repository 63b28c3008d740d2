"""Small PHP sites, each with a page that queries its own database."""

import statistics
import subprocess
import time
from functools import partial

from cluster import Cluster, JudgeError
from costs import idle_percent, megabytes, milliseconds, visit

PAGE = """<?php
$url = parse_url(getenv('DATABASE_URL'));
$driver = str_starts_with($url['scheme'], 'postgres') ? 'pgsql' : 'mysql';
$name = substr($url['path'], 1);
$database = new PDO("$driver:host=$url[host];port=$url[port];dbname=$name", $url['user'], $url['pass']);
$database->exec('CREATE TABLE IF NOT EXISTS items AS SELECT 42 AS number');
echo $database->query('SELECT number FROM items')->fetchColumn();
"""
# PHP's workers have ended by then, and PostgreSQL's log is archived.
REST_SECONDS = 60
LIST_PAUSE_SECONDS = 45
SLEEP_ATTEMPTS = 20


def query(cluster: Cluster, site: str) -> None:
    if (response := visit(cluster, site)) != (200, "42"):
        raise JudgeError(f"{site} responded with {response}")


def disk_megabytes(cluster: Cluster) -> int:
    usage = subprocess.run(["du", "-smx", cluster.directory / "data"], capture_output=True, text=True, check=False)
    return int(usage.stdout.split()[0])


def wait_until_asleep(cluster: Cluster, count: int) -> None:
    """The list connects to the servers that are awake, so they need a long pause between two lists."""
    for _ in range(SLEEP_ATTEMPTS):
        time.sleep(LIST_PAUSE_SECONDS)
        if cluster.pm(["service", "list"]).text.count("asleep") == count:
            return
    raise JudgeError("a database did not fall asleep")


def measure(engine: str, cluster: Cluster, count: int) -> None:
    empty_memory, empty_disk = megabytes(cluster), disk_megabytes(cluster)
    sites = [f"a{number}" for number in range(count)]

    def report(state: str) -> None:
        idle = idle_percent(cluster)
        memory, disk = (megabytes(cluster) - empty_memory) / count, (disk_megabytes(cluster) - empty_disk) / count
        print(f"{state}: {memory:.1f} MB of memory and {disk:.0f} MB of disk each; {idle:.1f} % of a core in all", flush=True)

    for site in sites:
        (cluster.directory / site).mkdir()
        (cluster.directory / site / "index.php").write_text(PAGE)
        cluster.pm(["service", "create", site, "db", "--plugin", engine]).require()
        cluster.pm(["deploy", site]).require()
        query(cluster, site)
    print(f"a page: {milliseconds(partial(query, cluster, sites[0]), rounds=101):.1f} ms")
    time.sleep(REST_SECONDS)
    report("idle")

    for site in sites:
        cluster.pm(["set", site, "sleep=10s"]).require()
    wait_until_asleep(cluster, count)
    report("asleep")
    first = statistics.median(milliseconds(partial(query, cluster, site), rounds=1) for site in sites)
    later = milliseconds(partial(query, cluster, sites[-1]), rounds=101)
    print(f"the first page after that: {first:.0f} ms; later pages: {later:.1f} ms")
