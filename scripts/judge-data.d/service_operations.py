"""The operations on an application's services and their backups."""

from operation import call, command, request
from steps import export, import_export, note_time, wait_for_databases

NEW = {"needs_new_application": True}
BACK_UP = "pm service backup $application db"
BACK_UP_ALL = "pm service backup $application --all"
DETACH = "pm service detach $application db"
ADD_MYSQL = "pm service create $application stock --plugin mysql"
ADD_DIRECTORY = "pm service create $application reports --plugin filesystem"
BEGIN_IMPORT = call("POST ~/services/{service}/imports", service="stock")
ONE_NODE = "there is only one node"

SERVICES = [
    command("POST /v1/services", ADD_DIRECTORY, is_ordinary=True),
    request("PUT ~/services/{service}", '{"plugin": "paasmaker.service.filesystem"}', {"service": "reports"}),
    command("POST ~/services/{service}/revealed-credentials", "pm service show $application db --credentials"),
    command("POST ~/services/{service}/password", "pm service rotate $application db"),
    command("POST ~/services/{service}/detach", DETACH),
    command("DELETE ~/services/{service}", "pm service delete $application db --yes", refusal="the service is in use"),
    request("POST ~/services/{service}/delete-without-backup"),
    command("POST ~/services/{service}/restart", "pm service restart $application db"),
    command("POST ~/services/{service}/restart", "pm service restart $application redis"),
    command(
        "DELETE ~/services/{service}/read-only-password",
        "pm service revoke $application db",
        prepare=["pm service shell $application db --read-only <<< SELECT 1;"],
    ),
    request("DELETE ~/services/{service}/sessions/{number}", path={"number": "1"}, refusal="no session is open"),
    request("POST ~/services/{service}/move", '{"node": $node}', refusal=ONE_NODE),
    request(
        "PUT ~/services/{service}/standby",
        '{"wanted": true}',
        finish=[call("PUT ~/services/{service}/standby", '{"wanted": false}'), wait_for_databases],
    ),
    request(
        "PUT ~/services/{service}/standby/takeover", '{"automatic": false}', refusal="PostgreSQL has no such choice"
    ),
    request("POST ~/services/{service}/takeover", refusal="there is no standby"),
    request("POST ~/losses/accept", '{"until": 0}'),
    command("DELETE ~/earlier-assets", "pm release purge $application"),
    request("POST ~/services/{service}/upgrade", "{}"),
    request("DELETE ~/services/{service}/upgrade"),
]

BACKUPS = [
    command("POST ~/services/{service}/backups", BACK_UP),
    request("POST ~/services/{service}/temporary-backups", '{"occasion": "import"}'),
    command("POST ~/backup-sets", BACK_UP_ALL),
    command("PUT ~/services/{service}/plan", "pm service backup $application db --every 12h --keep 2"),
    command(
        "DELETE ~/services/{service}/backups/{number}",
        "pm service backup $application db --delete 1 --yes",
        prepare=[BACK_UP],
        **NEW,
    ),
    request("DELETE ~/services/{service}/backups/{number}", path={"number": "1"}, prepare=[BACK_UP]),
    request(
        "PUT ~/services/{service}/recovery", '{"to": $time}', prepare=[note_time], refusal="the archive has not begun"
    ),
    command("POST ~/services/{service}/restore", "pm service restore $application db", prepare=[BACK_UP]),
    command("POST ~/services/{service}/restore", "pm service restore $application db --yes", prepare=[BACK_UP]),
    request("POST ~/services/{service}/restore", "{}", prepare=[BACK_UP]),
    command(
        "POST ~/services/{service}/uploads",
        "pm service restore $application db --file $export --yes",
        prepare=[export("db")],
    ),
    command(
        "POST ~/services/{service}/backups/{number}/restore-files",
        "pm service restore $application reports --path . --yes",
        prepare=[ADD_DIRECTORY, "pm service backup $application reports"],
        **NEW,
    ),
    command("POST ~/backup-sets/restore", "pm service restore $application --all --yes", prepare=[BACK_UP_ALL]),
    command(
        "POST ~/services/{service}/content",
        import_export("redis"),
        name="`pm service import redis`",
        prepare=[export("redis")],
    ),
    request("POST ~/services/{service}/imports", path={"service": "stock"}, prepare=[ADD_MYSQL], **NEW),
    request(
        "POST ~/services/{service}/imports/{number}",
        path={"service": "stock", "number": "$made"},
        prepare=[ADD_MYSQL, BEGIN_IMPORT],
        **NEW,
    ),
    request(
        "DELETE ~/services/{service}/imports/{number}",
        path={"service": "stock", "number": "$made"},
        prepare=[ADD_MYSQL, BEGIN_IMPORT],
        **NEW,
    ),
]

SERVICE_OPERATIONS = [*SERVICES, *BACKUPS]
