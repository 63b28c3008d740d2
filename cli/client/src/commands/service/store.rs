//! `pm cluster bucket`: chooses and shows where backups are kept.

use clap::Args;
use common::api::NoQuery;
use common::api::buckets::{
    BUCKET, Bucket, BucketRequest, BucketView, SET_BUCKET, UNKNOWN, UnknownBackup, UnknownBackups,
};
use common::size::ByteSize;
use serde::Serialize;

use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::{ago, table};

const ACTION: &str = "choose where backups are kept";

/// Arguments of `pm cluster bucket`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm cluster bucket                                            shows where backups are kept
  pm cluster bucket s3://backups/cluster --access-key AKIA…    uses a bucket at Amazon
  pm cluster bucket s3://backups --endpoint https://s3.example.com --access-key me
  pm cluster bucket --here                                     uses the pacemakers again")]
pub(crate) struct StoreArguments {
    /// The bucket: s3://BUCKET/PREFIX.
    #[arg(requires = "access_key")]
    bucket: Option<String>,
    /// The URL of the S3 server, if it is not Amazon's.
    #[arg(long, value_name = "URL", requires = "bucket")]
    endpoint: Option<String>,
    /// The bucket's region.
    #[arg(long, requires = "bucket")]
    region: Option<String>,
    /// The name of the key that may write to the bucket.
    #[arg(long, value_name = "NAME", requires = "bucket")]
    access_key: Option<String>,
    /// Keep backups on the pacemakers.
    #[arg(long, conflicts_with = "bucket")]
    here: bool,
    /// Fail unless standard input has a passphrase on the line after the secret key.
    #[arg(long, requires = "bucket")]
    pub(crate) passphrase_stdin: bool,
    /// Do not encrypt the backups with the passphrase, so that anyone with access to the bucket can read them.
    #[arg(long, requires = "bucket")]
    pub(crate) no_encrypt: bool,
}

/// The bucket that the arguments name. Asks for its secret key.
pub(crate) fn ask_bucket(arguments: &StoreArguments) -> CommandResult<Option<Bucket>> {
    let (Some(url), Some(access_key)) = (&arguments.bucket, &arguments.access_key) else {
        return Ok(None);
    };

    Ok(Some(Bucket {
        url: url.clone(),
        endpoint: arguments.endpoint.clone(),
        region: arguments.region.clone(),
        access_key: access_key.clone(),
        secret: Secrets::new(ACTION).ask(&format!("Secret key of {access_key}"))?,
    }))
}

/// Changes where backups are kept, if the arguments ask for that.
pub(crate) async fn choose(
    connection: &Connection,
    arguments: &StoreArguments,
    request: &BucketRequest,
) -> CommandResult {
    if arguments.here || request.bucket.is_some() {
        connection.change(&SET_BUCKET, (), request, ACTION).await?;
    }
    Ok(())
}

/// Asks where backups are kept.
pub(crate) async fn show(connection: &Connection) -> CommandResult<StoreOutput> {
    let view = connection.get(&BUCKET, (), "show where backups are kept").await?;
    let response = connection.client.get(&UNKNOWN, (), &NoQuery {}).await;
    let UnknownBackups { unknown, failures } = connection.optional(response, UNKNOWN.action).unwrap_or_default();

    for failure in failures {
        connection.inform(&failure);
    }
    Ok(StoreOutput { view, unknown })
}

/// Describes where backups are kept, and lists unknown ones.
#[derive(Serialize)]
pub(crate) struct StoreOutput {
    #[serde(flatten)]
    view: BucketView,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unknown: Vec<UnknownBackup>,
}

pub(crate) fn describe(stored: &StoreOutput) -> String {
    let encryption = if stored.view.is_encrypted { "encrypted" } else { "not encrypted" };
    let location = match &stored.view.url {
        Some(url) if stored.view.keeps_versions => format!(
            "Backups are kept in {url}. New ones are {encryption}.\n\
             notice: this bucket keeps and bills deleted objects until you add the \
             lifecycle rule `NoncurrentVersionExpiration` (at Backblaze B2, `daysFromHidingToDeleting`)"
        ),
        Some(url) => format!("Backups are kept in {url}. New ones are {encryption}."),
        None => "Pacemakers keep the backups, up to 1 GiB each.".to_owned(),
    };

    if stored.unknown.is_empty() {
        return location;
    }

    let rows = stored
        .unknown
        .iter()
        .map(|backup| vec![ago(backup.at), ByteSize(backup.size).to_string(), backup.object.clone()]);
    format!(
        "{location}\n\nThe cluster does not know these backups in the bucket, and never deletes them.\n\
         To restore one, add it to its service: `pm service backup APPLICATION SERVICE --adopt OBJECT`.\n\n{}",
        table(&["MADE", "SIZE", "OBJECT"], rows)
    )
}
