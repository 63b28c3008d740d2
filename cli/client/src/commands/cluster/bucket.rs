//! `pm cluster bucket`: chooses a bucket, and backs up everything into it.

use std::io::{self, IsTerminal as _};

use common::api::buckets::{Bucket, BucketRequest};
use common::api::cluster_backups::{CREATE, ClusterBackupRequest, DEFAULT_INTERVAL};
use common::secret::Secret;
use serde::Serialize;

use super::backup::{self, RestoreLines};
use crate::commands::login::Secrets;
use crate::commands::service::store::{self, StoreArguments, StoreOutput};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

const ACTION: &str = "back up the cluster into its bucket";

/// The result, as JSON for programs.
#[derive(Serialize)]
struct BucketOutput {
    #[serde(flatten)]
    store: StoreOutput,
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_lines: Option<String>,
}

pub(crate) async fn run(connection: &Connection, arguments: &StoreArguments) -> CommandResult {
    let lines = match store::ask_bucket(arguments)? {
        Some(bucket) => use_bucket(connection, arguments, bucket).await?,
        None => {
            store::choose(connection, arguments, &BucketRequest::default()).await?;
            None
        }
    };

    // The lines are needed even if a part of the first backup fails.
    let outcome = match lines {
        Some(_) => backup::follow(connection).await,
        None => Ok(()),
    };

    let output =
        BucketOutput { store: store::show(connection).await?, restore_lines: lines.map(|lines| lines.reveal()) };
    connection.print(&output, |output| {
        let lines = output.restore_lines.as_ref().map(|lines| {
            format!(
                "\nKeep these lines in a private file outside the cluster. `pm up --restore FILE` needs\n\
                 nothing else, and `pm cluster backup --check FILE` rehearses that.\n\n{lines}"
            )
        });
        store::describe(&output.store) + &lines.unwrap_or_default()
    })?;
    outcome
}

/// Chooses the bucket. If the user gives a passphrase, also schedules the backups of the cluster.
async fn use_bucket(
    connection: &Connection,
    arguments: &StoreArguments,
    bucket: Bucket,
) -> CommandResult<Option<RestoreLines>> {
    let view = backup::view(connection).await?;
    // `pm dev` cannot be restored, so it has no copies of its state.
    if view.copies.is_empty() {
        refuse_passphrase(arguments)?;
        store::choose(connection, arguments, &BucketRequest { bucket: Some(bucket), passphrase: None }).await?;
        return Ok(None);
    }

    let passphrase = ask_passphrase(connection, arguments)?;
    let bucket_passphrase = if arguments.no_encrypt { None } else { passphrase.clone() };
    let choice = BucketRequest { bucket: Some(bucket.clone()), passphrase: bucket_passphrase };
    store::choose(connection, arguments, &choice).await?;

    let Some(passphrase) = passphrase else {
        if arguments.no_encrypt && view.has_passphrase {
            let request = ClusterBackupRequest { encrypt: Some(false), ..Default::default() };
            connection.change(&CREATE, (), &request, ACTION).await?;
        }

        if view.every.is_none() && !io::stdin().is_terminal() {
            connection.inform(
                "notice: the cluster itself is not backed up, because that needs a passphrase: repeat this command \
                 with the passphrase as a second line, or run `pm cluster backup --every 1d` in a terminal",
            );
        } else if view.every.is_none() {
            connection.inform(
                "notice: a restore also needs a backup of the cluster itself: \
                 `pm cluster backup --every 1d` makes them",
            );
        } else {
            connection.inform(
                "notice: put this bucket and its key into the lines that you keep for `pm up --restore`, \
                 and test them with `pm cluster backup --check FILE`",
            );
        }
        return Ok(None);
    };

    let request = ClusterBackupRequest {
        keeps_passphrase: false,
        passphrase: Some(passphrase.clone()),
        every: view.every.or(Some(DEFAULT_INTERVAL)),
        with_services: true,
        encrypt: Some(!arguments.no_encrypt),
    };
    connection.change(&CREATE, (), &request, ACTION).await?;
    let cluster = connection.cluster_status(ACTION).await?.id;
    Ok(Some(RestoreLines { bucket, cluster, passphrase: Some(passphrase) }))
}

fn ask_passphrase(connection: &Connection, arguments: &StoreArguments) -> CommandResult<Option<Secret>> {
    let mut secrets = Secrets::new(ACTION);
    if io::stdin().is_terminal() {
        connection.inform(
            "Choose a passphrase, which encrypts the backups and lets the cluster back itself up. \
             Press Enter to leave that as it is.",
        );
        return secrets.ask_new_if_any("Passphrase");
    }

    if arguments.passphrase_stdin {
        return secrets.ask("Passphrase").map(Some);
    }
    secrets.read_last_line("Passphrase")
}

/// Fails if the user gives `pm dev` a passphrase, because it would send readable backups nevertheless.
fn refuse_passphrase(arguments: &StoreArguments) -> CommandResult {
    let is_piped = !io::stdin().is_terminal();
    if arguments.passphrase_stdin || (is_piped && Secrets::new(ACTION).read_last_line("Passphrase")?.is_some()) {
        return Err(CommandError::failed(ACTION, "`pm dev` cannot encrypt its backups, so it takes no passphrase")
            .next("give only the secret key, if anyone with access to the bucket may read the backups"));
    }
    Ok(())
}
