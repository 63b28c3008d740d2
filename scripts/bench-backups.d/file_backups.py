"""Backups of a directory, by the cluster and by restic. Both read the same files, and write to the same bucket."""

from dataclasses import dataclass
from pathlib import Path

from agent import PASSPHRASE, Agent, redirect
from measuring import BenchmarkError, log, run
from report import Report, Step, megabytes
from service import Service
from storage import ACCESS_KEY, BUCKET, SECRET_KEY
from uploads import Uploads

FILE_ROWS = ["sent", "processor", "week", "file"]
APPLICATION = "gallery"
SERVICE = "uploads"
RESTIC_FOLDER = "restic"
WEEK_NIGHTS = 7
# The application has a process, so that a backup has something to freeze.
MANIFEST = f"""manifest:
  format: 1
application:
  name: {APPLICATION}
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "python3 -m http.server --bind 127.0.0.1 %(port)d"
services:
  - name: {SERVICE}
    plugin: paasmaker.service.filesystem
"""


@dataclass(frozen=True)
class Restic:
    service: Service

    def run(self, *arguments: str | Path, output: Path = Path("/dev/null")) -> None:
        agent = self.service.agent
        variables = {
            "RESTIC_REPOSITORY": f"s3:{agent.endpoint}/{BUCKET}/{RESTIC_FOLDER}",
            "RESTIC_PASSWORD": PASSPHRASE,
            "RESTIC_CACHE_DIR": str(agent.directory / "restic-cache"),
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        }
        run(*redirect(["restic", "--quiet", *arguments], ">", output), env=agent.environment | variables)

    def measure_backup(self, label: str, directory: Path) -> Step:
        agent = self.service.agent
        folder = agent.bucket_folder(RESTIC_FOLDER)
        objects = folder.objects()
        with self.service.measure(label, agent.baseline_scope()) as step:
            self.run("backup", directory)
        step.sent_bytes = folder.bytes_since(objects)
        return step


def deploy(service: Service) -> Path:
    """Returns the service's directory on this machine."""
    agent = service.agent
    project = agent.directory / APPLICATION
    project.mkdir()
    (project / "manifest.yml").write_text(MANIFEST)
    service.deploy(project)

    agent.command("run", APPLICATION, "--", "touch", f"/data/{SERVICE}/bench-marker")
    [marker] = agent.data.rglob("bench-marker")
    marker.unlink()
    return marker.parent


def check_file(output: Path, original: Path) -> None:
    if output.read_bytes() != original.read_bytes():
        raise BenchmarkError(f"{original.name} from the backup differs from the original")


def measure_one_file(service: Service, restic: Restic, uploads: Uploads) -> None:
    agent = service.agent
    name = uploads.name(uploads.count // 2)
    original = uploads.directory / name
    output = agent.directory / "one-file"
    backup = service.newest_backup()

    if agent.has_flag("backup", "--file"):
        download = service.command_line("backup", SERVICE, "--download", backup, "--file", name)
        with service.measure("one file: `--download --file`", agent.full_scope()) as step:
            agent.execute(redirect(download, ">", output))
    else:
        with service.measure("one file: `restore --into`, and `cat`", agent.full_scope()) as step:
            service.run("restore", SERVICE, "--backup", backup, "--into", "check")
            agent.execute(redirect(service.command_line("shell", "check"), ">", output), f"cat {name}\n")
    check_file(output, original)

    with service.measure("one file: `restic dump`", agent.baseline_scope()) as baseline:
        restic.run("dump", "latest", original, output=output)
    check_file(output, original)

    label = "one file from a backup"
    service.report.add_ratio(label, step.elapsed, baseline.elapsed, "`restic dump`")
    service.report.add_ratio(label, step.elapsed, 2 * baseline.elapsed + 1, "the sum of two `restic dump` and a second")


def count_nights(rows: set[str]) -> int:
    if "week" in rows:
        return WEEK_NIGHTS
    return 2 if rows.intersection(["sent", "processor"]) else 1


def measure_file_backups(agent: Agent, rows: set[str], count: int, report: Report) -> None:
    service = Service(agent, report, APPLICATION)
    uploads = Uploads(deploy(service), count)
    log(f"writing {count:,} files")
    uploads.create()
    report.results.add_figure("the uploads", f"{count:,} files, {megabytes(uploads.total_bytes())}")
    report.results.add_figure("restic", run("restic", "version").split()[1])
    restic = Restic(service)
    restic.run("init")
    # The cluster has already sent its own backup and the application's code.
    other_objects = agent.bucket_folder().objects()

    for night in range(1, count_nights(rows) + 1):
        if night > 1:
            uploads.change()
        step = service.measure_backup(f"night {night}: `pm service backup`")
        baseline = restic.measure_backup(f"night {night}: `restic backup`", uploads.directory)
        if night == 2:
            label = "files, after 1 % has changed"
            report.add_ratio(f"{label}: bytes sent", step.sent_bytes or 0, baseline.sent_bytes or 0, "restic's")
            report.add_ratio(f"{label}: processor time", step.processor, baseline.processor, "restic's")

    if "week" in rows:
        stored = agent.bucket_folder().bytes_since(other_objects)
        restic_stored = agent.bucket_folder(RESTIC_FOLDER).bytes_since(set())
        report.add_ratio("a week of such backups", stored, uploads.total_bytes(), "the files")
        report.results.add_figure("a week in the bucket", f"{megabytes(stored)}; restic: {megabytes(restic_stored)}")
    if "file" in rows:
        measure_one_file(service, restic, uploads)
