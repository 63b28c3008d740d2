"""Checks Verdaccio: each text is a file in a package of its own."""

import base64
import hashlib
import io
import os
import tarfile

from client import Client, Response, main, require


def sign_in() -> Client:
    return Client(auth=(os.environ["ADMIN_USER"], os.environ["ADMIN_PASSWORD"]))


def package_name(text: str) -> str:
    return f"check-{text.lower()}"


def publish(client: Client, text: str) -> Response:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        entry = tarfile.TarInfo("package/text")
        entry.size = len(text)
        archive.addfile(entry, io.BytesIO(text.encode()))
    tarball = buffer.getvalue()

    name = package_name(text)
    filename = f"{name}-1.0.0.tgz"
    dist = {"shasum": hashlib.sha1(tarball).hexdigest(), "tarball": f"{client.url}{name}/-/{filename}"}
    package = {
        "name": name,
        "dist-tags": {"latest": "1.0.0"},
        "versions": {"1.0.0": {"name": name, "version": "1.0.0", "dist": dist}},
        "_attachments": {filename: {"data": base64.b64encode(tarball).decode(), "length": len(tarball)}},
    }
    return client.put(f"/{name}", json=package)


def guard() -> None:
    visitor = Client()
    user = {"name": "visitor", "password": "a-long-password"}
    refusal = visitor.put("/-/user/org.couchdb.user:visitor", json=user).expect(409)
    require("registration disabled" in refusal.text, f"unexpected refusal: {refusal.text}")
    visitor.get(f"/{package_name('anonymous')}").expect(401)
    publish(visitor, "anonymous").expect(401)


def write(text: str) -> None:
    publish(sign_in(), text).expect(201)


def read(text: str) -> bool:
    client = sign_in()
    response = client.get(f"/{package_name(text)}").expect(200, 404)
    if response.status == 404:
        return False
    tarball = client.get(response.json()["versions"]["1.0.0"]["dist"]["tarball"]).expect(200).body
    with tarfile.open(fileobj=io.BytesIO(tarball)) as archive:
        file = archive.extractfile("package/text")
        return file is not None and file.read().decode() == text


main(guard, write, read, older="6.9.2")
