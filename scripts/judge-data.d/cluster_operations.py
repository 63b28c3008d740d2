"""The operations on the cluster, its users and its nodes. None of them changes the machine, or leaves it."""

from operation import call, command, request
from steps import (
    FIRST_LOGIN,
    INVITATION,
    PASSWORD,
    SIGN_UP,
    as_user,
    end_own_session,
    make_certificate,
    make_key,
    make_secrets,
    restart_agent,
    upload,
)

ONE_NODE = "there is only one node"
ALONE = "`pm dev` takes no other node"
TOKEN = '{"name": "token$n", "role": "viewer", "whole_cluster": true, "hash": "$session_hash"}'
KEY = '{"public_key": "$public_key", "user": "user$n"}'
CERTIFICATE = '{"chain": $chain, "key": $key}'
ADD_CHANNEL = call("POST /v1/channels", '{"kind": "webhook", "address": "$forge/$n", "scope": "cluster"}')
ADD_REGISTRY = "pm workspace registry add registry$n.localhost --username judge <<< password$n"
ADD_OFFER = "pm service offer add offer$n --plugin paasmaker.service.s3bucket --host $buckets --user judge <<< key"
NODE = '{"name": "other", "address": "127.0.0.1", "api": "$forge", "key": "other", "roles": ["heart"]}'
UNDRAIN = "pm node undrain $node"

USERS = [
    request("POST /v1/people", INVITATION, prepare=[make_secrets]),
    request("POST /v1/invitations/user", '{"invitation": "invitation$n"}', prepare=SIGN_UP[:-1]),
    request("POST /v1/sessions", FIRST_LOGIN, prepare=SIGN_UP[:-1]),
    command("PUT /v1/roles", "pm user role user$n viewer", prepare=SIGN_UP),
    command("DELETE /v1/people/{person}", "pm user remove user$n --yes", prepare=SIGN_UP),
    command("DELETE /v1/sessions/current", as_user("DELETE /v1/sessions/current"), name="logging out", prepare=SIGN_UP),
    command(
        "DELETE /v1/account/sessions",
        as_user("DELETE /v1/account/sessions"),
        name="ending other sessions",
        prepare=SIGN_UP,
    ),
    command("DELETE /v1/account/sessions/{session}", end_own_session, name="ending a session", prepare=SIGN_UP),
    command(
        "PUT /v1/account/second-factor",
        as_user("PUT /v1/account/second-factor", f'{{"password": "{PASSWORD}"}}'),
        name="removing the second factor",
        prepare=SIGN_UP,
    ),
    request("POST /v1/sessions/tickets"),
    request("PUT /v1/provider", "{}"),
    request("PUT /v1/login-policy", '{"requires_second_factor": false}'),
    request("POST /v1/tokens", TOKEN, prepare=[make_secrets]),
    command(
        "DELETE /v1/tokens/{token}",
        "pm user token revoke token$n",
        prepare=[make_secrets, call("POST /v1/tokens", TOKEN)],
    ),
    request("POST /v1/ssh-keys", KEY, prepare=[*SIGN_UP, make_key]),
    request(
        "DELETE /v1/ssh-keys/{key}", path={"key": "$made"}, prepare=[*SIGN_UP, make_key, call("POST /v1/ssh-keys", KEY)]
    ),
]

WORKSPACES = [
    command("POST /v1/workspaces", "pm workspace create team$n"),
    command("DELETE /v1/workspaces/{workspace}", "pm workspace delete default", refusal="it has applications"),
    command(
        "PUT /v1/workspaces/{workspace}/limits",
        "pm workspace limit default --instances 1",
        finish=["pm workspace limit default --instances none"],
    ),
    command("PUT /v1/workspaces/{workspace}/settings", "pm workspace set default --env REGION=north", is_ordinary=True),
    command("POST /v1/workspaces/{workspace}/registries", ADD_REGISTRY),
    command(
        "DELETE /v1/workspaces/{workspace}/registries/{registry}",
        "pm workspace registry remove registry$n.localhost",
        prepare=[ADD_REGISTRY],
    ),
    command("PUT /v1/offers/{offer}", ADD_OFFER, name="`pm service offer add`"),
    command("POST /v1/offers/{offer}/check", "pm service offer check buckets"),
    command("DELETE /v1/offers/{offer}", "pm service offer remove buckets", refusal="the application uses it"),
]

NOTIFICATIONS = [
    command("POST /v1/channels", "pm notify add webhook --app $application <<< $forge/$n"),
    request("POST /v1/channels/{channel}/test", path={"channel": "$made"}, prepare=[ADD_CHANNEL]),
    request("DELETE /v1/channels/{channel}", path={"channel": "$made"}, prepare=[ADD_CHANNEL]),
    request("PUT /v1/heartbeat", '{"url": "$forge/heartbeat"}'),
    request("PUT /v1/mail-server", '{"url": "smtp://$forge_address", "from": "judge@example.com"}'),
]

HOSTNAMES = [
    request("POST /v1/hostnames/certificates", CERTIFICATE, prepare=[make_certificate]),
    request(
        "DELETE /v1/hostnames/certificates/{hostname}",
        path={"hostname": "certified.localhost"},
        prepare=[make_certificate, call("POST /v1/hostnames/certificates", CERTIFICATE)],
    ),
    request("PUT /v1/hostnames/authority", '{"authority": null}'),
    request(
        "PUT /v1/hostnames/zones/{hostname}",
        '{"provider": {"cloudflare": {}}, "endpoint": "$forge", "secret": "token$n"}',
        {"hostname": "zone.localhost"},
        refusal="the provider has no such zone",
    ),
    request(
        "DELETE /v1/hostnames/zones/{hostname}", path={"hostname": "zone.localhost"}, refusal="there is no such zone"
    ),
    command(
        "PUT /v1/cluster/hostnames/{hostname}",
        "pm cluster hostname new.localhost",
        finish=["pm cluster hostname localhost"],
    ),
    command(
        "DELETE /v1/cluster/hostnames/{hostname}",
        "pm cluster hostname --forget old.localhost",
        prepare=["pm cluster hostname old.localhost", "pm cluster hostname localhost"],
    ),
]

# Nodes send these. An administrator may too, but has nothing valid to say in some of them.
BETWEEN_NODES = [
    request("POST /v1/clock", "{}"),
    request("POST /v1/reports", '{"node": $node}'),
    request("POST /v1/certificates", '{"signing_request": ""}', refusal="only nodes have certificates"),
    request("POST /v1/join", f'{{"description": {NODE}, "secret": "", "signing_request": ""}}', refusal=ALONE),
    request("POST /v1/nodes", "{}", refusal="the judge describes no node"),
    request("PUT /v1/nodes/{node}/tunnel", '{"is_encrypting": false, "plain_ports": []}'),
    command("POST /v1/jobs/{job}/log", "POST /v1/jobs/$job/log?offset=0", refusal="the job has ended"),
    command("POST /v1/replicas/jobs/{job}/log", "POST /v1/replicas/jobs/$job/log?offset=0&term=1"),
    request("POST /v1/replicas/logs/search", '{"application": $id, "search": {}}'),
    command(
        "PUT /v1/replicas/packages/{digest}",
        upload("PUT /v1/replicas/packages/$digest"),
        name="`PUT /v1/replicas/packages/{digest}`",
    ),
]

BACKUPS = [
    request("PUT /v1/cluster/backups/risk", '{"is_accepted": true}'),
    command(
        "PUT /v1/backups/bucket",
        "pm cluster bucket s3://backups/cluster --endpoint $buckets --access-key judge <<< secret key",
    ),
    request("POST /v1/cluster/backups", "{}", refusal="`pm dev` is backed up by copying its directory"),
    request("DELETE /v1/cluster/backups/schedule"),
    request(
        "POST /v1/backups/unknown",
        '{"application": $id, "service": "db", "object": "none"}',
        refusal="the bucket has no unknown backup",
    ),
]

NODES = [
    request("POST /v1/cluster/join-tokens", '{"roles": ["heart"], "ttl": 60000}', refusal=ALONE),
    request("POST /v1/cluster/network", '{"manages_records": false}'),
    request("PUT /v1/nodes/{node}/addresses", '{"addresses": ["127.0.0.1"]}'),
    request("POST /v1/nodes/{node}/runtimes", '{"names": ["nothing"]}', refusal="the judge installs nothing"),
    command("POST /v1/cluster/isolation", "pm cluster isolate exempt $application --system-calls", is_ordinary=True),
    request("POST /v1/cluster/moves", '{"instance": $instance, "to": $node}', refusal=ONE_NODE),
    request("POST /v1/cluster/rebalancing"),
    request("DELETE /v1/cluster/members/{node}", refusal=ONE_NODE),
    request("DELETE /v1/nodes/{node}", refusal=ONE_NODE),
    request("POST /v1/nodes/{node}/readmit"),
    command("POST /v1/nodes/{node}/undrain", UNDRAIN),
    command("POST /v1/nodes/{node}/drain", "pm node drain $node --detach", finish=[UNDRAIN]),
    request("POST /v1/nodes/{node}/drain", finish=[UNDRAIN]),
    request("POST /v1/nodes/{node}/stop-workers"),
    request("POST /v1/shutdowns", '{"node": $node}', finish=[restart_agent]),
]

CLUSTER_OPERATIONS = [*USERS, *WORKSPACES, *NOTIFICATIONS, *HOSTNAMES, *BETWEEN_NODES, *BACKUPS, *NODES]
