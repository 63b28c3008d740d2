"""Fetches Debian's packages on a system without apt. The arguments are those of the functions in apt.sh.

The lists of packages come over HTTPS, and have the digest of each package.
"""

import hashlib
import io
import itertools
import lzma
import os
import platform
import re
import sys
import tarfile
import urllib.request

MIRROR = os.environ.get("DEBIAN_MIRROR", "https://deb.debian.org/debian").rstrip("/")
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
FIELD = re.compile(r"^(Package|Version|Depends|Pre-Depends|Provides|Filename|SHA256): (.*)", re.MULTILINE)
Package = dict[str, str]


def download(url: str) -> bytes:
    with urllib.request.urlopen(url, timeout=60) as response:
        return response.read()


def rank(version: str) -> list[tuple[list[int], int]]:
    """Orders versions as dpkg does: a tilde precedes the end, which precedes letters, which precede other signs."""
    epoch, _, rest = version.rpartition(":")
    upstream, _, revision = rest.rpartition("-") if "-" in rest else (rest, "", "")
    runs = itertools.chain(*(re.findall(r"(\D*)(\d*)", part) for part in (epoch or "0", upstream, revision)))
    weight = lambda sign: -1 if sign == "~" else ord(sign) + (0 if sign.isalpha() else 256)
    return [([*map(weight, text), 0], int(number or 0)) for text, number in runs]


def read_lists(release: str) -> dict[str, Package]:
    """Returns the newest version of each package in a release and its security archive."""
    packages: dict[str, Package] = {}
    for base, suite in (MIRROR, release), (f"{MIRROR}-security", f"{release}-security"):
        text = lzma.decompress(download(f"{base}/dists/{suite}/main/binary-{ARCHITECTURE}/Packages.xz")).decode()
        for paragraph in text.strip().split("\n\n"):
            package = dict(FIELD.findall(paragraph), Base=base)
            known = packages.get(package["Package"])
            if not known or rank(known["Version"]) < rank(package["Version"]):
                packages[package["Package"]] = package
    return packages


def names_in(relation: str) -> list[str]:
    return re.findall(r"(?:^|[,|]) *([a-z0-9][a-z0-9.+-]+)", relation)


def add_dependencies(packages: dict[str, Package], names: list[str]) -> None:
    """Takes the first of several alternatives, unless another is there already."""
    providers = {name: own for own, package in packages.items() for name in names_in(package.get("Provides", ""))}
    for name in names:
        relations = ",".join(packages[name].get(field, "") for field in ("Pre-Depends", "Depends"))
        for choices in filter(None, map(names_in, relations.split(","))):
            provided = (other for own in names for other in [own, *names_in(packages[own].get("Provides", ""))])
            if set(choices).isdisjoint(provided):
                names.append(next((choice for choice in choices if choice in packages), None) or providers[choices[0]])


def unpack(package: Package, directory: str) -> None:
    content = download(f"{package['Base']}/{package['Filename']}")
    if hashlib.sha256(content).hexdigest() != package["SHA256"]:
        sys.exit(f"{package['Filename']} does not have the digest in Debian's list")
    # A package is an `ar` archive, whose members have headers of 60 bytes and an even length.
    offset = 8
    while not content.startswith(b"data.tar", offset):
        offset += 60 + (int(content[offset + 48 : offset + 58]) + 1) // 2 * 2
    with tarfile.open(fileobj=io.BytesIO(content[offset + 60 :])) as archive:
        archive.extraction_filter = lambda member, _: member  # packages have absolute links
        archive.extractall(directory)


action, release, *arguments = sys.argv[1:]
sys.tracebacklimit = 0
available = read_lists(release)
if action == "version":
    print(re.sub(r"^(\d+:)?([\d.]+).*", r"\2", available[arguments[0]]["Version"]))
else:
    target, *wanted = arguments
    if action == "with-dependencies":
        add_dependencies(available, wanted)
    for wanted_name in wanted:
        unpack(available[wanted_name], target)
