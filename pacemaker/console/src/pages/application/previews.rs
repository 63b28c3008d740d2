//! The variables and the data that previews get: a part of the Repository tab.

use common::api::definitions::{PreviewsRequest, SET_PREVIEWS};
use common::api::settings::SettingChange;
use common::id::ApplicationId;
use common::rights::UserRole;
use common::secret::Secret;
use maud::html;
use serde::Deserialize;

use super::ApplicationPage;
use super::configuration::export;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, parse, table};
use crate::page::{FormResponse, Page, redirect};

/// Adds the section to the page.
pub(super) async fn add(page: Page, visitor: &Visitor, app: &ApplicationPage) -> PageResult<Page> {
    let document = export(visitor, app).await?;
    let path = app.path("/previews");

    let names = document.preview_variables.keys().chain(&document.preview_secrets);
    let rows = names.map(|name| {
        let question = format!("Give previews the application's own {name}?");
        html! {
            th scope="row" { code { (name) } }
            td .actions { (action(&path, "Remove", &question, &[("name", name)])) }
        }
    });
    let scrub = document.preview_scrub.as_deref().unwrap_or_default();
    let previews = html! {
        h2 { "Previews" }
        (table(
            &["Replaced variable", ""],
            &rows.collect::<Vec<_>>(),
            "Previews get the application's variables, unless you replace them.",
        ))
        p .hint {
            @if scrub.is_empty() {
                "They start without data."
            } @else {
                "They get a copy of the data, scrubbed by " code { (scrub) } "."
            }
        }
    };

    let forms = html! {
        (fields_form(&path, "Replace in previews", &[
            field("Name", "name").required(),
            field("Value", "value").hint("It is stored as a secret."),
        ]))
        @if app.may(UserRole::Operator) {
            (fields_form(&path, "Set command", &[
                field("Command that scrubs the data", "scrub")
                    .hint("A shell runs it on each copy. Leave it empty to copy no data."),
            ]))
        }
    };

    Ok(page.live("previews", previews).fixed(forms))
}

#[derive(Deserialize)]
pub(super) struct PreviewsForm {
    name: Option<String>,
    /// Without a value, the variable is removed.
    value: Option<Secret>,
    scrub: Option<String>,
}

pub(super) async fn change(visitor: Visitor, id: ApplicationId, form: PreviewsForm) -> PageResult<FormResponse> {
    let name = form.name.as_deref().map(parse).transpose()?;
    let variable = name.map(|name| SettingChange {
        name,
        instance_type: None,
        is_secret: form.value.is_some(),
        value: form.value,
    });

    let request = PreviewsRequest { variables: Vec::from_iter(variable), scrub: form.scrub };
    visitor.change(&SET_PREVIEWS, id, &request).await?;
    redirect(format!("/apps/{id}/repository"))
}
