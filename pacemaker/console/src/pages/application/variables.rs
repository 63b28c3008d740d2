//! The variables of an application. Each change creates a release.

use std::sync::Arc;

use axum::Router;
use common::api::settings::{
    CHANGE, ChangeSettings, LIST, SettingChange, SettingFilter, SettingView,
};
use common::credentials::platform_variables;
use common::id::{ApplicationId, ApplicationName, InstanceTypeName};
use common::secret::Secret;
use common::settings::VariableNameError;
use http::StatusCode;
use maud::{Markup, html};
use node::dotenv;
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::current;
use crate::page::{FormResponse, Page, confirmation, form, page, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(
            "/apps/{application}/settings",
            page(show).merge(form(change)),
        )
        .route("/apps/{application}/settings/file", form(set_all))
}

/// The variable to edit.
#[derive(Clone, Debug, Default, Deserialize)]
struct EditQuery {
    #[serde(default)]
    name: String,
    #[serde(default)]
    instance_type: String,
}

async fn show(visitor: Visitor, id: ApplicationId, chosen: EditQuery) -> PageResult<Page> {
    let filter = SettingFilter {
        release: None,
        inherited: Some(true),
    };
    let (app, settings) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&LIST, id, &filter),
    );
    let (app, settings) = (app?, settings?);
    let existing = settings.iter().find(|setting| {
        let instance_type = setting.instance_type.as_ref();
        let instance_type = instance_type.map_or("", InstanceTypeName::as_str);
        setting.name.as_str() == chosen.name && instance_type == chosen.instance_type
    });
    let value = existing.and_then(|setting| setting.value.as_deref());
    let is_secret = existing.is_some_and(|setting| setting.value.is_none());
    Ok(app
        .page("/settings")
        .fixed(html! {
            h2 #set { "Set a variable" }
            form .fields .across method="post" action=(app.path("/settings")) {
                label { "Name" input name="name" value=(chosen.name) autocapitalize="characters" autocomplete="off" spellcheck="false" required; }
                label { "Value" textarea name="value" rows="1" autocomplete="off" spellcheck="false" { (value.unwrap_or_default()) } }
                (types(&app, &chosen.instance_type))
                label .check { input type="checkbox" name="secret" value="yes" checked[is_secret]; "Secret (cannot be viewed after saving)" }
                div .actions { button .main { "Save" } span .hint { "This makes a new release, which you can roll back." } }
            }
            details .below {
                summary { "Set several variables with one restart" }
                form .fields method="post" action=(app.path("/settings/file")) {
                    label { span { "One variable per line, as in a " code { ".env" } " file" }
                        textarea name="text" rows="8" placeholder="LOG_LEVEL=debug" autocomplete="off" spellcheck="false" required {} }
                    label .check { input type="checkbox" name="secret" value="yes" checked; "Secrets (cannot be viewed after saving)" }
                    button .main { "Save all" }
                }
            }
            h2 { "Variables" }
        })
        .live("settings", list(&app, &settings))
        )
}

fn types(app: &ApplicationPage, chosen: &str) -> Markup {
    let types = current(&app.view).map(|version| version.instance_types.as_slice());
    let types = types.unwrap_or_default();
    html! {
        label { "Instance type" select name="instance_type" {
            option value="" { "All" }
            @for one in types { option value=(one.name) selected[one.name.as_str() == chosen] { (one.name) } }
        } }
    }
}

fn list(app: &ApplicationPage, settings: &[SettingView]) -> Markup {
    html! {
        @if settings.is_empty() { p .empty { "No variables yet, except those of the platform." } }
        table .rows {
            thead { tr { th { "Variable" } th { "Value" } th { "Source" } th { span .unseen { "Actions" } } } }
            tbody { @for setting in settings {
                tr {
                    th scope="row" {
                        code { (setting.name) }
                        @if let Some(one) = &setting.instance_type { small { "only " (one) } }
                    }
                    td .value { @match &setting.value { Some(value) => code { (value) }, None => em { "secret" } } }
                    td { (setting.describe_source(settings)) }
                    td .actions { @if setting.source.is_none() {
                        a .button .quiet href=(to_change(setting)) { "Edit" }
                        form method="post" action=(app.path("/settings")) {
                            (confirmation(&format!("Remove {}?", setting.name)))
                            input type="hidden" name="name" value=(setting.name);
                            input type="hidden" name="instance_type" value=[setting.instance_type.as_ref()];
                            input type="hidden" name="remove" value="yes";
                            button .quiet { "Remove" }
                        }
                    } }
                }
            }
            @for (name, description) in platform_variables(settings) {
                tr {
                    th scope="row" { code { (name) } }
                    td .value { em { (description) } }
                    td { "platform" }
                    td .actions {}
                }
            } }
        }
    }
}

/// The query that opens this page with the variable in the form.
fn to_change(setting: &SettingView) -> String {
    let instance_type = setting.instance_type.as_ref();
    let query = [
        ("name", setting.name.as_str()),
        (
            "instance_type",
            instance_type.map_or("", InstanceTypeName::as_str),
        ),
    ];
    format!(
        "?{}#set",
        serde_urlencoded::to_string(query).unwrap_or_default()
    )
}

#[derive(Deserialize)]
struct File {
    text: String,
    #[serde(default)]
    secret: Option<String>,
}

async fn set_all(visitor: Visitor, id: ApplicationId, file: File) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let found = dotenv::parse(&file.text).map_err(|error| bad_request(&error))?;
    let changes = found
        .variables
        .into_iter()
        .map(|(name, value)| SettingChange {
            name,
            instance_type: None,
            value: Some(Secret::new(value)),
            is_secret: file.secret.is_some(),
        });
    apply(&visitor, &app, changes.collect()).await
}

fn bad_request(reason: &impl ToString) -> Refusal {
    Refusal::new(
        StatusCode::UNPROCESSABLE_ENTITY,
        "Could not save the variables.",
        reason.to_string(),
    )
}

#[derive(Deserialize)]
struct Change {
    name: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    instance_type: String,
    #[serde(default)]
    secret: Option<String>,
    #[serde(default)]
    remove: Option<String>,
}

async fn change(visitor: Visitor, id: ApplicationId, change: Change) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let instance_type = match change.instance_type.as_str() {
        "" => None,
        name => Some(InstanceTypeName::parse(name).map_err(|error| bad_request(&error))?),
    };
    let name = change.name.trim().parse();
    let name = name.map_err(|error: VariableNameError| bad_request(&error))?;
    let setting = SettingChange {
        name,
        instance_type,
        // Browsers send line breaks as CRLF.
        value: change
            .remove
            .is_none()
            .then(|| Secret::new(change.value.replace("\r\n", "\n"))),
        is_secret: change.secret.is_some(),
    };
    apply(&visitor, &app, vec![setting]).await
}

async fn apply(
    visitor: &Visitor,
    app: &ApplicationPage,
    changes: Vec<SettingChange>,
) -> PageResult<FormResponse> {
    let request = ChangeSettings {
        workspace: app.view.workspace.clone(),
        application: ApplicationName::parse(&app.view.name).map_err(|error| bad_request(&error))?,
        changes,
    };
    match visitor.change(&CHANGE, (), &request).await?.job {
        Some(started) => redirect_to_job(&started),
        None => redirect(app.path("/settings")),
    }
}
