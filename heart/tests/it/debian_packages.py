"""Runs the scripts that fetch Debian's packages against a mirror in a temporary directory, with keys of its own."""

import base64
import email.utils
import hashlib
import lzma
import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

SOURCES = Path(__file__).resolve().parents[2] / "src/toolchains/sources"
SUITE = "trixie-security"
DAY = 86_400


def run(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout


def replace_in(path, old, new):
    content = path.read_bytes()
    assert old in content, f"{path} lacks {old}"
    path.write_bytes(content.replace(old, new))


class MirrorCases:
    """The mirror, and the cases for all verifiers. Only its security archive is ever damaged."""

    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(run, "gpgconf", "--homedir", self.root, "--kill", "gpg-agent")
        for name in "archive", "foreign":
            self.gpg("--passphrase=", "--quick-generate-key", name, "ed25519")
        self.architecture = run("dpkg", "--print-architecture", text=True).strip()
        self.list_path = f"main/binary-{self.architecture}/Packages.xz"
        self.publish("debian", "trixie", "library")
        self.publish("debian-security", SUITE, "tool")
        self.suite = self.root / "debian-security/dists" / SUITE
        self.in_release = self.suite / "InRelease"
        self.target = self.root / "target"

    def gpg(self, *arguments, **options):
        return run("gpg", "--homedir", self.root, "--batch", "--quiet", *arguments, **options)

    def publish(self, archive, suite, name):
        source, package = self.root / name, self.root / archive / f"{name}.deb"
        directory = self.root / archive / "dists" / suite
        (directory / self.list_path).parent.mkdir(parents=True)
        (source / "DEBIAN").mkdir(parents=True)
        control = f"Package: {name}\nVersion: 1.0\nArchitecture: all\nMaintainer: test\nDescription: test\n"
        (source / "DEBIAN/control").write_text(control)
        (source / name).write_text("genuine")
        run("dpkg-deb", "--root-owner-group", "-Znone", "--build", source, package)
        content = package.read_bytes()
        entry = f"{control}Filename: {package.name}\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}\n"
        (directory / self.list_path).write_bytes(lzma.compress(entry.encode()))
        self.sign(directory, codename=suite)

    def sign(self, directory, codename=SUITE, signers=("foreign", "archive"), valid_for=DAY):
        start, end = (email.utils.formatdate(time.time() + offset, usegmt=True) for offset in (-7 * DAY, valid_for))
        text = f"Codename: {codename}\nDate: {start}\nValid-Until: {end}\nSHA256:\n"
        packed = (directory / self.list_path).read_bytes()
        for path, content in (self.list_path, packed), (self.list_path.removesuffix(".xz"), lzma.decompress(packed)):
            text += f" {hashlib.sha256(content).hexdigest()} {len(content)} {path}\n"
        users = [f"--local-user={name}" for name in signers]
        (directory / "Release").write_text(text)
        (directory / "InRelease").write_bytes(self.gpg(*users, "--clearsign", input=text.encode()))

    def assert_accepted(self, result):
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual((self.target / "tool").read_text(), "genuine")

    def assert_refused(self, result, reason):
        self.assertNotEqual(result.returncode, 0)
        self.assertRegex(result.stderr, reason)
        self.assertFalse(self.target.exists())

    def test_one_known_signature_among_several_is_accepted(self):
        self.assert_accepted(self.fetch())

    def test_altered_release_is_refused(self):
        replace_in(self.in_release, b"Valid-Until", b"Other-Field")
        self.assert_refused(self.fetch(), "signature")

    def test_unsigned_release_is_refused(self):
        shutil.copy(self.suite / "Release", self.in_release)
        self.assert_refused(self.fetch(), "signature|signed")

    def test_foreign_key_is_refused(self):
        self.sign(self.suite, signers=["foreign"])
        self.assert_refused(self.fetch(), "signature")

    def test_altered_list_is_refused(self):
        path = self.suite / self.list_path
        path.write_bytes(lzma.compress(lzma.decompress(path.read_bytes()).replace(b"1.0", b"2.0")))
        self.assert_refused(self.fetch(), "signed digest|Hash Sum mismatch")

    def test_altered_package_is_refused(self):
        replace_in(self.root / "debian-security/tool.deb", b"genuine", b"altered")
        self.assert_refused(self.fetch(), "digest in Debian's list|Hash Sum mismatch")


class Gpgv(MirrorCases, unittest.TestCase):
    verifier = "gpgv"

    def fetch(self, **variables):
        programs = Path(tempfile.mkdtemp(dir=self.root))
        (programs / self.verifier).symlink_to(shutil.which(self.verifier))
        keys = (SOURCES / "debian-keys.txt").read_text() + base64.b64encode(self.gpg("--export", "archive")).decode()
        environment = {"PATH": programs, "DEBIAN_MIRROR": (self.root / "debian").as_uri(), "DEBIAN_KEYS": keys}
        command = [sys.executable, SOURCES / "debian.py", "only", "trixie", self.target, "tool"]
        return subprocess.run(command, env=environment | variables, capture_output=True, text=True)

    def test_text_around_the_signed_part_is_refused(self):
        signed, extra = self.in_release.read_text(), "Label: unsigned\n"
        for text in extra + signed, signed + extra, signed + signed, signed.replace("Hash:", extra + "Hash:"):
            self.in_release.write_text(text)
            self.assert_refused(self.fetch(), "lacks a valid signature")

    def test_archive_without_packages_is_accepted(self):
        directory = self.root / "debian/dists/trixie"
        (directory / self.list_path).write_bytes(lzma.compress(b""))
        self.sign(directory, codename="trixie")
        self.assert_accepted(self.fetch())

    def test_another_suite_is_refused(self):
        self.sign(self.suite, codename="bookworm-security")
        self.assert_refused(self.fetch(), "belongs to bookworm-security")

    def test_expired_list_is_refused_unless_the_operator_allows_it(self):
        self.sign(self.suite, valid_for=-DAY)
        self.assert_refused(self.fetch(), "expired on")
        self.assert_accepted(self.fetch(DEBIAN_CHECK_VALID_UNTIL="false"))

    def test_missing_verifier_is_reported_with_the_remedy(self):
        self.assert_refused(self.fetch(PATH=self.root), "neither gpgv nor sqv.*pm runtime add tools")


class Sqv(Gpgv):
    verifier = "sqv"


class Apt(MirrorCases, unittest.TestCase):
    """The node's apt is configured to accept unsigned repositories, which must not apply to toolchains."""

    def fetch(self, afterwards=""):
        root, script = self.root, self.root / "apt.sh"
        (root / "keys.gpg").write_bytes(self.gpg("--export", "archive"))
        (root / "os-release").write_text("ID=debian\nVERSION_CODENAME=own\n")
        (root / "own.list").write_text("".join(f"deb copy:{root}/debian{end} own{end} main\n" for end in ("", "-security")))
        (root / "settings").mkdir()
        (root / "settings/lax").write_text(
            'Acquire::AllowInsecureRepositories "true"; APT::Get::AllowUnauthenticated "true"; APT::Sandbox::User "root";\n'
        )
        shutil.copy(SOURCES / "apt.sh", script)
        for old, new in {
            "/tmp/": f"{root}/tmp/",
            "/cache/apt": f"{root}/cache",
            "/etc/os-release": f"{root}/os-release",
            "/usr/share/keyrings/debian-archive-keyring.gpg": f"{root}/keys.gpg",
            "indextargets": f"indextargets -o Dir::Etc::SourceList={root}/own.list -o Dir::Etc::SourceParts=- -o Dir::Cache={root}",
            "<<END\n": f'<<END\nDir::Etc::Parts "{root}/settings";\n',
        }.items():
            replace_in(script, old.encode(), new.encode())
        commands = f". ./apt.sh; newest_version trixie tool; unpack only trixie target tool; {afterwards}"
        command = ["bash", "-eo", "pipefail", "-c", commands]
        return subprocess.run(command, cwd=root, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True)

    def test_mirror_without_signatures_is_refused(self):
        self.in_release.unlink()
        self.assert_refused(self.fetch(), "not signed")

    def test_second_call_unpacks_only_its_own_packages(self):
        self.assert_accepted(self.fetch("unpack with-dependencies trixie second library"))
        self.assertEqual(os.listdir(self.root / "second"), ["library"])


unittest.main()
