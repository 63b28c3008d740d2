//! The files of a directory service: a list of each folder, and downloads.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request};
use axum::response::Response;
use axum::routing::post;
use common::api::services::{FOLDER_ENTRIES_MAX, FolderEntry};
use common::id::{ApplicationId, ServiceName};
use common::size::ByteSize;
use maud::html;
use serde::Deserialize;

use super::ApplicationPage;
use super::export::{attachment, run_client};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::commands::{collect, output_of};
use crate::fields::table;
use crate::labels::time;
use crate::page::{Page, page, read_form};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/apps/{application}/services/{service}/files", page(list).merge(post(download)))
}

/// A path below the directory.
#[derive(Clone, Default, Deserialize)]
struct Location {
    #[serde(default)]
    path: String,
}

async fn list(visitor: Visitor, names: (ApplicationId, ServiceName), Location { path }: Location) -> PageResult<Page> {
    let (id, service) = &names;
    let app = ApplicationPage::of(&visitor, *id).await?;
    let output = collect(run_client(&visitor, &names, "list", &path).await?).await?;
    let entries: Vec<FolderEntry> =
        serde_json::from_slice(&output).map_err(|error| Refusal::command_failed(&error.into()))?;

    let base = app.path(&format!("/services/{service}/files"));
    let link = |path: &str| format!("{base}?{}", serde_urlencoded::to_string([("path", path)]).unwrap_or_default());
    let rows = entries.iter().map(|entry| {
        html! {
            @if entry.is_file {
                th scope="row" .value { (entry.name) }
                td { (ByteSize(entry.size)) }
            } @else {
                th scope="row" .value { a href=(link(&format!("{path}{}/", entry.name))) { (entry.name) "/" } }
                td {}
            }
            td { (time(entry.modified)) }
            td .actions { @if entry.is_file {
                form method="post" action=(base) data-stays {
                    input type="hidden" name="path" value={ (path) (entry.name) };
                    button .quiet { "Download" }
                }
            } }
        }
    });

    let parents = path.match_indices('/').map(|(end, _)| &path[..=end]);
    Ok(app.page("/data").without_updates().with_manual("data/kept-files.md").fixed(html! {
        h2 .value {
            a href=(base) { (service) } "/"
            @for parent in parents { a href=(link(parent)) { (parent.rsplit('/').nth(1).unwrap_or_default()) } "/" }
        }
        (table(&["Name", "Size", "Changed", ""], &rows.collect::<Vec<_>>(), "This folder is empty."))
        @if entries.len() == FOLDER_ENTRIES_MAX {
            p .hint {
                "These are the first " (FOLDER_ENTRIES_MAX) " entries. The download of the service has all of them."
            }
        }
    }))
}

async fn download(
    visitor: Visitor,
    Path(names): Path<(ApplicationId, ServiceName)>,
    request: Request,
) -> PageResult<Response> {
    let Location { path } = read_form(request).await?;
    let content = output_of(run_client(&visitor, &names, "read", &path).await?);
    attachment(path.rsplit('/').next().unwrap_or_default(), content).await
}
