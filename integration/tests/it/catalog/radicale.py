"""Checks Radicale: each text is an event in a calendar of the first user."""

import os

from client import Client, main, require

EVENT = """BEGIN:VCALENDAR
VERSION:2.0
PRODID:-//Paasmaker//Check//EN
BEGIN:VEVENT
UID:{text}
DTSTAMP:20260101T090000Z
DTSTART:20260101T100000Z
SUMMARY:{text}
END:VEVENT
END:VCALENDAR
"""


def sign_in() -> tuple[Client, str]:
    """The first user's client, and the path of the calendar."""
    user = os.environ["ADMIN_USER"]
    client = Client(auth=(user, os.environ["ADMIN_PASSWORD"]))
    client.request("PROPFIND", f"/{user}/").expect(207)
    return client, f"/{user}/check/"


def guard() -> None:
    user = os.environ["ADMIN_USER"]
    # Without a list of users, Radicale would accept any name and password.
    for visitor in Client(), Client(auth=("visitor", "secret")), Client(auth=(user, "wrong")):
        for owner in user, "visitor":
            visitor.request("MKCALENDAR", f"/{owner}/guard/").expect(401)


def write(text: str) -> None:
    client, calendar = sign_in()
    if client.request("PROPFIND", calendar).status == 404:
        client.request("MKCALENDAR", calendar).expect(201)
    client.put(f"{calendar}{text}.ics", body=EVENT.format(text=text).encode()).expect(201, 204)


def read(text: str) -> bool:
    client, calendar = sign_in()
    event = client.get(f"{calendar}{text}.ics").expect(200, 404)
    if event.status == 404:
        return False
    require(f"SUMMARY:{text}" in event.text, "the event has another summary")
    return True


main(guard, write, read, older="3.9.3")
