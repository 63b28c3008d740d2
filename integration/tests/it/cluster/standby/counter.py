"""The counting application: increments and reads one counter over a lasting connection, and logs each response.

It has no timeouts, like most applications, so it only notices a failover if its connection is closed.
"""

import os
import subprocess
import time

PAUSE_SECONDS = 0.04
WRITE = (
    "WITH next AS (UPDATE counter SET value = value + 1 RETURNING value) "
    "INSERT INTO writes SELECT value, '{}' FROM next RETURNING value;"
)
READ = "SELECT value FROM counter;"


def now() -> int:
    """Milliseconds since the boot, which all machines of a test share."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


def ask(psql: subprocess.Popen, statement: str) -> str:
    """Returns the result. A warning comes before it, so the result of such a commit is unknown."""
    psql.stdin.write(statement + "\n")
    psql.stdin.flush()
    response = psql.stdout.readline().strip()
    if not response.isdigit():
        raise OSError(response)
    return response


def count(psql: subprocess.Popen, log) -> None:
    while True:
        for kind, statement in [("write", WRITE.format(os.urandom(8).hex())), ("read", READ)]:
            began = now()
            value = ask(psql, statement)
            log.write(f"{kind} {began} {now()} {value}\n")
        time.sleep(PAUSE_SECONDS)


def main() -> None:
    command = ["psql", "--no-psqlrc", "-qAt", "--set=ON_ERROR_STOP=1", os.environ["DATABASE_URL"]]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with open(f"{os.environ['HISTORY']}/{os.urandom(8).hex()}.history", "w", buffering=1) as log:
        while True:
            psql = subprocess.Popen(command, text=True, **pipes)
            try:
                count(psql, log)
            except OSError as error:
                print(error, flush=True)
            psql.kill()
            psql.wait()
            time.sleep(0.1)


main()
