"""Writes files that resemble installed packages: generate.py DIRECTORY FILES MEGABYTES.

Most files are small and a few are large, and their text compresses about as well as code. The same arguments give the
same files. The projects run this script as their installer, so that the benchmark needs no registry.
"""

import random
import string
import sys
from pathlib import Path

FILES_PER_DIRECTORY = 8
DIRECTORIES_PER_PACKAGE = 6
WORDS = 500
# With the space that follows it.
WORD_BYTES = 10


def generate(directory: Path, files: int, megabytes: float) -> None:
    generator = random.Random(directory.name)
    words = ["".join(generator.choices(string.ascii_lowercase, k=WORD_BYTES - 1)) for _ in range(WORDS)]
    weights = [generator.lognormvariate(0, 1.5) for _ in range(files)]
    words_per_weight = megabytes * 1e6 / WORD_BYTES / sum(weights)

    for number, weight in enumerate(weights):
        package, part = divmod(number // FILES_PER_DIRECTORY, DIRECTORIES_PER_PACKAGE)
        path = directory / f"package-{package}/part-{part}/file-{number}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(" ".join(generator.choices(words, k=round(weight * words_per_weight))))


if __name__ == "__main__":
    generate(Path(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]))
