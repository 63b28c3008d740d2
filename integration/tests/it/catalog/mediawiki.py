"""Checks MediaWiki: each text is an uploaded image, and the page that describes it."""

import os
import struct
import zlib
from typing import Any

from client import Client, main, require


def api(client: Client, files: dict[str, tuple[str, bytes]] | None = None, **form: str) -> Any:
    form |= {"format": "json", "formatversion": "2"}
    return client.post("/api.php", form=form, files=files).expect(200).json()


def token(client: Client, kind: str) -> str:
    tokens = api(client, action="query", meta="tokens", type=kind)["query"]["tokens"]
    return str(tokens[f"{kind}token"])


def sign_in() -> Client:
    client = Client()
    form = {"username": os.environ["ADMIN_USER"], "password": os.environ["ADMIN_PASSWORD"]}
    form |= {"logintoken": token(client, "login"), "loginreturnurl": client.url}
    reply = api(client, None, action="clientlogin", **form)
    require(reply.get("clientlogin", {}).get("status") == "PASS", f"could not sign in: {reply}")
    return client


def image(text: str) -> bytes:
    """A PNG with one row, whose gray values are the bytes of the text."""
    header = struct.pack(">IIBBBBB", len(text), 1, 8, 0, 0, 0, 0)
    chunks = [b"IHDR" + header, b"IDAT" + zlib.compress(b"\0" + text.encode()), b"IEND"]
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk))
        for chunk in chunks
    )


def guard() -> None:
    visitor = Client()
    installer = visitor.get("/mw-config/index.php").expect(200, 404)
    require("config-page" not in installer.text, "the installer is open")
    registration = visitor.get("/index.php?title=Special:CreateAccount").expect(200)
    require("wpCreateaccount" not in registration.text, "registration is open")
    edit = api(visitor, action="edit", title="Guard", text="guard", token="+\\")
    require(edit.get("error", {}).get("code") == "readapidenied", f"the wiki is open: {edit}")


def write(text: str) -> None:
    client, name = sign_in(), f"Check-{text}.png"
    form = {"filename": name, "text": text, "token": token(client, "csrf")}
    reply = api(client, {"file": (name, image(text))}, action="upload", ignorewarnings="1", **form)
    require(reply.get("upload", {}).get("result") == "Success", f"could not upload: {reply}")


def read(text: str) -> bool:
    client, title = sign_in(), f"File:Check-{text}.png"
    reply = api(client, action="query", titles=title, prop="imageinfo", iiprop="url")
    page = reply["query"]["pages"][0]
    if page.get("missing"):
        return False
    description = client.get(f"/index.php?title={title}&action=raw").expect(200)
    require(description.text == text, "the page has another text")
    address = page["imageinfo"][0]["url"]
    require(client.get(address).expect(200).body == image(text), "the file has other content")
    Client().get(address).expect(403)
    return True


main(guard, write, read)
