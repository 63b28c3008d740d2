"""Compares the output that a page shows with that of a run, and renews it without undoing the author's cuts.

The examples are tests: `python3 -m doctest comparison.py`.
"""

import re
from collections.abc import Sequence
from difflib import SequenceMatcher

CUT = "…"

NUMBER = r"\d+(?:[.,]\d+)*"
UNIT = r"(?:[mµn]?s|[mhdw]|[KMGT]i?B|kB|[KMGB]|%|(?:byte|second|minute|hour|day)s?)\b"
# The parts of a line that differ between runs. The servers are called `one` to `four`.
VARYING = re.compile(
    r"(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) )?\d{4}-\d\d-\d\d(?:[T ][\d:.]+(?:Z|[+-]\d\d:?\d\d)?)?"
    r"|[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4}"
    r"|(?<![a-z\d])[\da-f]{7,}(?![a-z\d])"
    r"|(?<=\d_)[\da-f]{4}(?![a-z\d])"
    rf"|(?:{NUMBER} ?{UNIT} ?)+|{NUMBER}(?:[hms]\d+)*[hms]?"
    r"|\b(?:one|two|three|four)\b"
)
# Such as `1/2` instances, which must not vary.
FRACTION = re.compile(r"((?<!\S)\d/\d(?!\S))")
# The lines of a job's log arrive independently of its steps.
LOG_LINE = re.compile(r" +\|( |$)")
# Parts of the lines that depend on the speed of the machine, or on what it has installed.
OCCASIONAL = (" % of ", " during the switch, ", ": installing ")
# Below this ratio, a line of the run is not a new form of the page's line.
MIN_SIMILARITY = 0.6


def normalize(text: str) -> str:
    """Masks the parts that vary, and removes the spaces.

    >>> normalize("release 2 on two  took 1m 5s, not 40ms: 1/2 at 3f2a9c01, shop_db_1_a3b2, 2027-01-03 16:19:07-05:00")
    'release#on#took#,not#:1/2at#,shop_db_#_#,#'
    >>> normalize("shop_db_1_148a_r")
    'shop_db_#_#_r'
    >>> normalize("next on Tue 2027-01-05")
    'nexton#'
    """
    # An application's URL changes once its certificate has arrived.
    parts = FRACTION.split(text.replace("https://", "http://"))
    parts[::2] = [VARYING.sub("#", part) for part in parts[::2]]
    return "".join("".join(parts).split())


def line_matches(shown: str, real: str) -> bool:
    """
    >>> line_matches("token pm_3f… expires in 2h", "token pm_77aa00bc expires in 90m")
    True
    >>> line_matches("Deployed release 1.", "Deployed version 1.")
    False
    """
    # A cut inside a word leaves a piece that `normalize` would not recognize.
    pieces = re.split(rf"[a-zA-Z\d]*{CUT}[a-zA-Z\d]*", shown)
    return re.fullmatch(".*".join(re.escape(normalize(piece)) for piece in pieces), normalize(real)) is not None


def is_cut(line: str) -> bool:
    return line.strip() == CUT


def is_occasional(line: str) -> bool:
    return any(part in line for part in OCCASIONAL)


def is_optional(line: str) -> bool:
    """True if a page may leave the line out without marking a cut."""
    return not line.strip() or LOG_LINE.match(line) is not None or is_occasional(line)


def matches(shown: Sequence[str], real: Sequence[str]) -> bool:
    """True if the page still shows what the command prints.

    >>> real = ["packing", "    | Collecting flask", "uploading", "Deployed release 7."]
    >>> matches(["…", "Deployed release 1.", "    | Collecting …"], real), matches(["packing", "uploading"], real)
    (True, False)
    """
    log = [line for line in shown if LOG_LINE.match(line) and not is_occasional(line)]
    if not all(any(line_matches(line, candidate) for candidate in real) for line in log):
        return False

    required = [line for line in real if not is_optional(line)]
    # The numbers of real lines that the page's lines so far can stand for.
    positions = {0}
    for line in shown:
        if is_cut(line) and positions:
            positions = set(range(min(positions), len(required) + 1))
        elif not is_optional(line):
            positions = {at + 1 for at in positions if at < len(required) and line_matches(line, required[at])}
    return len(required) in positions


def similarity(shown: str, real: str) -> float:
    if line_matches(shown, real):
        return 2
    ratio = SequenceMatcher(None, normalize(shown), normalize(real)).ratio()
    return ratio if ratio >= MIN_SIMILARITY else 0


def align(shown: Sequence[str], real: Sequence[str]) -> list[tuple[int, int]]:
    """The indexes of the lines that correspond to each other, in order."""
    # For each number of real lines: the best score so far, and its pairs.
    best: list[tuple[float, list[tuple[int, int]]]] = [(0, [])] * (len(real) + 1)
    for shown_index, line in enumerate(shown):
        if is_cut(line) or not line.strip():
            continue

        row = [best[0]]
        for real_index, candidate in enumerate(real):
            options = [row[-1], best[real_index + 1]]
            if score := similarity(line, candidate):
                total, pairs = best[real_index]
                options.append((total + score, [*pairs, (shown_index, real_index)]))
            row.append(max(options, key=lambda option: option[0]))
        best = row
    return best[-1][1]


def renew(shown: Sequence[str], real: Sequence[str]) -> list[str]:
    """The real output, with the page's cuts and with those of its lines that still match.

    >>> renew(["…", "Deployed version 1.", "http://…"], ["packing", "Deployed release 7.", "Next: open", "http://a/"])
    ['…', 'Deployed release 7.', 'Next: open', 'http://…']
    """
    real = [line for line in real if not is_occasional(line)]
    if not shown:
        return real

    lines: list[str] = []
    shown_start = real_start = 0
    for shown_index, real_index in [*align(shown, real), (len(shown), len(real))]:
        cuts = [line for line in shown[shown_start:shown_index] if is_cut(line)]
        lines += cuts[:1] or [line for line in real[real_start:real_index] if not LOG_LINE.match(line)]
        if shown_index < len(shown):
            line = shown[shown_index]
            lines.append(line if line_matches(line, real[real_index]) else real[real_index])
        shown_start, real_start = shown_index + 1, real_index + 1
    return lines
