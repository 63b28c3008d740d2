"""The operations on an application's code, releases, instances and settings."""

from operation import call, command, request
from steps import (
    END_PROTECTION,
    HOOK_SECRET,
    PROTECT,
    SIGN_UP,
    approve,
    ask_to_end_protection,
    commit,
    edit_code,
    open_pull_request,
    push,
    remember,
    rename_worker,
    send_webhook,
    upload,
    wait_for_jobs,
)

ORDINARY = {"is_ordinary": True}
NEW = {"needs_new_application": True}
DEPLOY = [edit_code, "pm deploy $project"]
TRY = [edit_code, "pm deploy $project --no-promote"]
STAGE = [edit_code, "pm --workspace staging deploy $project"]
STAGE_WITH_DATA = ["pm --workspace staging service create $application db --plugin postgres", *STAGE]
ADD_CRON = "pm cron add $application task$n @yearly --command 'sleep 60'"
ADD_DOMAIN = "pm domain add $application shop$n.localhost"
ADD_DRAIN = "pm app log-drain add $application <<< $forge/$n"
CONNECTION = (
    '{"application": "$application", "workspace": "default", "url": "$forge/$application.git", "branch": "main"'
)
CONNECT = [commit, call("POST /v1/repositories", f'{CONNECTION}, "hook_secret": "{HOOK_SECRET}"}}'), wait_for_jobs]
# Nothing is deployed from a branch that does not exist.
CONNECT_IDLY = [commit, "pm repository connect $application $forge/$application.git --branch none --detach"]
WITH_PREVIEWS = "pm repository connect $application $forge/$application.git --pull-requests"
DISCONNECT = "pm repository disconnect $application"

RELEASES = [
    command("POST /v1/deployments", *DEPLOY, **ORDINARY),
    command("POST /v1/deployments", rename_worker, "pm deploy $project", name="`pm deploy` with a renamed type"),
    command("POST ~/builds", "pm deploy --rebuild $application", **ORDINARY),
    command("POST ~/restart", "pm restart $application", **ORDINARY),
    command("POST ~/rollback", "pm rollback $application", prepare=DEPLOY, **NEW, **ORDINARY),
    command("POST ~/code-rollback", "pm rollback $application --code-only", prepare=DEPLOY, **NEW, **ORDINARY),
    command("POST ~/versions/{version}/{action}", *TRY, "pm release promote $application $release", **ORDINARY),
    command(
        "POST ~/versions/{version}/{action}", *TRY, "pm release promote $application $release --no-backup", **ORDINARY
    ),
    command("POST ~/weight", *TRY, "pm release promote $application $release --weight 50%", **ORDINARY),
    command("POST /v1/settings", "pm env set $application LEVEL=debug", **ORDINARY),
    command("POST /v1/settings", "pm env import $application - <<< IMPORTED=yes", **ORDINARY),
    command("POST ~/overrides", "pm set $application memory=900M", **ORDINARY),
    command(
        "POST /v1/definitions",
        "pm app apply - <<< applications: {$application: {variables: {APPLIED: a$n}}}",
        **ORDINARY,
    ),
    command(
        "POST /v1/definitions",
        "pm app apply - --prune <<< applications: {$application: {variables: {APPLIED: a$n}}}",
    ),
    command("POST ~/keep", "pm keep $application reports", **ORDINARY),
    command(
        "POST ~/keep", "pm keep $application uploads --remove", *DEPLOY, prepare=["pm keep $application uploads"], **NEW
    ),
    command(
        "POST /v1/jobs/{job}/abort",
        edit_code,
        "pm deploy $project --detach",
        "pm job abort $job",
        refusal="the job has ended",
    ),
]

INSTANCES = [
    command("PUT ~/scale", "pm scale $application web=2", **ORDINARY),
    command("PUT ~/scale", "pm scale $application worker=1", spoils_application=True, **ORDINARY),
    command("PUT ~/scale", "pm scale $application web=0", "pm scale $application web=1", **ORDINARY),
    request("PUT ~/scale", '{"quantities": {"web": 2}}', **ORDINARY),
    command("POST ~/stop", "pm stop $application", finish=["pm start $application"], **ORDINARY),
    command("POST ~/start", "pm stop $application", "pm start $application", **ORDINARY),
]

PUBLICATIONS = [
    command(
        "POST ~/copies",
        "pm --workspace staging app publish $application --to default --code-only",
        prepare=STAGE,
        **ORDINARY,
    ),
    command(
        "POST ~/publications", "pm --workspace staging app publish $application --to default", prepare=STAGE, **ORDINARY
    ),
    request(
        "POST ~/publications",
        '{"workspace": "default", "with_data": true}',
        {"application": "$application@staging"},
        prepare=STAGE_WITH_DATA,
        spoils_application=True,
    ),
    command(
        "POST ~/publications", "pm app publish $application --to staging --with-data --yes", spoils_application=True
    ),
]

DELETIONS = [
    command("DELETE ~", "pm app delete $application"),
    command("DELETE ~", "pm app delete $application --yes"),
    request("DELETE ~"),
    request("POST ~/delete-without-backup"),
    command(
        "POST /v1/workspaces/{workspace}/undelete", "pm app delete $application --yes", "pm app undelete $application"
    ),
]

REPOSITORIES = [
    command("POST /git/{workspace}/{repository}/git-receive-pack", commit, push, name="`git push`", **ORDINARY),
    command(
        "POST /v1/repositories",
        commit,
        "pm repository connect $application $forge/$application.git",
        finish=[DISCONNECT],
        **ORDINARY,
    ),
    command("POST ~/repository", commit, "pm repository fetch $application", prepare=CONNECT, **NEW, **ORDINARY),
    command("POST /v1/hooks/{application}", commit, send_webhook, name="a forge's webhook", prepare=CONNECT, **NEW),
    command(
        "PUT ~/repository/credentials",
        "pm repository credentials $application --user judge <<< token$n",
        prepare=CONNECT_IDLY,
        finish=[DISCONNECT],
    ),
    command(
        "POST ~/previews", "pm repository previews $application MODE=preview", prepare=CONNECT_IDLY, finish=[DISCONNECT]
    ),
    command(
        "POST ~/repository/previews",
        "pm repository fetch $application --pull-request 1",
        prepare=[*CONNECT, WITH_PREVIEWS, open_pull_request],
        finish=[DISCONNECT],
        **NEW,
    ),
    command("DELETE ~/repository", DISCONNECT, prepare=CONNECT_IDLY, **ORDINARY),
    request("POST /v1/registry-hook", "{}"),
    command("PUT /v1/packages/{digest}", upload("PUT /v1/packages/$digest"), name="`PUT /v1/packages/{digest}`"),
    request(
        "POST /v1/parts",
        '{"parts": [{"digest": "$digest", "size": $size}]}',
        prepare=[upload("PUT /v1/packages/$digest")],
    ),
    command(
        "PUT ~/source/{digest}",
        upload(call("PUT ~/source/{digest}")),
        name="`PUT ~/source/{digest}`",
        refusal="the package is not a list of parts",
    ),
]

SETTINGS = [
    command("POST ~/crons", ADD_CRON, **ORDINARY),
    command("POST ~/crons/remove", "pm cron remove $application task$n", prepare=[ADD_CRON], **ORDINARY),
    command("POST ~/crons/suspend", "pm cron suspend $application invoices", **ORDINARY),
    command("POST ~/crons/resume", "pm cron resume $application invoices", **ORDINARY),
    command("POST ~/cron-runs", "pm cron run $application invoices", **ORDINARY),
    request(
        "POST /v1/cron-runs/{run}/abort",
        path={"run": "$made"},
        prepare=[ADD_CRON, call("POST ~/cron-runs", '{"cron": "task$n"}')],
    ),
    command("PUT ~/domains/{domain}", ADD_DOMAIN, **ORDINARY),
    request("POST ~/domains/{domain}/check", path={"domain": "shop$n.localhost"}, prepare=[ADD_DOMAIN]),
    command(
        "DELETE ~/domains/{domain}", "pm domain remove $application shop$n.localhost", prepare=[ADD_DOMAIN], **ORDINARY
    ),
    command("POST ~/log-drains", ADD_DRAIN, **ORDINARY),
    command(
        "DELETE ~/log-drains/{drain}",
        "pm app log-drain remove $application $drain",
        prepare=[ADD_DRAIN, remember("drain", "/v1/applications/$application/log-drains", "id")],
        **ORDINARY,
    ),
    command(
        "POST ~/rules", "pm route maintenance on $application", "pm route maintenance off $application", **ORDINARY
    ),
    request(
        "POST /v1/entry-tickets",
        '{"application": $id, "next": "/", "origin": "http://web.$application.default.localhost", "state": "judge"}',
        refusal="the application needs no login",
    ),
    command("POST ~/revealed-variables", "pm env get $application QUEUE --type worker", **ORDINARY),
    request("PUT /v1/jobs/{job}/findings", "[]"),
    request("PUT ~/rehearsal-login", '{"header": "Cookie", "value": "session=judge"}'),
    command("DELETE ~/rehearsal-login", "pm release login $application --remove"),
    command("PUT ~/proof-schedule", "pm app recovery $application --every off"),
    command(
        "POST ~/rehearsals",
        "pm release rehearse $application $release",
        prepare=["pm service backup $application --all"],
        refusal="the proof of recovery finds files that no backup has",
    ),
]

PROTECTION = [
    command("PUT ~/protection", PROTECT, prepare=SIGN_UP, clean_up=END_PROTECTION),
    request(
        "DELETE /v1/approvals/{approval}",
        prepare=[*SIGN_UP, PROTECT, ask_to_end_protection],
        clean_up=END_PROTECTION,
    ),
    command(
        "POST /v1/approvals/{approval}",
        approve,
        name="an approval",
        prepare=[*SIGN_UP, PROTECT, ask_to_end_protection],
        clean_up=[call("DELETE ~/protection")],
    ),
    request("DELETE ~/protection", prepare=[*SIGN_UP, PROTECT, ask_to_end_protection, approve]),
    request("PUT /v1/approvers", '{"approvers": ["user$n"]}', prepare=[*SIGN_UP, PROTECT], clean_up=END_PROTECTION),
    command(
        "POST ~/protection/return",
        "pm protect $application --restore 1 --yes",
        prepare=[*SIGN_UP, PROTECT, *DEPLOY],
        clean_up=END_PROTECTION,
        **NEW,
    ),
]

APPLICATION_OPERATIONS = [*RELEASES, *INSTANCES, *PUBLICATIONS, *DELETIONS, *REPOSITORIES, *SETTINGS, *PROTECTION]
