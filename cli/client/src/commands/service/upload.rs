//! `pm service restore --file`: uploads a file, which becomes a backup for a week and is then restored like any other.

use std::fs::File;
use std::path::Path;

use bytes::Bytes;
use common::api::backups::{BackupUploaded, UPLOAD};
use futures_util::TryStreamExt as _;
use pacemaker_client::Input;

use super::orders::ApplicationService;
use super::transfer::stream_of;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// Uploads a file, and returns the number of the backup that it has become.
pub(super) async fn upload(connection: &Connection, target: &ApplicationService, path: &Path) -> CommandResult<u64> {
    let action = format!("upload {}", path.display());
    let content = if path == Path::new(crate::terminal::value::STANDARD_STREAM) {
        stream_of(std::io::stdin())
    } else {
        stream_of(File::open(path).map_err(|error| CommandError::file(&action, &error))?)
    };
    if path.is_dir() {
        let reason = "it is a directory: pack its files with `tar czf`";
        return Err(CommandError::usage(action, reason));
    }

    send(connection, target, content, &action).await
}

/// Uploads bytes, and returns the number of the backup that they have become.
pub(super) async fn send(
    connection: &Connection,
    ApplicationService { application, service }: &ApplicationService,
    content: Input,
    action: &str,
) -> CommandResult<u64> {
    connection.progress.spin(&format!("{action} …"));
    let names = (application.id, service.name.clone());
    let uploading =
        async { connection.client.stream(&UPLOAD, names, Some(content)).await?.try_collect::<Vec<Bytes>>().await };
    let response = uploading.await.map_err(connection.failed(action))?;
    connection.progress.clear();

    let uploaded: BackupUploaded = serde_json::from_slice(&response.concat()).map_err(|error| {
        let reason = format!("could not read the response: {error}");
        CommandError::failed(action, reason)
    })?;
    Ok(uploaded.number)
}
