"""Checks Redmine: each text is a project with an uploaded file."""

import os

from client import Client, Response, main, require


def token(page: Response) -> dict[str, str]:
    return {"authenticity_token": page.expect(200).find(r'name="csrf-token" content="([^"]+)"')}


def try_password(client: Client, user: str, password: str) -> Response:
    form = {"username": user, "password": password, **token(client.get("/login"))}
    return client.post("/login", form=form, follow=False)


def sign_in() -> Client:
    client = Client()
    try_password(client, os.environ["ADMIN_USER"], os.environ["ADMIN_PASSWORD"]).expect(302)
    return client


def guard() -> None:
    visitor = Client()
    for path in "/account/register", "/projects/new", "/admin":
        require("/login" in visitor.get(path).expect(200).url, f"{path} is open")
    # A refused password shows the form again.
    try_password(visitor, "admin", "admin").expect(200)


def write(text: str) -> None:
    client, project = sign_in(), f"check-{text.lower()}"
    form = token(client.get("/projects/new"))
    details = {"project[name]": text, "project[identifier]": project}
    client.post("/projects", form=form | details, follow=False).expect(302)
    files = {"attachments[1][file]": ("check.txt", text.encode())}
    client.post(f"/projects/{project}/files", form=form, files=files, follow=False).expect(302)


def read(text: str) -> bool:
    client = sign_in()
    files = client.get(f"/projects/check-{text.lower()}/files").expect(200, 404)
    if files.status == 404:
        return False
    number = files.find(r'href="/attachments/(?:download/)?(\d+)')
    file = client.get(f"/attachments/download/{number}/check.txt").expect(200)
    require(file.text == text, "the file has other content")
    return True


main(guard, write, read)
