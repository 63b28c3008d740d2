"""Checks Gitea: each text is a repository, with a row in the database and a commit on disk."""

import base64
import os

from client import Client, main, require


def sign_in() -> tuple[Client, str]:
    """The administrator's client, and the path of their repositories in the API."""
    user = os.environ["ADMIN_USER"]
    client = Client(auth=(user, os.environ["ADMIN_PASSWORD"]))
    require(client.get("/api/v1/user").expect(200).json()["is_admin"], "not an administrator")
    return client, f"/api/v1/repos/{user}"


def guard() -> None:
    visitor = Client()
    require('name="db_type"' not in visitor.get("/").expect(200).text, "the installer is open")
    form = {"user_name": "visitor", "email": "visitor@example.com"}
    form |= {"password": "long-enough-1", "retype": "long-enough-1"}
    visitor.post("/user/sign_up", form=form).expect(403)
    visitor.post("/api/v1/user/repos", json={"name": "guard"}).expect(401, 403)
    require_hidden(os.environ["ADMIN_USER"] + "/first")


def require_hidden(repository: str) -> None:
    """A visitor reaches no part of a public repository, least of all its renderer of markup."""
    visitor = Client()
    visitor.get(f"/{repository}", follow=False).expect(303)
    form = visitor.get("/user/login").expect(200).hidden_fields() | {"text": "text"}
    visitor.post(f"/{repository}/markup", form=form, follow=False).expect(303)
    visitor.get(f"/api/v1/repos/{repository}").expect(403)


def write(text: str) -> None:
    client, repositories = sign_in()
    created = client.post("/api/v1/user/repos", json={"name": text, "auto_init": True}).expect(201)
    require(created.json()["clone_url"].startswith(client.url), "the clone URL has another address")
    content = base64.b64encode(text.encode()).decode()
    client.post(f"{repositories}/{text}/contents/check.txt", json={"content": content}).expect(201)


def read(text: str) -> bool:
    client, repositories = sign_in()
    if client.get(f"{repositories}/{text}").expect(200, 404).status == 404:
        return False
    file = client.get(f"{repositories}/{text}/raw/check.txt").expect(200)
    require(file.text == text, "the file has other content")
    return True


main(guard, write, read)
