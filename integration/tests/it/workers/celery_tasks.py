"""Celery's task. As a program, it adds a task to the queue for each line of its input."""

import os
import subprocess
import sys
from pathlib import Path

from celery import Celery, signals

LEDGER = Path(os.environ["LEDGER"])

app = Celery("celery_tasks", broker=os.environ["REDIS_URL"])
# With these settings, a busy worker reserves no further task.
app.conf.task_acks_late = True
app.conf.worker_prefetch_multiplier = 1


@signals.worker_ready.connect
def fetch_sooner(sender, **_):
    """With these settings, the event loop sleeps for up to a second after each task, unless a timer wakes it."""
    sender.timer.call_repeatedly(0.02, lambda: None)


def record(event, number):
    with open(LEDGER / "tasks", "a") as file:
        file.write(f"{event} {number} {os.environ['PM_INSTANCE']}\n")


@app.task(name="work")
def work(number):
    record("started", number)
    lock = LEDGER / f"{number}.lock"
    if lock.exists():
        subprocess.run(["flock", "--shared", lock, "true"], check=True)
    record("finished", number)


if __name__ == "__main__":
    for line in sys.stdin:
        work.delay(line.strip())
