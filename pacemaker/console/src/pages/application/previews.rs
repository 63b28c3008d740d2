//! The previews of pull requests, with their variables, data and limits: a part of the Repository tab.

use common::api::definitions::{PreviewsRequest, SET_PREVIEWS};
use common::api::documents::ApplicationDocument;
use common::api::repositories::{FETCH_PREVIEW, FetchPreview, PreviewView, PreviewsView};
use common::api::settings::SettingChange;
use common::id::ApplicationId;
use common::manifest::quantity;
use common::previews::{PreviewData, PreviewStatus};
use common::rights::UserRole;
use common::secret::Secret;
use maud::{Html, html};
use serde::Deserialize;

use super::ApplicationPage;
use super::configuration::export;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, invalid, joined, parse, parse_number, table};
use crate::labels::{Tone, capitalized, state, time};
use crate::page::{FormResponse, Page, redirect};

/// Adds the section to the page.
pub(super) async fn add(page: Page, visitor: &Visitor, app: &ApplicationPage, view: &PreviewsView) -> PageResult<Page> {
    let document = export(visitor, app).await?;

    let previews = html! {
        h2 { "Previews" }
        @if view.pull_requests.is_empty() {
            p .empty { "No pull request is open." }
        } @else {
            table .rows {
                thead { tr {
                    th { "Pull request" } th { "State" } th .wide { "Last used" } th .wide { "Data" }
                    th { "Migrations" } th { span .unseen { "Actions" } }
                } }
                tbody { @for preview in &view.pull_requests { tr { (pull_request_row(app, preview)) } } }
            }
        }
        p .hint {
            "There are at most " (view.limit) ", and each is removed after " (view.expiry) " without a push or a visit. "
            @if let Some(command) = &document.preview_scrub { "Production's data is scrubbed by " code { (command) } ". " }
            @match view.data {
                Some(data) => { "New previews get data that was " (describe_data(data)) "." }
                None => "There is no data for new previews.",
            }
            @if view.is_refreshing { " A new template is being made." }
        }
        @if let Some(reason) = &view.failure {
            details .folded { summary { "The last template for previews has failed" } pre { (reason) } }
        }
        (variables(app, &document, view))
    };
    Ok(page.live("previews", previews).part(forms(app, &document, view)))
}

fn pull_request_row(app: &ApplicationPage, preview: &PreviewView) -> Html {
    let tone = match preview.status {
        PreviewStatus::Deploying => Tone::Busy,
        PreviewStatus::Deployed => Tone::Good,
        PreviewStatus::Failed => Tone::Bad,
        PreviewStatus::Untouched | PreviewStatus::Displaced | PreviewStatus::Expired | PreviewStatus::Closed => {
            Tone::Off
        }
    };
    let number = preview.pull_request.to_string();
    let question = format!("Deploy the newest commit of #{number}?");

    html! {
        th scope="row" {
            @match &preview.url { Some(url) => { a href=(url) { "#" (number) } } None => { "#" (number) } }
        }
        td { (state(tone, &capitalized(preview.status.describe()))) }
        td .wide { (time(preview.used)) }
        td .wide { @if let Some(data) = preview.data { (describe_data(data)) } }
        td { @if let Some(verdict) = preview.verdict { (verdict) } }
        td .actions { (action(&app.path("/previews/fetch"), "Deploy", &question, &[("pull_request", &number)])) }
    }
}

fn describe_data(data: PreviewData) -> Html {
    match data {
        PreviewData::Scrubbed(at) => html! { "scrubbed " (time(at)) },
        PreviewData::Seeded(at) => html! { "seeded " (time(at)) },
    }
}

/// The variables that previews lack, or have from a user's choice.
fn variables(app: &ApplicationPage, document: &ApplicationDocument, view: &PreviewsView) -> Html {
    let row = |name: &str, value: &str, question: &str| {
        html! {
            th scope="row" { code { (name) } }
            td { (value) }
            td .actions { (action(&app.path("/previews"), "Remove", question, &[("name", name)])) }
        }
    };
    let own = document.preview_variables.keys().chain(&document.preview_secrets);
    let own = own.map(|name| row(name, "A test value", &format!("Remove the test value of {name}?")));
    let shared = document.preview_options.iter().flat_map(|options| &options.shared);
    let shared = shared.map(|name| row(name.as_str(), "Production's value", &format!("Stop sharing {name}?")));
    let lacking = view.lacking.iter().map(|name| html! { th scope="row" { code { (name) } } td { "Missing" } td {} });

    let rows: Vec<_> = lacking.chain(own).chain(shared).collect();
    table(&["Variable", "In previews", ""], &rows, "Previews get the variables that are neither secrets nor addresses.")
}

fn forms(app: &ApplicationPage, document: &ApplicationDocument, view: &PreviewsView) -> Html {
    let path = app.path("/previews");
    let options = document.preview_options.clone().unwrap_or_default();
    let files = joined(&Vec::from_iter(&options.files), ", ");
    let [limit, expiry] = [view.limit.to_string(), view.expiry.to_string()];

    html! {
        (fields_form(&path, "Replace in previews", &[
            field("Name", "name").required(),
            field("Value", "value").required().hint("A test value for all previews. It is stored as a secret."),
        ]))
        @if app.may(UserRole::Operator) {
            (fields_form(&path, "Share with previews", &[
                field("Variable of production", "share").required().hint("Everyone who can push a branch can read it."),
            ]))
            (fields_form(&path, "Set command", &[
                field("Command that scrubs the data", "scrub")
                    .value(document.preview_scrub.as_deref().unwrap_or_default())
                    .hint("A shell runs it on a copy without a way out. Leave it empty to copy no data."),
                field("Files to copy", "files").value(&files).hint("Kept paths, separated by commas."),
            ]))
        }
        (fields_form(&path, "Set seeding", &[
            field("Command that seeds the data", "seed")
                .value(options.seed.as_deref().unwrap_or_default())
                .hint("It fills an empty database, and replaces a scrubbing command."),
        ]))
        (fields_form(&path, "Set limits", &[
            field("Most previews", "limit").value(&limit).input("number").required(),
            field("Remove after", "expiry").value(&expiry).required().hint("The time without use, such as 7d."),
        ]))
    }
}

#[derive(Deserialize)]
pub(super) struct PreviewsForm {
    name: Option<String>,
    /// Without a value, the variable is removed.
    value: Option<Secret>,
    share: Option<String>,
    scrub: Option<String>,
    files: Option<String>,
    seed: Option<String>,
    limit: Option<String>,
    expiry: Option<String>,
}

pub(super) async fn change(visitor: Visitor, id: ApplicationId, form: PreviewsForm) -> PageResult<FormResponse> {
    if form.value.as_ref().is_some_and(|value| value.reveal().trim().is_empty()) {
        return Err(invalid("the test value is empty: type one, or remove the variable from the list"));
    }

    let name = form.name.as_deref().map(parse).transpose()?;
    let variable = name.map(|name| SettingChange {
        name,
        instance_type: None,
        is_secret: form.value.is_some(),
        value: form.value,
    });
    let parse_time = |text: &str| {
        quantity::span(text.trim()).ok_or_else(|| invalid(format!("`{text}` is not a length of time such as 7d")))
    };

    let request = PreviewsRequest {
        variables: Vec::from_iter(variable),
        scrub: form.scrub,
        seed: form.seed,
        share: Vec::from_iter(form.share.as_deref().map(parse).transpose()?),
        files: form.files.map(|files| files.split(',').map(str::to_owned).collect()),
        limit: form.limit.as_deref().map(parse_number).transpose()?,
        expiry: form.expiry.as_deref().map(parse_time).transpose()?,
        sleep: None,
    };
    visitor.change(&SET_PREVIEWS, id, &request).await?;
    redirect(format!("/apps/{id}/repository"))
}

#[derive(Deserialize)]
pub(super) struct FetchForm {
    pull_request: String,
}

pub(super) async fn fetch(visitor: Visitor, id: ApplicationId, form: FetchForm) -> PageResult<FormResponse> {
    visitor.change(&FETCH_PREVIEW, id, &FetchPreview { pull_request: parse(&form.pull_request)? }).await?;
    redirect(format!("/apps/{id}/repository"))
}
