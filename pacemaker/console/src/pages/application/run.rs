//! A one-off command that runs as a job, so it needs no open page: a part of the tab Terminal.

use common::api::VersionView;
use common::api::runs::{START, StartRun};
use common::id::{ApplicationId, InstanceTypeName};
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::page::FormResponse;

pub(super) fn section(app: &ApplicationPage, release: &VersionView) -> Html {
    html! {
        section .card .below {
            h2 { "Run a command in the background" }
            p .hint { "It continues when you leave this page. For shell syntax, use " code { "sh -c '…'" } "." }
            form .inline method="post" action=(app.path("/run")) {
                input .long name="command" aria-label="Background command" placeholder="python manage.py migrate"
                    autocomplete="off" autocapitalize="none" spellcheck="false" required;
                select name="instance_type" aria-label="Process" {
                    @for spec in &release.instance_types { option { (spec.name) } }
                }
                button { "Run" }
            }
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Command {
    command: String,
    instance_type: InstanceTypeName,
}

pub(super) async fn start(visitor: Visitor, id: ApplicationId, form: Command) -> PageResult<FormResponse> {
    let command = common::launch::words(&form.command)
        .map_err(|error| Refusal::invalid("Could not run the command.", error.to_string()))?;
    let request = StartRun { command, instance_type: Some(form.instance_type), release: None };
    redirect_to_job(&visitor.change(&START, id, &request).await?)
}
