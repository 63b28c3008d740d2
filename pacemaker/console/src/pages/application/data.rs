//! Replacing the data of a service: with a file, a dump, a live database, or its data from an earlier time.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use axum::routing::post;
use common::api::NoQuery;
use common::api::recovery::ARCHIVE;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::database;
use maud::html;
use serde::Deserialize;

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::commands::{Outcome, Step, bytes_of, command_form, read_upload, respond};
use crate::fields::field;
use crate::labels::{Tone, state, time};
use crate::page::{Page, confirmation, page, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/apps/{application}/services/{service}/data", page(show).merge(post(run)))
}

async fn show(visitor: Visitor, names: (ApplicationId, ServiceName), _: NoQuery) -> PageResult<Page> {
    let (id, service) = names;
    let app = ApplicationPage::of(&visitor, id).await?;
    let page = app.page("/data").with_manual("data/backups.md#restores");
    if !app.may_change() {
        return Ok(page.part(html! { p .empty { "Only developers can replace data." } }));
    }

    // Only a managed PostgreSQL has an archive.
    let archive = visitor.get(&ARCHIVE, (id, service.clone()), &NoQuery {}).await;
    let archive = archive.inspect_err(|refusal| refusal.log_if_unexpected("archive")).ok();

    let kind = app.view.services.iter().find(|listed| listed.name == service).and_then(|listed| listed.kind.as_ref());
    let can_copy_from_url =
        kind.and_then(|kind| database(kind.as_str())).is_some_and(|kind| !kind.client.import.is_empty());

    let form = |task: &str, button: &str, input: crate::fields::Field<'_>| {
        let question = format!("Change the data of {service}? What is replaced is kept as a backup for a week.");
        command_form(
            &app.path(&format!("/services/{service}/data")),
            &html! {
                (confirmation(&question))
                input type="hidden" name="task" value=(task);
                (input.required())
                div .actions { button { (button) } }
            },
        )
    };

    let page = page.part(html! {
        h2 { "Import into " (service) }
        p .hint { "Tables and files with the same names are replaced, and everything else stays." }
        (form(
            "import",
            "Import",
            field("Dump or archive", "file")
                .input("file")
                .hint("SQL, the output of pg_dump, or a tar.gz for a directory."),
        ))
        @if can_copy_from_url {
            h2 { "Copy a live database" }
            p .hint { "Tables with the same names are replaced. The source is only read, and its URL is not stored." }
            (form("copy", "Copy", field("URL of the database", "url").input("password")))
        }
        h2 { "Restore a file" }
        p .hint { "All data is replaced." }
        (form("restore", "Upload and restore", field("Downloaded backup", "file").input("file")))
    });
    let Some(archive) = archive else {
        return Ok(page);
    };

    let windows = html! {
        h2 { "Restore an earlier moment" }
        @for window in &archive.windows {
            p .hint {
                "Any time from " (time(window.from)) " until "
                @if window.is_open { "now" } @else { (time(window.until)) }
                "."
            }
        }
        @if let Some(reason) = &archive.unavailable { p .note { (sentence(reason)) } }
    };
    let time_field = field("Time", "to").input("datetime-local").hint("In the time zone of this device.");
    Ok(page.live("windows", windows).part(form("recover", "Restore this moment", time_field)))
}

#[derive(Deserialize)]
#[serde(tag = "task", rename_all = "snake_case")]
enum DataForm {
    Import,
    Copy { url: String },
    Restore,
    Recover { to: String },
}

async fn run(
    visitor: Visitor,
    Path((id, service)): Path<(ApplicationId, ServiceName)>,
    body: Body,
) -> PageResult<Response> {
    let (form, file) = read_upload(body).await?;
    let app = ApplicationPage::of(&visitor, id).await?;

    let step = match form {
        DataForm::Import => Step::new(&["service", "import"]).with_input(file),
        DataForm::Copy { url } => Step::new(&["service", "import", "--from=-"]).with_input(bytes_of(url)),
        DataForm::Restore => Step::new(&["service", "restore", "--yes", "--file=-"]).with_input(file),
        DataForm::Recover { to } => Step::new(&["service", "restore", "--yes", &format!("--to={to}")]),
    };
    let step = step.option("workspace", app.view.workspace.as_str()).operands(&[&app.view.name, service.as_str()]);

    let runner = visitor.clone();
    Ok(respond(&visitor, async move {
        let (_, notes) = runner.ask_pm_with_notes::<serde_json::Value>(step).await?;
        Ok(Outcome::Show(html! {
            @for note in &notes { p .note { (sentence(note)) } }
            p { (state(Tone::Good, "Done")) " " a href=(app.path("/data")) { "Back to Data" } }
        }))
    }))
}
