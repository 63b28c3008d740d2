"""The bucket of the cluster, and the file system with reflinks."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import exchange, wait_until
from measuring import BenchmarkError, run

BUCKET = "backups"
ACCESS_KEY = "bench"
SECRET_KEY = "the-key-of-a-benchmark"


def wait_for_uploads(filer_port: int) -> None:
    """A new SeaweedFS holds its second upload for about 15 seconds, which is too long for `pm cluster bucket`."""
    for name in ["first", "second"]:
        status, text = exchange(filer_port, f"PUT /buckets/{BUCKET}/{name}", name.encode(), {})
        if status != 201:
            raise BenchmarkError(f"could not write to the bucket: {status} {text}")


@contextmanager
def serve_bucket(directory: Path, port: int) -> Iterator[int]:
    """Runs SeaweedFS on four ports from `port`, and yields its process ID.

    The tests' S3 server is so slow that it would be most of a recovery.
    """
    directory.mkdir()
    filer_port = port + 1
    options = [f"-dir={directory}", "-ip=127.0.0.1", "-master.telemetry=false", "-volume.max=100"]
    options += ["-s3", f"-s3.port={port}", "-s3.port.iceberg=0", f"-s3.localSocket={directory}/s3.sock"]
    options += [f"-filer.port={filer_port}", f"-filer.localSocket={directory}/filer.sock"]
    options += [f"-master.port={port + 2}", f"-volume.port={port + 3}"]
    keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}

    output = directory / "output.log"
    with output.open("w") as file:
        command = [str(shutil.which("weed")), "server", *options]
        server = subprocess.Popen(command, cwd=directory, env=keys, stdout=file, stderr=file)
    try:
        wait_until(lambda: server.poll() is not None or exchange(port, "GET /healthz", None, {})[0] == 200)
        status, _ = exchange(filer_port, f"POST /buckets/{BUCKET}/", None, {})
        if status != 201:
            raise BenchmarkError(f"could not create a bucket:\n{output.read_text()[-2000:]}")
        wait_for_uploads(filer_port)
        yield server.pid
    finally:
        server.kill()
        server.wait()
        shutil.rmtree(directory)


@contextmanager
def mount_xfs(image: Path, size: str, directory: Path) -> Iterator[None]:
    """Mounts a new, preallocated image on a directory, and moves the directory's files into it."""
    run("fallocate", "--length", size, image)
    run("mkfs.xfs", "-q", "-K", "-m", "reflink=1", image)
    former = image.with_name("former")
    directory.mkdir(exist_ok=True)
    directory.rename(former)
    directory.mkdir()

    device = run("losetup", "--find", "--show", "--direct-io=on", image).strip()
    try:
        run("mount", device, directory)
    finally:
        # The kernel keeps the device for as long as it is mounted.
        run("losetup", "--detach", device)

    try:
        run("cp", "-a", f"{former}/.", directory)
        shutil.rmtree(former)
        yield
    finally:
        run("umount", directory)
        image.unlink()
