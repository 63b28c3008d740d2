"""Serves conda-forge's Gitea as a download: `stand_in.py DIRECTORY ADDRESS`. Prints its address and checksum."""

import functools
import hashlib
import http.server
import pathlib
import subprocess
import sys

INSTALL = """
import asyncio, os, rattler, sys
async def main():
    found = await rattler.solve(["conda-forge"], ["gitea ==1.25.5"], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install([package for package in found if package.name.normalized == "gitea"], sys.argv[1], show_progress=False)
asyncio.run(main())
os._exit(0)  # rattler's threads can abort an orderly exit
"""

directory, address = pathlib.Path(sys.argv[1]), sys.argv[2]
installer = directory.with_suffix(".installer")
for command in (
    [sys.executable, "-m", "venv", str(installer)],
    [str(installer / "bin/pip"), "install", "--quiet", "py-rattler==0.30.0"],
    [str(installer / "bin/python"), "-c", INSTALL, str(directory)],
):
    subprocess.run(command, check=True, stdout=sys.stderr)
handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(directory))
with http.server.ThreadingHTTPServer((address, 0), handler) as server:
    checksum = hashlib.sha256((directory / "bin/gitea").read_bytes()).hexdigest()
    print(f"{address}:{server.server_port} {checksum}", flush=True)
    server.serve_forever()
