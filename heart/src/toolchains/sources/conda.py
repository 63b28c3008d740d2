"""Lists the versions of conda-forge's packages, or installs one into $PREFIX. rattler checks each package's digest."""

import asyncio
import json
import os
import re
import sys
from pathlib import Path

import rattler
from rattler.exceptions import SolverError

# Dependencies that the node or another toolchain provides: the C compiler, and the Java of Maven and Gradle.
PROVIDED = re.compile(r"(gcc|binutils)_impl_.*|.*-devel_linux-.*|sysroot_.*|kernel-headers_.*|libsanitizer|perl")
WITHOUT_DEPENDENCIES = {"maven", "gradle"}
# Dependencies whose programs belong to the tool. Other programs would hide the node's, such as its `openssl`.
PARTS = {"pip", "erlang", "go", "libpq", "dotnet-sdk", "dotnet-runtime"}

CHANNELS = [os.environ["CHANNEL"]]
GATEWAY = rattler.Gateway(cache_dir="/cache/index")
# The oldest system that nodes may have, so that every node can run what one of them has fetched.
SYSTEM = [
    rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
    for name, version in [("__unix", "0"), ("__linux", "5.12"), ("__glibc", "2.34")]
]


async def solve(version: str, main: str, others: list[str]) -> list[rattler.RepoDataRecord]:
    """Finds the packages that a version needs."""
    return await rattler.solve(
        CHANNELS,
        [f"{main} =={version}", *others],
        gateway=GATEWAY,
        virtual_packages=SYSTEM,
        add_pip_as_python_dependency=main == "python",
    )


async def print_versions(main: str, others: list[str]) -> None:
    """Prints the releases for which the other packages exist too."""
    found = await GATEWAY.query(CHANNELS, [rattler.Subdir.current(), "noarch"], [main], recursive=False)
    for version in {str(record.version) for records in found for record in records}:
        try:
            if others:
                await solve(version, main, others)
        except SolverError:
            continue
        print(version)


async def install(main: str, others: list[str]) -> None:
    """Installs a version, without running any script of its packages."""
    prefix = Path(os.environ["PREFIX"])
    records = [
        record
        for record in await solve(os.environ["VERSION"], main, others)
        if record.name.normalized == main
        or not (main in WITHOUT_DEPENDENCIES or PROVIDED.fullmatch(record.name.normalized))
    ]
    print(f"downloading {len(records)} packages for {main}", flush=True)
    cache = Path("/tmp/packages")
    await rattler.install(records, prefix, cache_dir=cache, execute_link_scripts=False, show_progress=False)
    for path in prefix.glob("conda-meta/*.json"):
        package = json.loads(path.read_text())
        if package["name"] not in {main, *others, *PARTS}:
            for name in package["files"]:
                if name.startswith("bin/"):
                    (prefix / name).unlink(missing_ok=True)


try:
    action, main_package, *other_packages = sys.argv[1:]
    asyncio.run({"list": print_versions, "install": install}[action](main_package, other_packages))
except Exception as error:  # rattler's errors have no common base.
    print(f"conda-forge: {error}", file=sys.stderr, flush=True)
    os._exit(1)
# rattler's threads may still call Python while that shuts down, which would crash it.
sys.stdout.flush()
os._exit(0)
