"""Usage: visitor.py SERVER FUNCTION [ARGUMENT]...

The requests of the scenario. The file `acknowledged` has the names of all writes that `shop` has confirmed.
"""

import contextlib
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path

SERVER = sys.argv[1]
ACKNOWLEDGED = Path("acknowledged")
REQUEST_TIMEOUT = 60
# The disk would be full after one minute.
FILL_TIMEOUT = 180
# A restart that leaves less has not deleted the temporary files.
FREED_BYTES = 3_000_000_000
WRITE_INTERVAL = 0.2
CONNECTIONS = 32


def request(application, path, method="GET"):
    with contextlib.closing(HTTPConnection(SERVER, timeout=REQUEST_TIMEOUT)) as connection:
        connection.request(method, path, headers={"Host": f"{application}.example.test"})
        response = connection.getresponse()
        body = response.read().decode()
    if response.status != 200:
        raise HTTPException(f"{path}: {response.status} {body[:200]}")
    return body


def get(application, path):
    print(request(application, path))


def write(count=10):
    with ACKNOWLEDGED.open("a") as file:
        for _ in range(count):
            print(request("shop", "/write", "POST"), file=file)


def compare():
    expected = set(ACKNOWLEDGED.read_text().split())
    found = expected.intersection(request("shop", "/writes").split())
    print(f"{len(found)} of {len(expected)} acknowledged writes have their row and their file")
    assert expected and found == expected


def has_restarted(process):
    try:
        return request("greedy", "/process") != process
    except (OSError, HTTPException):
        return False


def write_while_filling():
    """Writes until the node has restarted the filler and freed its space. Not one write may fail."""
    process, free = request("greedy", "/process"), [int(request("shop", "/free"))]
    request("greedy", "/fill", "POST")
    began, attempts, failures, is_over = time.monotonic(), 0, [], False
    while not is_over and time.monotonic() < began + FILL_TIMEOUT:
        attempts += 1
        try:
            free.append(int(request("shop", "/free")))
            write(1)
        except (OSError, HTTPException) as error:
            failures.append(error)
        is_over = free[-1] > min(free) + FREED_BYTES and has_restarted(process)
        time.sleep(WRITE_INTERVAL)
    print(f"{len(failures)} of {attempts} writes failed in {time.monotonic() - began:.0f} s")
    print(f"free: {free[0] // 10**6} MB before, {min(free) // 10**6} MB at least, {free[-1] // 10**6} MB afterwards")
    assert not failures, failures[:3]
    assert is_over, "the node did not restart the filler and free its space"


def request_error_pages(is_done):
    """The router answers for an unknown host itself, so only the agent has work."""
    connection = HTTPConnection(SERVER, timeout=REQUEST_TIMEOUT)
    while not is_done.is_set():
        connection.request("GET", "/", headers={"Host": "unknown.example.test"})
        connection.getresponse().read()


def begin_endless_loop():
    """After a boot, the stored routing table leads to an instance that may still leave it for its start check."""
    deadline = time.monotonic() + REQUEST_TIMEOUT
    while True:
        try:
            return request("greedy", "/spin", "POST")
        except HTTPException:
            if time.monotonic() > deadline:
                raise
            time.sleep(WRITE_INTERVAL)


def saturate(*command):
    """Runs shares.sh while both the router and an endless loop want the whole processor."""
    # Under that load, a login would take minutes.
    sampler = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert sampler.stdout.readline() == "ready\n"
    begin_endless_loop()
    is_done = threading.Event()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        clients = [pool.submit(request_error_pages, is_done) for _ in range(CONNECTIONS)]
        try:
            print(sampler.communicate("start\n")[0])
        finally:
            is_done.set()
    request("greedy", "/rest", "POST")
    assert sampler.returncode == 0
    for client in clients:
        client.result()


globals()[sys.argv[2]](*sys.argv[3:])
