"""The forge of the end-to-end tests, with the shop as its repository."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from measuring import run

HERE = Path(__file__).resolve().parent
SERVER = HERE.parents[1] / "integration/tests/it/repositories/forge.py"
USER = "acme"
PASSWORD = "the-password-of-a-benchmark"


@dataclass(frozen=True)
class Forge:
    directory: Path
    port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/acme/shop.git"

    def git(self, *arguments: str) -> None:
        run("git", "-c", "user.name=Acme", "-c", "user.email=acme@example.com", *arguments, cwd=self.directory / "shop")

    def push(self, branch: str, title: str) -> None:
        """Pushes a commit that changes the title of the shop's page."""
        (self.directory / "shop/title.py").write_text(f"TITLE = {title!r}\n")
        self.git("add", ".")
        self.git("commit", "--message", title)
        self.git("push", str(self.directory / "acme/shop.git"), f"HEAD:refs/heads/{branch}")


@contextmanager
def serve_forge(directory: Path) -> Iterator[Forge]:
    shutil.copytree(HERE / "shop", directory / "shop")
    run("git", "init", "--initial-branch=main", directory / "shop")
    run("git", "init", "--initial-branch=main", "--bare", directory / "acme/shop.git")

    command = [sys.executable, str(SERVER), str(directory), USER, PASSWORD]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
        try:
            assert server.stdout is not None
            yield Forge(directory, int(server.stdout.readline()))
        finally:
            server.kill()
