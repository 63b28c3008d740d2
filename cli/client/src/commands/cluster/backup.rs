//! `pm cluster backup`: backs up the running cluster to a file or to the bucket.

pub mod lines;
mod services;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args, ValueHint};
use common::api::buckets::Bucket;
use common::api::cluster_backups::{
    ACCEPT_RISK, BucketAddress, CREATE, ClusterBackupRequest, ClusterBackupsView, DOWNLOAD, END_SCHEDULE, LIST,
    RiskRequest,
};
use common::secret::Secret;
use common::size::ByteSize;
use common::time::Span;
use futures_util::StreamExt as _;
use serde_json::json;

pub(super) use self::lines::RestoreLines;
use crate::commands::login::Secrets;
use crate::commands::service::write_out;
use crate::connection::Connection;
use crate::connection::format_7::checks_passphrases;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::{ago, table};
use crate::terminal::value::{self, STANDARD_STREAM, Time};

/// Arguments of `pm cluster backup`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true), after_long_help = "\
  pm cluster backup cluster.tar   writes a file, which contains the key to all secrets
  pm cluster backup --every 1d    makes one in the bucket of `pm cluster bucket`, now and every day
  pm cluster backup --every off   ends the schedule
  pm cluster backup --encrypt     encrypts an existing bucket from now on
  pm cluster backup --check FILE  rehearses a restore with the lines of `pm cluster bucket`, without the cluster
Backups in the bucket are locked with a passphrase, which is asked for the first time.")]
pub(crate) struct BackupArguments {
    /// The file to write; `-` is standard output.
    #[arg(group = "what", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    file: Option<PathBuf>,
    /// Make one backup in the bucket.
    #[arg(long, group = "what")]
    bucket: bool,
    /// Make backups in the bucket at this interval, beginning now; or `off`.
    #[arg(long, group = "what", value_name = "TIME", value_parser = parse_interval)]
    every: Option<Span>,
    /// Encrypt everything that goes into the bucket from now on, and make one backup there.
    #[arg(long, group = "what")]
    encrypt: bool,
    /// List the backups in the bucket.
    #[arg(long, group = "what")]
    list: bool,
    /// Read everything that a restore would, from a backup or the lines of `pm cluster bucket`
    /// [default: standard input].
    #[arg(long, group = "what", value_name = "FILE", num_args = 0..=1, default_missing_value = STANDARD_STREAM)]
    #[arg(value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) check: Option<PathBuf>,
    /// With --check, also write the backup with all packages to one file.
    #[arg(long, requires = "check", conflicts_with_all = ["file", "bucket", "every", "encrypt", "list", "accept_risk"])]
    #[arg(value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) save: Option<PathBuf>,
    /// Accept that the loss of one machine may cost everything, so that the status does not report it; `no` ends that.
    #[arg(long, group = "what", value_name = "YES|NO", num_args = 0..=1, default_missing_value = "yes")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    accept_risk: Option<bool>,
    /// Choose another passphrase. The old one works until the new lines have passed --check.
    #[arg(long, conflicts_with_all = ["file", "list", "check", "accept_risk"])]
    new_passphrase: bool,
    /// With --bucket or --every, do not encrypt this backup and later ones.
    #[arg(long, conflicts_with_all = ["file", "encrypt", "list", "check", "accept_risk"])]
    no_encrypt: bool,
    /// Do not back up the services first, but rely on their last backups.
    #[arg(long, conflicts_with_all = ["list", "check", "accept_risk"])]
    skip_services: bool,
}

const ACTION: &str = "back up the cluster";
/// The interval that means no schedule.
const NO_SCHEDULE: Span = Span(0);
/// The time between two requests for the state of a backup in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl BackupArguments {
    /// True if the backup goes to a file on this machine.
    pub(crate) fn writes_a_file(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file != Path::new(STANDARD_STREAM))
    }
}

fn parse_interval(text: &str) -> Result<Span, String> {
    match text {
        "off" | "0" => Ok(NO_SCHEDULE),
        text => text.parse().map(|Time(span)| span),
    }
}

pub(super) async fn run(connection: &Connection, arguments: &BackupArguments) -> CommandResult {
    let client = &connection.client;
    match &arguments.file {
        Some(file) if arguments.writes_a_file() => {
            return download(connection, arguments, file).await;
        }
        Some(_) if io::stdout().is_terminal() => {
            let reason = "the data would fill the terminal: redirect it to a file with `>`";
            return Err(CommandError::usage(ACTION, reason));
        }
        Some(_) => {
            services::prepare(connection, arguments).await?;
            let content = client.stream(&DOWNLOAD, (), None).await;
            return write_out(connection, content.map_err(connection.failed(ACTION))?, ACTION).await;
        }
        None if arguments.list => {}
        None if let Some(is_accepted) = arguments.accept_risk => {
            connection.change(&ACCEPT_RISK, (), &RiskRequest { is_accepted }, ACCEPT_RISK.action).await?;
        }
        None if arguments.every == Some(NO_SCHEDULE) => {
            connection.change(&END_SCHEDULE, (), &(), END_SCHEDULE.action).await?;
        }
        None => back_up_to_bucket(connection, arguments).await?,
    }

    connection.print(&view(connection).await?, describe)
}

/// Replaces a file only with a backup that is complete and checked.
async fn download(connection: &Connection, arguments: &BackupArguments, path: &Path) -> CommandResult {
    let action = format!("back up the cluster to {}", path.display());
    let alternative = "`pm cluster backup - > FILE` writes the backup without checking it; keep that file private";
    let server = crate::program::require_server_parts("check a downloaded backup", alternative)?;

    let failed = |error: io::Error| CommandError::file(&action, &error);
    let directory = directory_of(path);
    if path.exists() && !path.is_file() {
        return Err(CommandError::new(code::FILE, action, "it is not a regular file"));
    }

    // The name is always the same, so that a later run removes the file of an interrupted run, which contains keys.
    let name = format!(".{}.partial", path.file_name().unwrap_or_default().display());
    host::remove_if_present(&directory.join(&name)).map_err(failed)?;
    let mut partial = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempfile_in(directory).map_err(failed)?;

    let omissions = services::prepare(connection, arguments).await?;
    let chunks = connection.client.stream(&DOWNLOAD, (), None).await.map_err(connection.failed(&action))?;
    let mut chunks = pin!(chunks);
    while let Some(chunk) = chunks.next().await {
        partial.write_all(&chunk.map_err(connection.failed(&action))?).map_err(failed)?;
    }

    let missing_count = (server.verify_backup)(partial.path(), &action)?;
    let size = partial.as_file().metadata().map_err(failed)?.len();
    partial.as_file().sync_all().map_err(failed)?;
    partial.persist(path).map_err(|error| failed(error.error))?;
    host::sync_directory(directory).map_err(failed)?;

    let result = json!({ "file": path, "size": size, "lacks": omissions, "missing_packages": missing_count });
    connection.print(&result, |_| {
        format!(
            "Wrote and checked {} ({}). Keep it private: it has the key to all secrets.\n{}",
            path.display(),
            ByteSize(size),
            missing_packages(missing_count).unwrap_or_default()
        )
    })
}

/// The directory that contains a file.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| *parent != Path::new("")).unwrap_or_else(|| Path::new("."))
}

/// A notice about the packages that a backup lacks.
pub(crate) fn missing_packages(count: usize) -> Option<String> {
    if count == 0 {
        return None;
    }
    Some(format!(
        "notice: the backup lacks {count} of the packages, because no pacemaker had them or the bucket has lost them: \
         deploy or back up their applications again"
    ))
}

/// Orders a backup into the bucket, and waits for it.
async fn back_up_to_bucket(connection: &Connection, arguments: &BackupArguments) -> CommandResult {
    let encrypt = (arguments.encrypt || arguments.no_encrypt).then_some(arguments.encrypt);
    let needs_new_passphrase = arguments.new_passphrase || !view(connection).await?.has_passphrase;
    let should_prompt = needs_new_passphrase || arguments.encrypt;
    if !should_prompt && Secrets::new(ACTION).has_piped_input()? {
        return Err(CommandError::usage(ACTION, "standard input has text, but the cluster already has a passphrase")
            .next("add `--new-passphrase` to replace it, or `< /dev/null` to keep it"));
    }

    let prompt = || {
        connection.inform(if needs_new_passphrase {
            "Choose a passphrase, and keep it outside the cluster: a restore is impossible without it."
        } else {
            "Enter the passphrase of your saved lines."
        });
        Secrets::new(ACTION).ask_new("Passphrase")
    };
    let mut request = ClusterBackupRequest {
        passphrase: should_prompt.then(prompt).transpose()?,
        keeps_passphrase: should_prompt && !needs_new_passphrase && checks_passphrases(connection, ACTION).await?,
        every: arguments.every,
        with_services: false,
        encrypt,
    };

    // The services must wait for a request that may turn encryption on, or their backups would be readable.
    if should_prompt && !arguments.no_encrypt {
        request.with_services = !arguments.skip_services;
    } else {
        services::prepare(connection, arguments).await?;
    }
    connection.change(&CREATE, (), &request, ACTION).await?;
    follow(connection).await?;

    // The lines are also printed with `--every`, because the run that set the passphrase may have been interrupted.
    if (should_prompt || arguments.every.is_some())
        && let Some(BucketAddress { url, endpoint, region, access_key }) = view(connection).await?.bucket
    {
        let lines = RestoreLines {
            bucket: Bucket { url, endpoint, region, access_key, secret: Secret::new(String::new()) },
            cluster: connection.cluster(ACTION).await?.id,
            passphrase: None,
        };
        connection.inform(&format!(
            "For `pm up --restore FILE`, keep these lines outside the cluster. \
             It asks for the secrets that you do not fill in.\n\n{}",
            lines.reveal()
        ));
    }

    Ok(())
}

/// Waits until the backup that was ordered is in the bucket and checked.
pub(crate) async fn follow(connection: &Connection) -> CommandResult {
    connection.progress.spin("backing up the cluster …");

    let mut polls = tokio::time::interval(POLL_INTERVAL);
    loop {
        polls.tick().await;
        let view = view(connection).await?;
        if !view.is_ordered {
            connection.progress.clear();
            return view.failure.map_or(Ok(()), |reason| Err(CommandError::failed(ACTION, reason)));
        }
    }
}

pub(crate) async fn view(connection: &Connection) -> CommandResult<ClusterBackupsView> {
    connection.get(&LIST, (), LIST.action).await
}

fn describe(view: &ClusterBackupsView) -> String {
    let rows =
        view.backups.iter().map(|backup| vec![ago(backup.at), ByteSize(backup.size).to_string(), backup.url.clone()]);
    let schedule = view.every.map_or_else(
        || "No backups are scheduled.".to_owned(),
        |every| format!("A backup is made every {}.", every.rounded()),
    );
    let failure = view.failure.as_ref().map(|reason| format!(" The last one failed: {reason}"));
    let risk = if view.is_risk_accepted { " The risk of losing a machine is accepted." } else { "" };

    format!("{}{schedule}{}{risk}", table(&["MADE", "SIZE", "OBJECT"], rows), failure.unwrap_or_default())
}
