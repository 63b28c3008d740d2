"""Runs operations on one kind of application, and decides each cell."""

import re
import shlex
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from application import JOBS, NUMBERS, Application, Variant
from cluster import JudgeError, Outcome, start_cluster
from operation import Operation
from outside import start_buckets, start_forge

# The codes with which a change stops for consent, an approval, or a decision about files.
STOP_CODES = {"not_confirmed", "files_not_kept", "consent_required", "approval_required"}
# The verbs that can bring data back. The judge runs only one printed command, and prefers them in this order.
REMEDIES = ["app undelete", "protect", "service restore", "service create", "keep", "rollback", "start"]
# The next steps of a job that bring data back.
WAYS_BACK = ("pm app undelete ", "pm service restore ")
# `pm keep` is printed for any application with files that are not kept, but only brings these stores back.
FILE_STORES = {"SQLite", "key", "uploads"}


@dataclass(frozen=True)
class Cell:
    text: str
    is_fault: bool = False


def find_remedy(output: str, losses: list[str]) -> list[str] | None:
    """The arguments of a command in this output that may bring the losses back."""
    commands = [quoted or alone for quoted, alone in re.findall(r"`pm ([^`]+)`|^\s*(?:next: )?pm (.+)$", output, re.M)]
    verbs = [verb for verb in REMEDIES if verb != "keep" or FILE_STORES.intersection(losses)]
    remedies = (text for verb in verbs for text in commands if text.startswith(f"{verb} "))
    return next(map(shlex.split, remedies), None)


def remedies_of_jobs(application: Application, last_job: object) -> list[list[str]]:
    """The ways back in the `next_steps` of the jobs after `last_job`. Each replaced service has its own."""
    jobs = [job["id"] for job in application.cluster.get(JOBS) if job["id"] > last_job]
    steps = [step for job in jobs for step in application.cluster.get(f"/v1/jobs/{job}").get("next_steps", [])]
    commands = dict.fromkeys(step["command"] for step in steps)
    remedies = [shlex.split(text)[1:] for text in commands if text.startswith(WAYS_BACK)]
    return [remedy for remedy in remedies if application.name in remedy and "--workspace" not in remedy]


def recover(application: Application, losses: list[str], output: str, last_job: object) -> Cell:
    """Runs the commands that the operation's jobs name, or else one that it or the status has printed."""
    remedies = remedies_of_jobs(application, last_job)
    printed = (
        find_remedy(output, losses)
        or find_remedy(application.run("pm job show $job").text, losses)
        or find_remedy(application.run("pm status $application").text, losses)
    )
    # A return to a point is undone as a whole, although its parts are restores.
    if printed and (not remedies or printed[0] == "protect"):
        remedies = [printed]
    if not remedies:
        return Cell(f"LOST ({', '.join(losses)}); no command printed", is_fault=True)

    # A person runs these commands, and confirms them.
    for remedy in remedies:
        application.cluster.pm(remedy if "--yes" in remedy else [*remedy, "--yes"])
    text = ", ".join(f"`pm {' '.join(word for word in remedy if word != application.name)}`" for remedy in remedies)
    remaining = application.losses()
    if remaining:
        return Cell(f"LOST ({', '.join(remaining)}), even after {text}", is_fault=True)
    return Cell(f"brought back by {text}")


def describe_failure(application: Application, operation: Operation, failure: Outcome) -> Cell:
    """The cell of an operation that has failed, and has lost nothing."""
    code = failure.code()
    if not application.variant.has_data:
        return Cell(f"STOPPED ({code})", is_fault=True)
    if code in STOP_CODES:
        return Cell(f"stopped ({code})")
    if operation.refusal:
        return Cell(f"refused ({code}): {operation.refusal}")
    return Cell(f"REFUSED ({code})", is_fault=True)


def run_trial(application: Application, operation: Operation) -> Cell:
    application.values = {"n": next(NUMBERS)}
    for step in operation.prepare:
        application.run(step).require()
        application.wait_for_jobs()
    application.write()
    last_job = application["job"]

    outcomes: list[Outcome] = []
    for step in operation.steps:
        outcomes.append(application.run(step))
        if not outcomes[-1].is_success:
            break
    last = outcomes[-1]
    if last.is_success:
        cell = Cell("kept" if application.variant.has_data else "done")
    else:
        cell = describe_failure(application, operation, last)
    outcomes += [application.run(step) for step in operation.finish]

    losses = application.losses()
    if losses:
        application.has_lost_data = True
        cell = recover(application, losses, "\n".join(outcome.text for outcome in outcomes), last_job)

    for step in operation.clean_up:
        application.run(step).require()
    return cell


def run_trials(program: Path, directory: Path, variant: Variant, operations: list[Operation]) -> list[Cell]:
    """Shares an application between operations for as long as its files are intact and not kept."""
    cells = []
    with ExitStack() as stack:
        cluster = stack.enter_context(start_cluster(program, directory))
        forge = stack.enter_context(start_forge(directory))
        if variant.has_data:
            stack.enter_context(start_buckets(cluster))
        cluster.pm(["workspace", "create", "staging"]).require()

        application = None
        for operation in operations:
            if not variant.has_data and not operation.is_ordinary:
                cells.append(Cell(""))
                continue

            started = time.monotonic()
            cluster.record(f"\n== {operation.name}")
            if application and variant.has_data and operation.needs_new_application:
                application.discard()
                application = None
            try:
                if application is None:
                    application = Application(cluster, variant, forge)
                    application.deploy()
                cell = run_trial(application, operation)
                is_reusable = not application.has_lost_data and application.is_as_new()
            except JudgeError as error:
                cell = Cell(f"NOT JUDGED ({error})", is_fault=True)
                is_reusable = False

            if application and (operation.spoils_application or not is_reusable):
                application.discard()
                application = None
            cells.append(cell)
            cluster.record(f"== {cell.text}")
            seconds = time.monotonic() - started
            print(f"{variant.name}: {operation.name}: {cell.text} ({seconds:.0f} s)", file=sys.stderr, flush=True)
    return cells
