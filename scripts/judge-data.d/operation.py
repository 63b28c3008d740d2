"""A row of the judge's table."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from application import Step

APPLICATION = "/v1/applications/{application}"


@dataclass(frozen=True)
class Operation:
    name: str
    endpoint: str
    # They end with the first one that fails.
    steps: Sequence[Step]
    # These run before the application writes, and may consent.
    prepare: Sequence[Step] = ()
    # These always run, before the data is read: they let the application serve again.
    finish: Sequence[Step] = ()
    # These run after the verdict, so that the next operation finds the cluster as it was.
    clean_up: Sequence[Step] = ()
    # The preparation makes a release, which would keep the files that an earlier operation has left.
    needs_new_application: bool = False
    # It leaves something behind that would disturb the next operation, although it makes no release.
    spoils_application: bool = False
    # It must not stop an application that writes only caches, logs and sessions.
    is_ordinary: bool = False
    # Why a single `pm dev` may refuse it. Any other refusal is a fault, because nothing was judged.
    refusal: str = ""

    def matches(self, words: list[str]) -> bool:
        return any(word in self.name or word in self.endpoint for word in words)


def expand(endpoint: str) -> str:
    """Expands `~`, which stands for the path of an application."""
    return endpoint.replace("~", APPLICATION)


def call(endpoint: str, body: str = "", **parameters: str) -> str:
    """The step that sends a request. A parameter of the path that is not given is the placeholder with its name."""
    line = re.sub(r"\{(\w+)\}", lambda match: parameters.get(match[1], f"${match[1]}"), expand(endpoint))
    return f"{line} {body}".strip()


def request(endpoint: str, body: str = "", path: dict[str, str] | None = None, **options: Any) -> Operation:
    """An operation that is one request to the API."""
    return Operation(f"`{endpoint}`", expand(endpoint), [call(endpoint, body, **(path or {}))], **options)


def command(endpoint: str, *steps: Step, name: str = "", **options: Any) -> Operation:
    """An operation of commands or functions. By default, its commands are its name."""
    commands = [step.partition(" <<< ")[0] for step in steps if isinstance(step, str)]
    name = name or ", ".join(f"`{text}`" for text in commands)
    return Operation(re.sub(r" \$(application|project)\b", "", name), expand(endpoint), steps, **options)
