"""One application with many domains, each of which gets a certificate from the cluster's own authority."""

import socket
import ssl
import statistics
import time
from functools import partial

from applications import deploy
from cluster import Cluster, JudgeError
from costs import milliseconds

SAMPLE = 21
TIMEOUT_SECONDS = 30


def has_certificate(cluster: Cluster, domain: str) -> bool:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection(("127.0.0.1", cluster.https_port)) as plain:
            with context.wrap_socket(plain, server_hostname=domain) as encrypted:
                return domain.encode() in (encrypted.getpeercert(binary_form=True) or b"")
    except ssl.SSLError:
        return False


def wait_for_certificate(cluster: Cluster, domain: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not has_certificate(cluster, domain):
        if time.monotonic() > deadline:
            raise JudgeError(f"{domain} got no certificate")
        time.sleep(0.005)


def measure(cluster: Cluster, count: int) -> None:
    deploy(cluster, 1)
    names = [f"c{number}.localhost" for number in range(count)]

    def add(name: str) -> None:
        cluster.pm(["domain", "add", "a1", name, "--no-primary"]).require()

    def report(label: str, sample: list[str]) -> None:
        times = []
        for name in sample:
            added = milliseconds(partial(add, name), rounds=1)
            times.append((added, added + milliseconds(partial(wait_for_certificate, cluster, name), rounds=1)))
        added, served = (statistics.median(column) for column in zip(*times, strict=True))
        print(f"{label}: added after {added:.0f} ms, served with its certificate after {served:.0f} ms", flush=True)

    report("the first", names[:SAMPLE])
    for name in names[SAMPLE:-SAMPLE]:
        add(name)
    for name in names[SAMPLE:-SAMPLE]:
        wait_for_certificate(cluster, name)
    report("the last", names[-SAMPLE:])
