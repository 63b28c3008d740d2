"""The HTTP client and the command line that the checks of all recipes share.

A check runs as `python3 NAME.py ACTION [TEXT]`. ROUTER is the address to connect to, URL is the
application's public address, and each of the recipe's questions has a variable with its answer.

| action | exits with 0 if |
| --- | --- |
| `guard` | an anonymous visitor cannot reach an installer, register or write |
| `write TEXT` | the administrator could store TEXT |
| `read TEXT` | TEXT is there; with 3 if the application works, but does not have it |
| `older` | always; prints an older version that installs, if there is one |
"""

import base64
import http.client
import json as jsonlib
import os
import re
import secrets
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from html.parser import HTMLParser
from typing import Any, NoReturn, Self
from urllib.parse import urlencode, urljoin, urlsplit

MISSING = 3
MAX_REDIRECTS = 10
# The first request to an application can be slow on a busy machine.
TIMEOUT_SECONDS = 120


class CheckFailed(Exception):
    """The application did not behave as expected."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise CheckFailed(problem)


class InputParser(HTMLParser):
    """Collects the names and values of a page's hidden fields."""

    def __init__(self) -> None:
        super().__init__()
        self.fields: dict[str, str] = {}

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value or "" for name, value in attrs}
        if tag == "input" and values.get("type") == "hidden" and "name" in values:
            self.fields[values["name"]] = values.get("value", "")


@dataclass
class Response:
    url: str
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    def json(self) -> Any:
        return jsonlib.loads(self.body)

    def expect(self, *statuses: int) -> Self:
        require(
            self.status in statuses,
            f"{self.url} answered {self.status}, not one of {statuses}: {self.text[:500]}",
        )
        return self

    def find(self, pattern: str) -> str:
        """The first group of a regular expression that must match the body."""
        match = re.search(pattern, self.text, re.DOTALL)
        if match is None:
            raise CheckFailed(f"{self.url} ({self.status}) does not contain {pattern}")
        return match[1]

    def hidden_fields(self) -> dict[str, str]:
        parser = InputParser()
        parser.feed(self.text)
        return parser.fields


def multipart(
    form: Mapping[str, str], files: Mapping[str, tuple[str, bytes]]
) -> tuple[str, bytes]:
    """The content type and the body of a form with files."""
    boundary = secrets.token_hex(16)
    parts = [(f'name="{name}"', value.encode()) for name, value in form.items()]
    for name, (filename, content) in files.items():
        head = f'name="{name}"; filename="{filename}"\r\nContent-Type: application/octet-stream'
        parts.append((head, content))
    body = b"".join(
        f"--{boundary}\r\nContent-Disposition: form-data; {head}\r\n\r\n".encode() + part + b"\r\n"
        for head, part in parts
    )
    return f"multipart/form-data; boundary={boundary}", body + f"--{boundary}--\r\n".encode()


class Client:
    """One visitor, with cookies. `headers` are sent with each request."""

    def __init__(self, auth: tuple[str, str] | None = None) -> None:
        self.url = os.environ["URL"]
        self.cookies: dict[str, str] = {}
        self.headers: dict[str, str] = {}
        if auth:
            credentials = base64.b64encode(":".join(auth).encode()).decode()
            self.headers["Authorization"] = f"Basic {credentials}"

    def get(self, path: str, **options: Any) -> Response:
        return self.request("GET", path, **options)

    def post(self, path: str, **options: Any) -> Response:
        return self.request("POST", path, **options)

    def put(self, path: str, **options: Any) -> Response:
        return self.request("PUT", path, **options)

    def request(
        self,
        method: str,
        path: str,
        *,
        form: Mapping[str, str] | None = None,
        files: Mapping[str, tuple[str, bytes]] | None = None,
        json: Any = None,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        follow: bool = True,
    ) -> Response:
        """Sends a request. `files` maps the names of fields to file names and contents."""
        content: dict[str, str] = {}
        if files is not None:
            content["Content-Type"], body = multipart(form or {}, files)
        elif form is not None:
            content["Content-Type"] = "application/x-www-form-urlencoded"
            body = urlencode(form).encode()
        elif json is not None:
            content["Content-Type"] = "application/json"
            body = jsonlib.dumps(json).encode()
        content.update(headers or {})

        url = urljoin(self.url, path)
        for _ in range(MAX_REDIRECTS):
            response = self.send(method, url, body, content)
            if not follow or response.status not in (301, 302, 303, 307, 308):
                return response
            url = urljoin(url, response.headers["Location"])
            if response.status < 307:
                method, body, content = "GET", None, {}
        raise CheckFailed(f"{path} redirects more than {MAX_REDIRECTS} times")

    def send(self, method: str, url: str, body: bytes | None, extra: dict[str, str]) -> Response:
        parts = urlsplit(url)
        # A link to another host means that the application does not know its public address.
        require(parts[:2] == urlsplit(self.url)[:2], f"{url} is not below {self.url}")
        headers = {"Host": parts.netloc, "User-Agent": "catalog-check", **self.headers, **extra}
        if self.cookies:
            headers["Cookie"] = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")

        connection = http.client.HTTPConnection(os.environ["ROUTER"], timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, target, body, headers)
            reply = connection.getresponse()
            response = Response(url, reply.status, reply.headers, reply.read())
        finally:
            connection.close()

        for line in response.headers.get_all("Set-Cookie", []):
            self.store_cookie(line)
        return response

    def store_cookie(self, line: str) -> None:
        name, _, value = line.split(";")[0].strip().partition("=")
        if not value or re.search(r";\s*max-age=(0|-)", line, re.IGNORECASE):
            self.cookies.pop(name, None)
        else:
            self.cookies[name] = value


def main(
    guard: Callable[[], None],
    write: Callable[[str], None],
    read: Callable[[str], bool],
    older: str = "",
) -> NoReturn:
    """Runs the action that the command line names. `read` returns whether the text is there."""
    try:
        match sys.argv[1:]:
            case ["guard"]:
                guard()
            case ["write", text]:
                write(text)
            case ["read", text]:
                sys.exit(0 if read(text) else MISSING)
            case ["older"]:
                if older:
                    print(older)
            case _:
                sys.exit(f"usage: {sys.argv[0]} guard | write TEXT | read TEXT | older")
    except CheckFailed as failure:
        sys.exit(str(failure))
    sys.exit(0)
