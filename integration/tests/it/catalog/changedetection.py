"""Checks changedetection.io: each text is the name of a group, so no site is contacted."""

import os

from client import Client, main, require


def sign_in() -> Client:
    client = Client()
    form = client.get("/login").expect(200).hidden_fields() | {"password": os.environ["ADMIN_PASSWORD"]}
    require("/login" not in client.post("/login", form=form).expect(200).url, "could not sign in")
    return client


def guard() -> None:
    visitor = Client()
    for path in ("/", "/settings"):
        require("/login" in visitor.get(path).expect(200).url, f"{path} needs no login")
    form = visitor.get("/login").hidden_fields() | {"name": "anonymous"}
    require("/login" in visitor.post("/tags/add", form=form).url, "a visitor can add a group")
    visitor.post("/api/v1/tag", json={"title": "anonymous"}).expect(403)


def write(text: str) -> None:
    client = sign_in()
    form = client.get("/tags/list").expect(200).hidden_fields() | {"name": f"[{text}]"}
    require(f"[{text}]" in client.post("/tags/add", form=form).expect(200).text, "the group was not added")


def read(text: str) -> bool:
    return f"[{text}]" in sign_in().get("/tags/list").expect(200).text


main(guard, write, read)
