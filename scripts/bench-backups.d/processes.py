"""Reads the processor time and the memory of trees of processes."""

import os
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


@dataclass(frozen=True)
class Usage:
    # Includes the children that have ended.
    processor_seconds: float
    # Leaves out mapped files and shared memory, which would count once for each process.
    private_bytes: int


def read_process_file(process: int, name: str) -> str | None:
    """None if the process has ended."""
    try:
        return Path(f"/proc/{process}/{name}").read_text(errors="replace")
    except (FileNotFoundError, ProcessLookupError):
        return None


def private_bytes(process: int) -> int:
    pages = read_process_file(process, "statm")
    if pages is None:
        return 0
    resident, shared = map(int, pages.split()[1:3])
    return (resident - shared) * PAGE_BYTES


@dataclass(frozen=True)
class Scope:
    """Some processes with all their descendants. The benchmark's own process only counts for its children."""

    roots: frozenset[int]
    excluded: frozenset[int] = frozenset()

    def including(self, process: int) -> "Scope":
        return Scope(self.roots | {process}, self.excluded - {process})

    def usage(self) -> Usage:
        children: dict[int, list[int]] = defaultdict(list)
        ticks: dict[int, int] = {}
        for process in map(int, filter(str.isdecimal, os.listdir("/proc"))):
            if status := read_process_file(process, "stat"):
                fields = status.rpartition(")")[2].split()
                user, system, ended_user, ended_system = map(int, fields[11:15])
                children[int(fields[1])].append(process)
                ticks[process] = ended_user + ended_system + (0 if process == os.getpid() else user + system)

        members: set[int] = set()
        pending = list(self.roots.intersection(ticks))
        while pending:
            process = pending.pop()
            members.add(process)
            pending += [child for child in children[process] if child not in self.excluded]

        seconds = sum(ticks[process] for process in members) / TICKS_PER_SECOND
        return Usage(seconds, sum(map(private_bytes, members - {os.getpid()})))
