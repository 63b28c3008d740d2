"""Uploads, deploys and deletes an application with nothing but a client that was generated from /v1/openapi.json.

Arguments: the login file, the router's address, and the directory of the application `hello`.
"""

import hashlib
import io
import json
import pathlib
import sys
import tarfile
import urllib.request
import uuid

import httpx
from paasmaker import AuthenticatedClient, models
from paasmaker.api.applications import delete_application, get_application, get_applications
from paasmaker.api.deployments import post_deployments
from paasmaker.api.jobs import get_job, get_job_log
from paasmaker.api.packages import head_package, put_package
from paasmaker.api.workspaces import delete_workspace, get_workspaces, post_workspaces
from paasmaker.types import File

login, router, directory = json.loads(pathlib.Path(sys.argv[1]).read_text()), sys.argv[2], pathlib.Path(sys.argv[3])
url = login["current"]
client = AuthenticatedClient(
    base_url=url,
    token=login["clusters"][url]["token"],
    # Longer than a watch.
    timeout=httpx.Timeout(60),
    raise_on_unexpected_status=True,
)


def new_key():
    return str(uuid.uuid4())


def finished(started):
    """Follows a job to its end."""
    generation = 0
    while True:
        view = get_job.sync(started.job, client=client, after=generation)
        if view is None:
            continue
        assert isinstance(view, models.JobView), view
        if view.job.state in ("succeeded", "failed", "aborted"):
            assert view.job.state == "succeeded", view
            return view
        generation = view.generation


def page():
    request = urllib.request.Request(f"http://{router}/", headers={"Host": "web.hello.trial.localhost"})
    with urllib.request.urlopen(request) as answer:
        return answer.read()


packed = io.BytesIO()
with tarfile.open(fileobj=packed, mode="w:gz") as archive:
    archive.add(directory, arcname=".")
package = packed.getvalue()
digest, half = hashlib.sha256(package).hexdigest(), len(package) // 2


def upload(begin, end):
    body = File(payload=io.BytesIO(package[begin:end]))
    return put_package.sync_detailed(
        digest, client=client, body=body, upload_offset=begin, upload_length=len(package)
    )


answer = upload(0, half)
assert (answer.status_code, answer.headers["Upload-Offset"]) == (202, str(half)), answer
answer = head_package.sync_detailed(digest, client=client)
assert (answer.status_code, answer.headers["Upload-Offset"]) == (404, str(half)), answer
assert upload(half, None).status_code == 201
assert head_package.sync_detailed(digest, client=client).status_code == 200

workspace = models.CreateWorkspace(name="Trial", stub="trial")
made = post_workspaces.sync(client=client, body=workspace, idempotency_key=new_key())
assert made in get_workspaces.sync(client=client), made

key = new_key()
request = models.DeployRequest(
    workspace="trial", manifest=(directory / "manifest.yml").read_text(), source=digest, promote=True
)
started = post_deployments.sync(client=client, body=request, idempotency_key=key)
assert isinstance(started, models.JobStarted), started
again = post_deployments.sync(client=client, body=request, idempotency_key=key)
assert again.job == started.job, again
finished(started)
log = get_job_log.sync_detailed(started.job, client=client)
assert (log.parsed, log.headers["PM-Log-End"]) == ("", "true"), log
assert page() == (directory / "site/index.html").read_bytes()
[application] = get_applications.sync(client=client, workspace="trial", name="hello")
assert (application.id, application.current) == (started.application, 1), application
[instance] = application.versions[0].instance_types[0].instances
assert (instance.state, instance.failure) == ("running", None), instance

refused = delete_workspace.sync("trial", client=client, idempotency_key=new_key())
assert isinstance(refused, models.Problem), refused
finished(delete_application.sync(application.id, client=client, idempotency_key=new_key()))
gone = get_application.sync(application.id, client=client)
assert gone.code == "application_not_found", gone
# The deleted application could still be brought back.
assert delete_workspace.sync("trial", client=client, idempotency_key=new_key()).code == "consent_required"
deleted = delete_workspace.sync_detailed("trial", client=client, idempotency_key=new_key(), pm_confirms="yes")
assert deleted.status_code == 204, deleted
