"""Checks Synapse: each text is a room, with its state in the database and an upload on disk."""

import os
from urllib.parse import quote

from client import Client, main, require

API = "/_matrix/client/v3"
# The state event that links a room to its upload.
UPLOAD_EVENT = "com.example.upload"


def sign_in() -> tuple[Client, str]:
    """The administrator's client, and the server's name."""
    client = Client()
    login = {
        "type": "m.login.password",
        "identifier": {"type": "m.id.user", "user": os.environ["ADMIN_USER"]},
        "password": os.environ["ADMIN_PASSWORD"],
    }
    session = client.post(f"{API}/login", json=login).expect(200).json()
    address = session["well_known"]["m.homeserver"]["base_url"]
    require(address.startswith(client.url), "clients are sent to another address")
    client.headers["Authorization"] = f"Bearer {session['access_token']}"
    user = client.get(f"/_synapse/admin/v2/users/{session['user_id']}").expect(200).json()
    require(user["admin"], "not an administrator")
    emails = [entry["address"] for entry in user["threepids"]]
    require(emails == [os.environ["ADMIN_EMAIL"]], "the administrator has another email address")
    return client, session["user_id"].partition(":")[2]


def guard() -> None:
    visitor = Client()
    account = {"username": "visitor", "password": "long-enough-1"}
    visitor.post(f"{API}/register", json=account).expect(403)
    visitor.post(f"{API}/register?kind=guest", json={}).expect(403)
    visitor.post(f"{API}/createRoom", json={}).expect(401)
    visitor.post("/_matrix/media/v3/upload", body=b"guard").expect(401)
    visitor.get("/_matrix/federation/v1/version").expect(404)


def write(text: str) -> None:
    client, _ = sign_in()
    upload = client.post("/_matrix/media/v3/upload", body=text.encode()).expect(200).json()
    room = {"room_alias_name": text, "initial_state": [{"type": UPLOAD_EVENT, "content": upload}]}
    client.post(f"{API}/createRoom", json=room).expect(200)


def read(text: str) -> bool:
    client, server = sign_in()
    alias = client.get(f"{API}/directory/room/{quote(f'#{text}:{server}')}").expect(200, 404)
    if alias.status == 404:
        return False
    upload = client.get(f"{API}/rooms/{alias.json()['room_id']}/state/{UPLOAD_EVENT}").expect(200)
    media = upload.json()["content_uri"].removeprefix("mxc://")
    file = client.get(f"/_matrix/client/v1/media/download/{media}").expect(200)
    require(file.text == text, "the file has other content")
    return True


main(guard, write, read, older="1.162.0")
