"""Fetches Debian's packages on a system without apt. The arguments are those of the functions in apt.sh.

A key in $DEBIAN_KEYS signs InRelease, which has the digest of the list of packages, which has those of the packages.
"""

import base64
import email.utils
import hashlib
import io
import itertools
import lzma
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from pathlib import Path

MIRROR = os.environ.get("DEBIAN_MIRROR", "https://deb.debian.org/debian").rstrip("/")
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
FIELD = re.compile(r"^(Package|Version|Depends|Pre-Depends|Provides|Filename|SHA256): (.*)", re.MULTILINE)
SIGNED = re.compile(rb"-+BEGIN PGP SIGNED MESSAGE-+\n(?:Hash: [\w, ]+\n)*\n(.*?)\n(-[^\n]+\n[^-]+-+END PGP SIGNATURE-+\n)", re.S)
Package = dict[str, str]


def download(url: str) -> bytes:
    with urllib.request.urlopen(url, timeout=60) as response:
        return response.read()


def is_signed(text: bytes, signatures: bytes) -> bool:
    """One good signature is enough. Debian also signs with keys that we lack, so gpgv's exit code is of no use."""
    if not shutil.which("gpgv") and not shutil.which("sqv"):
        sys.exit("could not verify Debian's packages: the node has neither gpgv nor sqv. Run `pm runtime add tools`")
    keys = b"".join(base64.b64decode(line) for line in os.environ["DEBIAN_KEYS"].splitlines() if not line.startswith("#"))
    verifier = ["gpgv", "--status-fd=1"] if shutil.which("gpgv") else ["sqv"]
    with tempfile.TemporaryDirectory() as directory:
        for name, content in ("keys", keys), ("signatures", signatures), ("text", text):
            Path(directory, name).write_bytes(content)
        result = subprocess.run([*verifier, "--keyring=./keys", "signatures", "text"], cwd=directory, capture_output=True)
    return result.returncode == 0 if verifier == ["sqv"] else b"\n[GNUPG:] GOODSIG " in result.stdout


def verified_list(base: str, suite: str) -> str:
    signed = SIGNED.fullmatch(download(f"{base}/dists/{suite}/InRelease"))
    if not signed or not is_signed(*signed.groups()):
        sys.exit(f"the InRelease of {suite} lacks a valid signature by Debian. Check the mirror and the node's clock")
    fields = email.message_from_bytes(signed[1])
    if fields["Codename"] != suite:
        sys.exit(f"the InRelease of {suite} belongs to {fields['Codename']}. Check the mirror")
    must_be_current = "Valid-Until" in fields and os.environ.get("DEBIAN_CHECK_VALID_UNTIL") != "false"
    if must_be_current and email.utils.parsedate_to_datetime(fields["Valid-Until"]).timestamp() < time.time():
        sys.exit(f"the InRelease of {suite} expired on {fields['Valid-Until']}. Check the mirror and the node's clock")
    path = f"main/binary-{ARCHITECTURE}/Packages.xz"
    content = download(f"{base}/dists/{suite}/{path}")
    if [hashlib.sha256(content).hexdigest(), str(len(content)), path] not in map(str.split, fields["SHA256"].split("\n")):
        sys.exit(f"the Packages.xz of {suite} does not have the signed digest. The mirror may be updating: try again later")
    return lzma.decompress(content).decode()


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
        # The security archive of a future release is empty.
        for paragraph in filter(None, verified_list(base, suite).strip().split("\n\n")):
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
