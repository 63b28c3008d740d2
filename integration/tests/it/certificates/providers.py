"""DNS providers with one zone: `providers.py PORT` serves Cloudflare and Hetzner there, and Route 53 on the next port.

`/history` lists the values of the zone's challenge after each change.
"""

import itertools
import logging
import sys

import boto3
from flask import Flask, abort, jsonify, make_response, request
from moto.route53.models import Route53Backend
from moto.server import ThreadedMotoServer

ZONE = "example.test"
NAME = f"_acme-challenge.{ZONE}"
FOREIGN = '"foreign"'
port = int(sys.argv[1])
logging.disable(logging.INFO)
app = Flask(__name__)
history: list[str] = []
cloudflare = {"1": FOREIGN}
hetzner = [FOREIGN]
polls = itertools.count(1)


def refuse(status: int, message: str) -> None:
    error = {"message": message}
    abort(make_response({"success": False, "errors": [error], "error": error}, status))


@app.before_request
def authenticate() -> None:
    if request.path != "/history" and request.headers.get("Authorization") != "Bearer right-4711":
        refuse(403, "Invalid access token")


@app.get("/history")
def list_history():
    return jsonify(history)


@app.get("/zones")
def cloudflare_zones():
    return {"success": True, "result": [{"id": "z"}] if request.args["name"] == ZONE else []}


@app.get("/zones/z/dns_records")
def cloudflare_records():
    assert request.args.to_dict() == {"type": "TXT", "name": NAME}
    return {"success": True, "result": [{"id": id, "content": value} for id, value in cloudflare.items()]}


@app.post("/zones/z/dns_records")
@app.delete("/zones/z/dns_records/<id>")
def cloudflare_change(id: str | None = None):
    if id:
        del cloudflare[id]
    else:
        assert (request.json["type"], request.json["name"]) == ("TXT", NAME)
        cloudflare["2"] = request.json["content"]
    history.append("cloudflare: " + " ".join(cloudflare.values()))
    return {"success": True, "result": {}}


@app.get(f"/zones/{ZONE}/rrsets/_acme-challenge/TXT")
def hetzner_records():
    return {"rrset": {"records": [{"value": value} for value in hetzner]}}


@app.post("/zones/<zone>/rrsets/_acme-challenge/TXT/actions/<verb>")
def hetzner_change(zone: str, verb: str):
    if zone != ZONE:
        refuse(404, "zone not found")
    {"add_records": hetzner.append, "remove_records": hetzner.remove}[verb](request.json["records"][0]["value"])
    return {"action": {"id": 7, "status": "running"}}, 201


@app.get("/actions/7")
def hetzner_action():
    # With one poll per second, two changes outlast the client's default timeout of 15 seconds.
    if next(polls) % 9:
        return {"action": {"id": 7, "status": "running"}}
    history.append("hetzner: " + " ".join(hetzner))
    return {"action": {"id": 7, "status": "success"}}


ThreadedMotoServer("127.0.0.1", port + 1, verbose=False).start()
route53 = boto3.client(
    "route53", "us-east-1", endpoint_url=f"http://127.0.0.1:{port + 1}", aws_access_key_id="a", aws_secret_access_key="b"
)
zone_id = route53.create_hosted_zone(Name=ZONE, CallerReference="1")["HostedZone"]["Id"]
record = {"Name": NAME, "Type": "TXT", "TTL": 300, "ResourceRecords": [{"Value": FOREIGN}]}
route53.change_resource_record_sets(
    HostedZoneId=zone_id, ChangeBatch={"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]}
)
change = Route53Backend.change_resource_record_sets


def change_and_note(backend, zone, changes):
    change(backend, zone, changes)
    (values,) = (one.records for one in backend.get_hosted_zone(zone).rrsets if one.name == f"{NAME}.")
    history.append("route53: " + " ".join(values))


Route53Backend.change_resource_record_sets = change_and_note
app.run("127.0.0.1", port)
