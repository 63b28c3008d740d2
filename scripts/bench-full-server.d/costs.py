"""The time of an action, and the processor time and memory of all processes of a cluster."""

import statistics
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster, exchange

IDLE_SECONDS = 30


@dataclass(frozen=True)
class ProcessCost:
    processor_seconds: float
    megabytes: float


def milliseconds(action: Callable[[], object], rounds: int = 7) -> float:
    """The median time of an action."""
    times = []
    for _ in range(rounds):
        started = time.monotonic()
        action()
        times.append(time.monotonic() - started)
    return statistics.median(times) * 1000


def visit(cluster: Cluster, application: str, path: str = "/") -> tuple[int, str]:
    host = f"web.{application}.default.localhost:{cluster.router_port}"
    return exchange(cluster.router_port, f"GET {path}", None, {"Host": host})


def process_costs(cluster: Cluster) -> dict[Path, ProcessCost]:
    """The cost of the agent and of each process below it. Shared pages count once."""
    children: dict[str, list[Path]] = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            children.setdefault((process / "stat").read_text().rsplit(") ", 1)[1].split()[1], []).append(process)

    costs = {}
    waiting = [Path(f"/proc/{cluster.process.pid}")]
    while waiting:
        process = waiting.pop()
        waiting += children.get(process.name, [])
        # A process may end meanwhile.
        with suppress(OSError, IndexError):
            nanoseconds = sum(int(path.read_text().split()[0]) for path in process.glob("task/*/schedstat"))
            kilobytes = int((process / "smaps_rollup").read_text().split("Pss:")[1].split()[0])
            costs[process] = ProcessCost(nanoseconds / 1e9, kilobytes / 1024)
    return costs


def megabytes(cluster: Cluster) -> float:
    return sum(cost.megabytes for cost in process_costs(cluster).values())


def idle_percent(cluster: Cluster) -> float:
    """The share of one core that the cluster uses without requests."""
    before, started = process_costs(cluster), time.monotonic()
    time.sleep(IDLE_SECONDS)
    after = process_costs(cluster)
    used = sum(after[process].processor_seconds - before[process].processor_seconds for process in after.keys() & before)
    return used / (time.monotonic() - started) * 100
