"""The markers, and the private files that lie around in a user's directory."""

import gzip
import re
import secrets
import shlex
from dataclasses import dataclass
from pathlib import Path

from browser import Markers
from cluster import Cluster, JudgeError

# A shorter value could be in a page by chance.
MIN_SECRET_LENGTH = 12
SECRET_VARIABLE = re.compile(r"^\w*(?:SECRET|PASSWORD|TOKEN)\w*=(\S+)$", re.MULTILINE)
URL_PASSWORD = re.compile(r"://[^:/@\s]*:([^@/\s]+)@")
# As in the manual. `pm dev` prints none, because it cannot be restored from a bucket.
SAVED_LINES = """\
BUCKET=s3://backups/cluster
ENDPOINT=https://s3.example.com
ACCESS_KEY=NAME
SECRET_KEY={marker}
CLUSTER=a862302de746346fde40c67536d403aa
PASSPHRASE={marker}
"""


@dataclass(frozen=True)
class PrivateFiles:
    directory: Path
    markers: Markers


def new_marker() -> str:
    """Letters and digits, which no page escapes."""
    return f"marker{secrets.token_hex(12)}"


def secrets_in(environment: str) -> Markers:
    """The secrets in the output of `env`, including those that the cluster has generated."""
    values = SECRET_VARIABLE.findall(environment) + URL_PASSWORD.findall(environment)
    return {value: "secret" for value in values if len(value) >= MIN_SECRET_LENGTH}


def shell(cluster: Cluster, directory: Path, script: str) -> str:
    """Runs commands as a user types them in this directory, and returns their output."""
    preamble = f'pm() {{ {shlex.quote(str(cluster.program))} "$@"; }}; cd {shlex.quote(str(directory))}'
    return cluster.run(["bash", "-ec", f"{preamble}\n{script}"]).require().text


def create_private_files(cluster: Cluster) -> PrivateFiles:
    directory = cluster.directory / "private"
    directory.mkdir()
    dump, backup, lines = new_marker(), new_marker(), new_marker()

    script = f"""
        mkdir ../donor && echo Hello >../donor/index.html
        pm service create donor db --plugin postgres
        pm deploy ../donor
        pm service shell donor db <<<"CREATE TABLE customers AS SELECT '{dump}' AS name"
        pm service export donor db >shop.sql
        pm service shell donor db <<<"UPDATE customers SET name = '{backup}'"
        number=$(pm service backup donor db 2>&1 | grep -Po 'Made backup \\K[0-9]+')
        pm service backup donor db --download "$number" >backup.gz
        pm app delete donor --yes --no-backup
        openssl genpkey -algorithm RSA -quiet -out deploy.pem
        chmod 644 deploy.pem
    """
    shell(cluster, directory, script)
    (directory / "lines.txt").write_text(SAVED_LINES.format(marker=lines))

    # The first lines of all RSA keys are alike.
    key = (directory / "deploy.pem").read_text().splitlines()[10]
    markers = {dump: "dump", backup: "backup", lines: "saved lines", key: "key"}
    contents = b"".join(
        gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
        for path in directory.iterdir()
    )
    for marker, kind in markers.items():
        if marker.encode() not in contents:
            raise JudgeError(f"the file with the {kind} lacks its marker: see {directory}")
    return PrivateFiles(directory, markers)
