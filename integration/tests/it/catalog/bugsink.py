"""Checks Bugsink: each text is an error in a project of its own, so the worker must run too."""

import os
import re
import time
import uuid

from client import CheckFailed, Client, Response, main, require

# The worker usually needs less than a second for an event.
DIGEST_TIMEOUT_SECONDS = 60


def submit(client: Client, path: str, fields: dict[str, str]) -> Response:
    """Sends a form with its preselected options, and requires that it is accepted."""
    page = client.get(path).expect(200)
    selects = re.findall(r'<select name="(\w+)"(.*?)</select>', page.text, re.DOTALL)
    defaults = {
        name: match[1]
        for name, options in selects
        if (match := re.search(r'value="([^"]+)" selected', options) or re.search(r'value="([^"]+)"', options))
    }
    response = client.post(path, form=page.hidden_fields() | defaults | fields).expect(200)
    require(not response.url.endswith(path), f"{path} refused the form")
    return response


def sign_in() -> Client:
    client = Client()
    login = {"username": os.environ["ADMIN_EMAIL"], "password": os.environ["ADMIN_PASSWORD"]}
    submit(client, "/accounts/login/", login)
    return client


def has_issue(client: Client, text: str) -> bool:
    projects = client.get("/projects/mine/").expect(200).text
    numbers = set(re.findall(r'href="/issues/(\d+)/?"', projects))
    return any(f"[{text}]" in client.get(f"/issues/{number}/").expect(200).text for number in numbers)


def guard() -> None:
    visitor = Client()
    visitor.get("/accounts/signup/").expect(404)
    for path in ("/", "/teams/new/", "/projects/new/"):
        require("/accounts/login/" in visitor.get(path).expect(200).url, f"{path} needs no login")
    visitor.post("/api/canonical/0/teams/", json={"name": "anonymous"}).expect(401, 403)


def write(text: str) -> None:
    client = sign_in()
    submit(client, "/teams/new/", {"name": text})
    setup = submit(client, "/projects/new/", {"name": text, "retention_max_event_count": "1000"})
    key, number = setup.find(r"://([0-9a-f]{32})@"), setup.find(r"://[0-9a-f]{32}@[^/]+/(\d+)")
    event = {"event_id": uuid.uuid4().hex, "timestamp": time.time(), "platform": "other", "message": f"[{text}]"}
    Client().post(f"/api/{number}/store/?sentry_key={key}", json=event).expect(200)

    deadline = time.monotonic() + DIGEST_TIMEOUT_SECONDS
    while not has_issue(client, text):
        if time.monotonic() > deadline:
            raise CheckFailed("the worker did not process the event")
        time.sleep(0.5)


def read(text: str) -> bool:
    return has_issue(sign_in(), text)


main(guard, write, read, older="2.5.1")
