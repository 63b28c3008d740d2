"""Checks Node-RED: each text is the label of a flow."""

import os

from client import Client, main, require


def sign_in() -> Client:
    client = Client()
    form = {
        "client_id": "node-red-admin",
        "grant_type": "password",
        "scope": "*",
        "username": os.environ["ADMIN_USER"],
        "password": os.environ["ADMIN_PASSWORD"],
    }
    token = client.post("/auth/token", form=form).expect(200).json()["access_token"]
    client.headers["Authorization"] = f"Bearer {token}"
    return client


def guard() -> None:
    visitor = Client()
    login = visitor.get("/auth/login").expect(200).json()
    require(login.get("type") == "credentials", "the editor does not ask for a password")
    visitor.get("/flows").expect(401)
    visitor.post("/flow", json={"label": "anonymous", "nodes": []}).expect(401)


def write(text: str) -> None:
    sign_in().post("/flow", json={"label": text, "nodes": []}).expect(200)


def read(text: str) -> bool:
    nodes = sign_in().get("/flows").expect(200).json()
    return any(node.get("label") == text for node in nodes)


main(guard, write, read, older="4.1.15")
