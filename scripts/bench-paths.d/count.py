"""Runs a client, counts the servers' work with `perf stat`, and writes it per request, as cells of a Markdown table."""
import argparse
import os
import re
import resource
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict, namedtuple
from contextlib import contextmanager
from pathlib import Path

CALLS, SWITCHES, INSTRUCTIONS = EVENTS = ("raw_syscalls:sys_enter", "context-switches", "instructions")
# The group of the probes that count calls of these functions.
ALLOCATIONS = f"allocations{os.getpid()}"
MIMALLOC = ("mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned")
LIBC = ("malloc", "calloc", "realloc", "posix_memalign")
# A process with fewer context switches per request only runs its timers, and is not on the path.
MIN_SWITCHES = 0.25

Process = namedtuple("Process", "name parent threads is_client")


def read_processes():
    processes = {}
    for directory in Path("/proc").glob("[0-9]*"):
        try:
            name, _, fields = (directory / "stat").read_text().partition("(")[2].rpartition(")")
            threads = [thread.name for thread in (directory / "task").iterdir()]
            is_client = b"/pgbench " in (directory / "cmdline").read_bytes()
        except (FileNotFoundError, ProcessLookupError):
            continue
        state, parent = fields.split()[:2]
        if state != "Z":
            processes[directory.name] = Process(name, parent, threads, is_client)
    return processes


def with_descendants(pids, processes):
    found = pids & processes.keys()
    while children := {pid for pid, process in processes.items() if process.parent in found} - found:
        found |= children
    return found


def find_servers(options):
    processes = read_processes()
    for pid in options.agents:
        processes[pid] = processes[pid]._replace(name="pm-agent")
    # Instances have their own network namespaces, but descend from shims in those of the machines.
    everything = with_descendants(set(options.pids), processes)
    cluster = with_descendants({pid for pid in everything if processes[pid].name.startswith("pm-")}, processes)
    chosen = cluster if options.side == "cluster" else everything - cluster
    ignored = {pid for pid in chosen if processes[pid].is_client or processes[pid].name in options.ignored}
    return {pid: processes[pid] for pid in chosen - ignored}


@contextmanager
def allocation_probes(servers):
    """Probes the allocators of the C library and of each copy of `pm`."""
    libc = re.search(r"/\S+/libc\.so\S*", Path("/proc/self/maps").read_text())[0]
    programs = [Path(f"/proc/{pid}/exe") for pid, process in servers.items() if process.name.startswith("pm-")]
    copies = {program.stat().st_ino: program.resolve() for program in programs if program.resolve().exists()}
    try:
        for index, (file, functions) in enumerate([(libc, LIBC), *((copy, MIMALLOC) for copy in copies.values())]):
            probes = [f"--add={ALLOCATIONS}:{function}{index}={function}" for function in functions]
            subprocess.run(["perf", "probe", "--no-demangle", "--exec", file, *probes], check=True)
        yield
    finally:
        subprocess.run(["perf", "probe", "--del", f"{ALLOCATIONS}:*"], check=True)


def count(servers, options):
    """The events per request of each process, including those of the threads and children that it starts meanwhile."""
    owners = {thread: pid for pid, process in servers.items() for thread in process.threads}
    counts = defaultdict(Counter)
    # perf opens a file for each thread and event.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with allocation_probes(servers), tempfile.NamedTemporaryFile("r") as report:
        perf = ["perf", "stat", "--per-thread", "--field-separator", ";", "--output", report.name]
        perf += ["--event", ",".join([*EVENTS, f"{ALLOCATIONS}:*"]), "--pid", ",".join(servers)]
        subprocess.run([*perf, "--", *options.client], check=True)
        for line in report:
            if ";" not in line:
                continue
            thread, value, _, event = line.split(";")[:4]
            pid = owners.get(thread.rpartition("-")[2])
            # The value is a remark if the thread never ran, or if the machine lacks the counter.
            if pid and value.isdigit():
                kind = next(kind for kind in (ALLOCATIONS, *EVENTS) if kind in event)
                counts[pid][kind] += int(value) / options.requests
    return {pid: events for pid, events in counts.items() if events[SWITCHES] >= MIN_SWITCHES}


def describe(counts, servers):
    total = sum(counts.values(), Counter())
    # Two workers that take turns count as one process.
    woken = sum(min(1, events[SWITCHES]) for events in counts.values())
    instructions = f"{total[INSTRUCTIONS]:.0f}" if total[INSTRUCTIONS] else "no counter"
    parts = sorted(f"{servers[pid].name} {events[CALLS]:.1f}/{events[SWITCHES]:.1f}" for pid, events in counts.items())
    figures = [f"{figure:.1f}" for figure in (woken, total[CALLS], total[SWITCHES], total[ALLOCATIONS])]
    return " | ".join([*figures, instructions, ", ".join(parts)])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--output", type=Path, required=True)
    parser.add_argument("--side", choices=["cluster", "baseline"], required=True)
    parser.add_argument("--requests", type=int, required=True)
    parser.add_argument("--pids", type=str.split, required=True, help="the processes of both machines")
    parser.add_argument("--agents", type=str.split, required=True)
    parser.add_argument("--ignored", type=str.split, default=[], help="the names of programs to leave out")
    parser.add_argument("client", nargs="+")
    options = parser.parse_args()
    servers = find_servers(options)
    counts = count(servers, options)
    if not counts:
        sys.exit("perf counted no server's work")
    options.output.write_text(describe(counts, servers))


if __name__ == "__main__":
    main()
