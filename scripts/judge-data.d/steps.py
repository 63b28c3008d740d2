"""The steps that take more than one command or request."""

import base64
import hashlib
import io
import json
import tarfile
import time
from collections.abc import Callable

from application import NUMBERS, RECOVERY_SECONDS, Application, Step
from cluster import JudgeError, Outcome, wait_until
from operation import call

DONE = Outcome(is_success=True, text="")
PASSWORD = "four quite unrelated words"
HOOK_SECRET = "the-secret-of-the-webhook"


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def remember(placeholder: str, path: str, key: str) -> Step:
    """Makes a key of the last entry in a list of the API a placeholder."""

    def step(application: Application) -> Outcome:
        entries = application.cluster.get(application.fill(path))
        if not entries:
            raise JudgeError(f"{path} is empty")
        application.values[placeholder] = entries[-1][key]
        return DONE

    return step


def edit_code(application: Application) -> Outcome:
    (application.project / "edition.txt").write_text(str(next(NUMBERS)))
    return DONE


def rename_worker(application: Application) -> Outcome:
    file = application.project / ("manifest.yml" if application.variant.has_manifest else "Procfile")
    file.write_text(file.read_text().replace("worker", "jobs"))
    return DONE


def git(application: Application, *arguments: str) -> Outcome:
    """Runs git for the project. Its repository is the one on the forge, so the project has no `.git`."""
    login = base64.b64encode(f"judge:{application.cluster.token}".encode()).decode()
    environment = {
        "GIT_DIR": f"{application.project}.git",
        "GIT_WORK_TREE": str(application.project),
        "GIT_CONFIG_GLOBAL": "/dev/null",
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": "http.extraHeader",
        "GIT_CONFIG_VALUE_0": f"Authorization: Basic {login}",
    }
    command = ["git", "-c", "user.name=judge", "-c", "user.email=judge@localhost", *arguments]
    return application.cluster.run(command, environment=environment)


def commit(application: Application) -> Outcome:
    edit_code(application)
    git(application, "init", "--quiet", "--initial-branch", "main").require()
    git(application, "add", "--all").require()
    return git(application, "commit", "--quiet", "--message", "Edit").require()


def push(application: Application) -> Outcome:
    url = f"http://127.0.0.1:{application.cluster.api_port}/git/default/{application.name}.git"
    outcome = git(application, "push", url, "main")
    return Outcome(outcome.is_success, outcome.text, lambda: "push_rejected")


def send_webhook(application: Application) -> Outcome:
    """Reports the newest commit as GitLab would, and waits for the job that follows."""
    last_job = application["job"]
    newest = git(application, "rev-parse", "HEAD").text.strip()
    project = {"path_with_namespace": application.name}
    body = json.dumps({"object_kind": "push", "ref": "refs/heads/main", "after": newest, "project": project}).encode()
    headers = {"X-Gitlab-Event": "Push Hook", "X-Gitlab-Token": HOOK_SECRET}
    outcome = application.cluster.request(application.fill("POST /v1/hooks/$id"), body, headers)
    if outcome.is_success and not wait_until(lambda: application["job"] != last_job, 30):
        raise JudgeError("the webhook started no job")
    return outcome


def open_pull_request(application: Application) -> Outcome:
    """Reports the main branch as merge request 1, as GitLab would, and waits for its result."""
    request = {"iid": 1, "action": "open", "source_branch": "main", "source_project_id": 1, "target_project_id": 1}
    body = json.dumps({"project": {"path_with_namespace": application.name}, "object_attributes": request}).encode()
    headers = {"X-Gitlab-Event": "Merge Request Hook", "X-Gitlab-Token": HOOK_SECRET}
    outcome = application.cluster.request(application.fill("POST /v1/hooks/$id"), body, headers)

    repository = application.fill("/v1/applications/$id/repository")
    if outcome.is_success and not wait_until(lambda: not application.cluster.get(repository)["waiting"], 180):
        raise JudgeError("the pull request got no result")
    return outcome


def upload(line: str) -> Step:
    """Sends the project as a package, whose digest and size become `$digest` and `$size`."""

    def step(application: Application) -> Outcome:
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for file in application.project.iterdir():
                archive.add(file, file.name)
        package = buffer.getvalue()

        application.values |= {"digest": digest(package), "size": len(package)}
        headers = {"Content-Type": "application/octet-stream", "Upload-Offset": "0", "Upload-Length": str(len(package))}
        return application.cluster.request(application.fill(line), package, headers)

    return step


def export(service: str) -> Step:
    """Writes the service's data to the file `$export`."""

    def step(application: Application) -> Outcome:
        file = application.cluster.directory / f"{application.name}.{service}"
        application.values["export"] = file
        script = '"$0" service export "$1" "$2" >"$3"'
        program = str(application.cluster.program)
        return application.cluster.run(["sh", "-c", script, program, application.name, service, str(file)])

    return step


def import_export(service: str) -> Callable[[Application], Outcome]:
    def step(application: Application) -> Outcome:
        with open(str(application["export"]), errors="surrogateescape", newline="") as file:
            return application.cluster.pm(["service", "import", application.name, service], file.read())

    return step


def note_time(application: Application) -> Outcome:
    application.values["time"] = int(time.time() * 1000)
    return DONE


def wait_for_jobs(application: Application) -> Outcome:
    application.wait_for_jobs()
    return DONE


def wait_for_databases(application: Application) -> Outcome:
    """A database that is restarting looks empty. If it stays so, the trial reports the loss."""
    wait_until(lambda: not application.incomplete_stores("/services"), RECOVERY_SECONDS)
    return DONE


def restart_agent(application: Application) -> Outcome:
    """Stops the agent and all applications, and starts it again, as a reboot does."""
    application.cluster.stop()
    application.cluster.start()
    application.cluster.wait_until_ready()
    return DONE


def make_key(application: Application) -> Outcome:
    """Makes `$public_key`, a valid key for SSH."""
    fields = [b"ssh-ed25519", hashlib.sha256(application.fill("$n").encode()).digest()]
    key = b"".join(len(field).to_bytes(4, "big") + field for field in fields)
    application.values["public_key"] = f"ssh-ed25519 {base64.b64encode(key).decode()}"
    return DONE


def make_certificate(application: Application) -> Outcome:
    """Makes `$chain` and `$key` as JSON strings, for the hostname `certified.localhost`."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out chain.pem"
    subject = ["-subj", "/CN=certified.localhost", "-addext", "subjectAltName=DNS:certified.localhost"]
    application.cluster.run([*command.split(), *subject]).require()
    for name in ("chain", "key"):
        application.values[name] = json.dumps((application.cluster.directory / f"{name}.pem").read_text())
    return DONE


def make_secrets(application: Application) -> Outcome:
    """Makes `$invitation_hash` and `$session_hash`, the digests of `invitation$n` and `session$n`."""
    for name in ("invitation", "session"):
        application.values[f"{name}_hash"] = digest(application.fill(f"{name}$n").encode())
    return DONE


INVITATION = '{"name": "user$n", "hash": "$invitation_hash", "ttl": 600000, "role": {"role": "admin"}}'
FIRST_LOGIN = json.dumps(
    {"hash": "$session_hash", "proof": {"invitation": {"invitation": "invitation$n", "new_password": PASSWORD}}}
)
# Creates `user$n`, whose session has the token `session$n`.
SIGN_UP = [make_secrets, call("POST /v1/people", INVITATION), call("POST /v1/sessions", FIRST_LOGIN)]


def as_user(line: str, body: str = "") -> Step:
    """Sends a request in the session of `user$n`."""

    def step(application: Application) -> Outcome:
        headers = {"Authorization": application.fill("Bearer session$n")}
        return application.cluster.request(application.fill(line), body.encode() or None, headers)

    return step


def end_own_session(application: Application) -> Outcome:
    account = json.loads(application.run(as_user("GET /v1/account")).require().text)
    return application.run(as_user(f"DELETE /v1/account/sessions/{account['sessions'][0]['id']}"))


def ask_to_end_protection(application: Application) -> Outcome:
    """Sends a request that has to wait for an approver. Its number becomes `$approval`."""
    application.run(call("DELETE ~/protection"))
    return application.run(remember("approval", "/v1/approvals", "number"))


def approve(application: Application) -> Outcome:
    proof = {"password": {"name": "user$n", "password": PASSWORD}}
    login = json.dumps({"hash": digest(f"approval{next(NUMBERS)}".encode()), "proof": proof})
    return application.run(call("POST /v1/approvals/{approval}", login))


PROTECT = "pm protect $application --approver user$n"
# While an application is protected, changes of the cluster wait for an approver.
END_PROTECTION = [ask_to_end_protection, approve, call("DELETE ~/protection")]
