//! The files of a directory service and of its backups: a list of each folder, downloads, and restores.

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request};
use axum::response::Response;
use axum::routing::post;
use common::api::backup_files::{
    BackupEntryKind, BackupFileQuery, BackupListingQuery, BackupNames, LIST_FILES, READ_FILE, RESTORE_FILES,
    RestoreFilesRequest,
};
use common::api::services::{FOLDER_ENTRIES_MAX, FolderEntry};
use common::id::{ApplicationId, ServiceName};
use common::size::ByteSize;
use futures_util::{StreamExt as _, TryStreamExt as _};
use maud::{Html, html};
use serde::Deserialize;

use super::ApplicationPage;
use super::export::{attachment, run_client};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::commands::{collect, output_of};
use crate::fields::{action, table};
use crate::labels::time;
use crate::page::{FormResponse, Page, form, page, read_form, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    let backup = "/apps/{application}/services/{service}/backups/{backup}/files";
    Router::new()
        .route("/apps/{application}/services/{service}/files", page(list).merge(post(download)))
        .route(backup, page(list_backup).merge(post(download_from_backup)))
        .route(&format!("{backup}/restore"), form(restore))
}

/// A path below the directory.
#[derive(Clone, Default, Deserialize)]
struct Location {
    #[serde(default)]
    path: String,
    /// After a restore, the number of the backup that was made before it.
    before: Option<u64>,
}

/// A folder of the live directory or of a backup.
struct Folder<'a> {
    /// The address of the page, without a query.
    base: &'a str,
    service: &'a ServiceName,
    /// Ends with a slash, unless it is empty.
    path: &'a str,
    entries: &'a [FolderEntry],
    /// The number of the backup. None for the live directory.
    backup: Option<u64>,
}

impl Folder<'_> {
    fn render(&self) -> Html {
        let path = self.path;
        let parents = path.match_indices('/').map(|(end, _)| &path[..=end]);
        let rows: Vec<Html> = self.entries.iter().map(|entry| self.row(entry)).collect();

        html! {
            h2 .value {
                a href=(self.base) { (self.service) } "/"
                @for parent in parents {
                    a href=(link(self.base, parent)) { (parent.rsplit('/').nth(1).unwrap_or_default()) } "/"
                }
                @if let Some(number) = self.backup { " " span .hint { "in backup " (number) } }
            }
            (table(&["Name", "Size", "Changed", ""], &rows, "This folder is empty."))
            @if self.entries.len() == FOLDER_ENTRIES_MAX {
                p .hint {
                    "These are the first " (FOLDER_ENTRIES_MAX) " entries. The download of the "
                    (if self.backup.is_some() { "backup" } else { "service" }) " has all of them."
                }
            }
        }
    }

    fn row(&self, entry: &FolderEntry) -> Html {
        let path = format!("{}{}", self.path, entry.name);
        let restore_button = self.backup.map(|number| {
            let question = format!(
                "Restore {path} from backup {number}? All other files stay, including those that were added to a \
                 folder since. A backup is made first."
            );
            action(&format!("{}/restore", self.base), "Restore", &question, &[("path", path.as_str())])
        });

        html! {
            @if entry.is_file {
                th scope="row" .value { (entry.name) }
                td { (ByteSize(entry.size)) }
            } @else {
                th scope="row" .value { a href=(link(self.base, &format!("{path}/"))) { (entry.name) "/" } }
                td {}
            }
            td { (time(entry.modified)) }
            td .actions {
                @if entry.is_file {
                    form method="post" action=(self.base) data-stays {
                        input type="hidden" name="path" value=(path);
                        button .quiet { "Download" }
                    }
                }
                @if let Some(button) = &restore_button { (button) }
            }
        }
    }
}

fn link(base: &str, folder: &str) -> String {
    format!("{base}?{}", serde_urlencoded::to_string([("path", folder)]).unwrap_or_default())
}

fn backup_base(app: &ApplicationPage, service: &ServiceName, number: u64) -> String {
    app.path(&format!("/services/{service}/backups/{number}/files"))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

async fn list(visitor: Visitor, names: (ApplicationId, ServiceName), location: Location) -> PageResult<Page> {
    let (id, service) = &names;
    let app = ApplicationPage::of(&visitor, *id).await?;
    let output = collect(run_client(&visitor, &names, "list", &location.path).await?).await?;
    let entries: Vec<FolderEntry> =
        serde_json::from_slice(&output).map_err(|error| Refusal::command_failed(&error.into()))?;

    let base = app.path(&format!("/services/{service}/files"));
    let folder = Folder { base: &base, service, path: &location.path, entries: &entries, backup: None };
    Ok(app.page("/data").without_updates().with_manual("data/kept-files.md").part(folder.render()))
}

async fn download(
    visitor: Visitor,
    Path(names): Path<(ApplicationId, ServiceName)>,
    request: Request,
) -> PageResult<Response> {
    let Location { path, .. } = read_form(request).await?;
    let content = output_of(run_client(&visitor, &names, "read", &path).await?);
    attachment(file_name(&path), content).await
}

async fn list_backup(visitor: Visitor, names: BackupNames, location: Location) -> PageResult<Page> {
    let (id, service, number) = names.clone();
    let app = ApplicationPage::of(&visitor, id).await?;
    let query = BackupListingQuery { path: location.path.clone(), shallow: true };
    let listing = visitor.get(&LIST_FILES, names, &query).await?;

    // The address may have been edited, and the buttons must name the files that are listed.
    let path = folder_of(listing.entries.first().map_or(&location.path, |entry| &entry.path));
    let entries = listing.entries.iter().map(|entry| FolderEntry {
        is_file: entry.kind != BackupEntryKind::Folder,
        name: file_name(&entry.path).to_owned(),
        size: entry.size,
        modified: entry.modified,
    });
    let mut entries: Vec<FolderEntry> = entries.collect();
    entries.sort();
    entries.truncate(FOLDER_ENTRIES_MAX);

    let base = backup_base(&app, &service, number);
    let folder = Folder { base: &base, service: &service, path, entries: &entries, backup: Some(number) };
    let content = html! {
        @if let Some(before) = location.before {
            p .note role="status" {
                "The files were restored. To undo that within a week, restore them from "
                a href=(backup_base(&app, &service, before)) { "backup " (before) } "."
            }
        }
        (folder.render())
    };
    Ok(app.page("/data").without_updates().with_manual("data/backups.md").part(content))
}

/// The part of a path up to and including its last slash.
fn folder_of(path: &str) -> &str {
    path.strip_suffix(file_name(path)).unwrap_or_default()
}

async fn download_from_backup(
    visitor: Visitor,
    Path(names): Path<BackupNames>,
    request: Request,
) -> PageResult<Response> {
    let Location { path, .. } = read_form(request).await?;
    let query = BackupFileQuery { path };
    let body = visitor.download(&READ_FILE, &names, &query).await?;
    attachment(file_name(&query.path), body.into_data_stream().map_err(io::Error::other).boxed()).await
}

async fn restore(visitor: Visitor, names: BackupNames, location: Location) -> PageResult<FormResponse> {
    let (id, service, number) = names.clone();
    let app = ApplicationPage::of(&visitor, id).await?;
    let folder = link(&backup_base(&app, &service, number), folder_of(&location.path));

    let restored = visitor.change(&RESTORE_FILES, names, &RestoreFilesRequest { paths: vec![location.path] }).await?;
    redirect(format!("{folder}&before={}", restored.backup_before))
}
