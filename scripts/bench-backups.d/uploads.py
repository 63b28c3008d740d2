"""The uploads of a site: mostly pictures, which do not compress, and some text. Each run has the same files."""

import os
import random
import string
import time
from pathlib import Path

FOLDERS = 100
# Every seventh file is text, so that all files together compress by about a tenth.
TEXT_INTERVAL = 7
# A log-normal distribution with a mean of 50 kB.
SIZE_MU = 10.32
SIZE_SIGMA = 1.0
CHANGED_SHARE = 0.01
# A backup may distrust the times of files that have only just changed, which is rare at night.
AGE_SECONDS = 2


class Uploads:
    def __init__(self, directory: Path, count: int) -> None:
        self.directory = directory
        self.count = count
        self.owner = directory.stat()
        self.random = random.Random(0)
        letters = string.ascii_lowercase
        self.words = ["".join(self.random.choices(letters, k=self.random.randint(2, 9))) for _ in range(2000)]

    def name(self, number: int) -> str:
        return f"{number % FOLDERS}/{number}.{'txt' if number % TEXT_INTERVAL == 0 else 'jpg'}"

    def content(self, name: str) -> bytes:
        size = int(self.random.lognormvariate(SIZE_MU, SIZE_SIGMA))
        if name.endswith(".jpg"):
            return self.random.randbytes(size)
        return " ".join(self.random.choices(self.words, k=size // 6)).encode()[:size]

    def write(self, numbers: list[int]) -> None:
        for name in map(self.name, numbers):
            file = self.directory / name
            file.parent.mkdir(exist_ok=True)
            file.write_bytes(self.content(name))
            for path in [file.parent, file]:
                os.chown(path, self.owner.st_uid, self.owner.st_gid)
        time.sleep(AGE_SECONDS)

    def create(self) -> None:
        self.write(list(range(self.count)))

    def change(self) -> None:
        """Gives some files new contents."""
        self.write(self.random.sample(range(self.count), max(1, round(self.count * CHANGED_SHARE))))

    def total_bytes(self) -> int:
        return sum((self.directory / self.name(number)).stat().st_size for number in range(self.count))
