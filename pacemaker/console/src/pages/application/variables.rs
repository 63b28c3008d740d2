//! The variables of an application. They are edited in place, and all changes become one release.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::routing::post;
use common::api::applications::RESTART;
use common::api::settings::{
    CHANGE, ChangeSettings, LIST, REVEAL, RevealRequest, SettingChange, SettingFilter, SettingView,
};
use common::credentials::platform_variables;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::secret::Secret;
use maud::{Html, html};
use node::dotenv;
use serde::Deserialize;

use super::{ApplicationPage, moved_to, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{field, invalid, parse, table};
use crate::labels::{current, non_empty};
use crate::page::{FormResponse, Page, form, page, redirect};

/// Selects all variables, including variables from the manifest, the workspace and services.
pub(super) const ALL: SettingFilter = SettingFilter { release: None, inherited: Some(true) };

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/variables", page(show).merge(form(change_variables)))
        .route("/apps/{application}/settings", moved_to("/variables"))
        .route("/apps/{application}/variables/reveal", post(reveal))
}

/// The variable that advice has named.
#[derive(Clone, Debug, Default, Deserialize)]
struct SuggestedVariable {
    #[serde(default)]
    name: String,
}

async fn show(visitor: Visitor, id: ApplicationId, suggested: SuggestedVariable) -> PageResult<Page> {
    let (app, settings) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&LIST, id, &ALL));
    let app = app?;
    let settings = settings?;

    let (own, inherited): (Vec<_>, Vec<_>) = settings.iter().partition(|setting| setting.source.is_none());
    let own_rows: Vec<_> = own.into_iter().map(|setting| editable_row(&app, setting)).collect();
    let inherited_rows = inherited.into_iter().map(|setting| {
        html! { (heading(setting)) td .value { (value(&app, setting)) } td { (setting.describe_source(&settings)) } }
    });
    let platform_rows = platform_variables(&settings).map(
        |(name, description)| html! { th scope="row" { code { (name) } } td .hint { (description) } td { "platform" } },
    );
    let other_rows: Vec<_> = inherited_rows.chain(platform_rows).collect();

    let content = html! {
        form .stack method="post" action=(app.path("/variables")) {
            input type="hidden" name="suggested" value=(suggested.name);
            (table(&["Variable", "Value", "Remove"], &own_rows, "No variables of your own yet. Add the first below."))
            (add_card(&app, &suggested.name))
            div .actions {
                @if app.can_retry() { (retry_button()) button { "Only save" } } @else { button .main { "Apply" } }
                span .hint { "All changes become one release. A secret stays unless you type another." }
            }
        }
        details .below {
            summary { "From the project, its databases and the platform (" (other_rows.len()) ")" }
            (table(&["Variable", "Value", "Source"], &other_rows, ""))
        }
    };

    Ok(app.page("/variables").live("variables", content))
}

/// The fields that add a single variable, or the variables of a pasted file.
fn add_card(app: &ApplicationPage, suggested_name: &str) -> Html {
    let types = current(&app.view).map_or(&[][..], |release| &release.instance_types);
    let choices = types.iter().map(|spec| (spec.name.as_str(), spec.name.as_str()));

    html! {
        section .card {
            h2 { "Add a variable" }
            div .fields .across {
                (field("Name", "name").value(suggested_name).placeholder("LOG_LEVEL"))
                (field("Value", "value").lines(1))
                @if types.len() > 1 {
                    (field("Process", "instance_type").choice([("", "All")].into_iter().chain(choices)))
                }
                div .whole { (field("Secret: only shown on request, and masked in logs", "secret").checkbox()) }
                details .whole {
                    summary { "Paste a " code { ".env" } " file" }
                    div .fields .across {
                        div .whole { (field("One variable per line", "text").lines(6).placeholder("LOG_LEVEL=debug")) }
                        (field("Store them as secrets", "are_secrets").value("yes").checkbox())
                    }
                }
            }
        }
    }
}

fn retry_button() -> Html {
    html! { button .main name="retry" value="yes" { "Save and try again" } }
}

/// The form for the variables that a failed release lacks. `retry` is that release, if it can replace the current one
/// without a build.
pub(super) fn missing_form(app: &ApplicationPage, names: &[String], retry: Option<VersionNumber>) -> Html {
    html! {
        p { "The application needs " @if names.len() == 1 { "this variable:" } @else { "these variables:" } }
        form .fields method="post" action=(app.path("/variables")) {
            @for name in names { (field(name, &format!("missing:{name}")).lines(1).required()) }
            (field("Secret: only shown on request, and masked in logs", "secret").checkbox())
            div .actions {
                @if app.can_retry() {
                    (retry_button())
                } @else if let Some(number) = retry {
                    input type="hidden" name="failed_release" value=(number);
                    (retry_button())
                } @else {
                    button .main { "Save" } span .hint { "Then deploy again." }
                }
            }
        }
    }
}

/// The end of the names of a setting's fields.
fn key(setting: &SettingView) -> String {
    format!("{}/{}", setting.instance_type.as_ref().map_or("", InstanceTypeName::as_str), setting.name)
}

fn heading(setting: &SettingView) -> Html {
    html! {
        th scope="row" {
            code { (setting.name) }
            @if let Some(instance_type) = &setting.instance_type { small { "only " (instance_type) } }
        }
    }
}

fn editable_row(app: &ApplicationPage, setting: &SettingView) -> Html {
    let key = key(setting);
    let text = setting.value.as_deref();

    html! {
        (heading(setting))
        td { div .editor {
            // Browsers drop the first line break.
            textarea name={ "value:" (key) } rows="1" aria-label={ "Value of " (setting.name) } autocomplete="off"
                spellcheck="false" placeholder=[text.is_none().then_some("Unchanged")] {
                "\n" (text.unwrap_or_default())
            }
            @match text {
                Some(text) => input type="hidden" name={ "was:" (key) } value=(text);,
                None => (value(app, setting))
            }
        } }
        td { input type="checkbox" name={ "remove:" (key) } aria-label={ "Remove " (setting.name) }; }
    }
}

/// A value to copy. For a secret, it is a button that fetches the value, which the audit log records.
pub(super) fn value(app: &ApplicationPage, setting: &SettingView) -> Html {
    let request = RevealRequest { name: setting.name.clone(), instance_type: setting.instance_type.clone() };
    let path = app.path(&format!("/variables/reveal?{}", serde_urlencoded::to_string(request).unwrap_or_default()));

    html! {
        @match &setting.value {
            Some(text) => code data-copy { (text) },
            None => button .quiet type="button" data-reveal=(path) aria-label={ "Reveal " (setting.name) } { "Reveal" },
        }
    }
}

async fn reveal(
    visitor: Visitor,
    Path(id): Path<ApplicationId>,
    Query(request): Query<RevealRequest>,
) -> PageResult<String> {
    Ok(visitor.change(&REVEAL, id, &request).await?.value.reveal().to_owned())
}

/// The fields of the form.
#[derive(Deserialize)]
#[serde(transparent)]
struct Edits(BTreeMap<String, String>);

impl Edits {
    /// The value of a field, or an empty text. Browsers send line breaks as CRLF, so they are converted.
    fn text(&self, name: &str) -> String {
        self.0.get(name).map(|text| text.replace("\r\n", "\n")).unwrap_or_default()
    }

    /// The changes in the rows. They are compared with what the page showed, so they undo no colleague's change.
    fn row_changes(&self, existing: &[SettingView]) -> PageResult<Vec<SettingChange>> {
        let mut changes = Vec::new();
        for row in self.0.keys().filter_map(|field| field.strip_prefix("value:")) {
            let new_value = self.text(&format!("value:{row}"));
            let is_secret = !self.0.contains_key(&format!("was:{row}"));
            let is_untouched =
                if is_secret { new_value.trim().is_empty() } else { new_value == self.text(&format!("was:{row}")) };
            let is_removed = self.0.contains_key(&format!("remove:{row}"));
            let is_gone = !existing.iter().any(|setting| key(setting) == row);
            if (is_removed && is_gone) || (!is_removed && is_untouched) {
                continue;
            }

            // An edit brings back a variable that a colleague has removed.
            let (instance_type, name) = row.split_once('/').unwrap_or(("", row));
            changes.push(SettingChange {
                name: parse(name)?,
                instance_type: non_empty(instance_type).map(parse).transpose()?,
                value: (!is_removed).then(|| Secret::new(new_value)),
                is_secret: is_secret && !is_removed,
            });
        }
        Ok(changes)
    }

    /// The added, missing and pasted variables. A secret stays secret, and an empty value does not replace it.
    fn additions(&self, existing: &[SettingView]) -> PageResult<Vec<SettingChange>> {
        let mut entries: Vec<_> = dotenv::parse(&self.text("text"))
            .map_err(invalid)?
            .variables
            .into_iter()
            .map(|(name, value)| (name, None, value, "are_secrets"))
            .collect();
        for key in self.0.keys() {
            if let Some(name) = key.strip_prefix("missing:") {
                entries.push((parse(name)?, None, self.text(key), "secret"));
            }
        }

        let is_untouched = self.text("value").is_empty() && self.text("name") == self.text("suggested");
        if let Some(name) = non_empty(&self.text("name"))
            && !is_untouched
        {
            let instance_type = non_empty(&self.text("instance_type")).map(parse).transpose()?;
            entries.push((parse(name)?, instance_type, self.text("value"), "secret"));
        } else if !self.text("value").is_empty() {
            return Err(invalid("the new variable has no name"));
        }

        let changes = entries.into_iter().filter_map(|(name, instance_type, value, checkbox)| {
            let is_same = |setting: &&SettingView| setting.name == name && setting.instance_type == instance_type;
            let was_secret = existing.iter().find(is_same).is_some_and(|setting| setting.value.is_none());
            if was_secret && value.trim().is_empty() {
                return None;
            }

            let is_secret = self.0.contains_key(checkbox);
            Some(SettingChange { name, instance_type, value: Some(Secret::new(value)), is_secret })
        });
        Ok(changes.collect())
    }
}

async fn change_variables(visitor: Visitor, id: ApplicationId, edits: Edits) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let existing = visitor.get(&LIST, id, &SettingFilter::default()).await?;
    let failed_release = non_empty(&edits.text("failed_release")).map(parse).transpose()?;
    let request = ChangeSettings {
        workspace: app.view.workspace.clone(),
        application: parse(&app.view.name)?,
        changes: [edits.row_changes(&existing)?, edits.additions(&existing)?].concat(),
        retry: failed_release,
        import: None,
    };

    if !request.changes.is_empty()
        && let Some(started) = visitor.change(&CHANGE, (), &request).await?.job
    {
        return redirect_to_job(&started);
    }
    if edits.0.contains_key("retry") && app.can_retry() {
        return redirect_to_job(&visitor.change(&RESTART, id, &()).await?);
    }

    redirect(app.path("/variables"))
}
