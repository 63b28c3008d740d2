//! The parts of an application's definition that have no page of their own. Changes are collected, compared by the
//! cluster, and applied as one release.
//!
//! To add a setting, add a line to [`TYPE_KEYS`] or an entry to [`SHARED_SETTINGS`].

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::definitions::VALUES;
use common::api::documents::{APPLY, ApplicationDocument, ApplyRequest, Document, EXPORT};
use common::api::{ApplicationFilter, NoQuery};
use common::application::HOME;
use common::application::keep::KeptPath;
use common::id::{ApplicationId, InstanceTypeName};
use maud::{Html, html};

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{field, invalid, joined, optional, parse, parse_all};
use crate::labels::current;
use crate::page::review::always_reviewed;
use crate::page::{FormResponse, Page, form, page, redirect};
use crate::start_command::{displayed_command, stored_command};

/// The keys of a type that override its manifest, each with its label and hint.
const TYPE_KEYS: [(&str, &str, &str); 11] = [
    ("command", "Start command", "It runs without a shell. Write $PORT for its port."),
    ("port", "Port", "For a program that ignores $PORT."),
    ("health", "Health path", "Such as /healthz, or off."),
    ("start_timeout", "Start timeout", "Such as 2m."),
    ("limits.memory", "Memory limit", "Such as 512M."),
    ("limits.cpu", "CPU limit", "In cores, such as 0.5."),
    ("limits.disk", "Disk limit", "Such as 2G."),
    ("scale.min", "Autoscaling: fewest instances", ""),
    ("scale.max", "Autoscaling: most instances", ""),
    ("sleep", "Sleep after", "The time without requests, such as 10m, or off."),
    ("exclusive", "Two releases at once", "Never, if both would write to a database file."),
];

/// A setting of the whole application. All but the first are on the page Access.
struct SharedSetting {
    name: &'static str,
    label: &'static str,
    /// Empty for a checkbox.
    hint: &'static str,
    read: fn(&ApplicationDocument) -> String,
    write: fn(&mut ApplicationDocument, &str) -> PageResult<()>,
}

const SHARED_SETTINGS: [SharedSetting; 5] = [
    SharedSetting {
        name: "keep",
        label: "Kept paths",
        hint: "One per line, such as uploads/. Their files outlive releases.",
        read: |document| joined(&document.keep, "\n"),
        write: |document, text| {
            let paths = text.lines().filter_map(optional).map(|path| {
                if let Some(kept_path) = document.keep.iter().find(|kept_path| kept_path.to_string() == path) {
                    Ok(kept_path.clone())
                } else if path.starts_with('/') {
                    KeptPath::in_image(&path)
                } else {
                    KeptPath::parse(&path, HOME)
                }
            });
            document.keep = paths.collect::<Result<_, _>>().map_err(invalid)?;
            Ok(())
        },
    },
    SharedSetting {
        name: "allow",
        label: "Allowed addresses",
        hint: "Such as 203.0.113.0/24. If there are none, all are allowed.",
        read: |document| joined(&document.allow, "\n"),
        write: |document, text| {
            document.allow = parse_all(text)?;
            Ok(())
        },
    },
    SharedSetting {
        name: "blocked",
        label: "Blocked addresses",
        hint: "One per line.",
        read: |document| joined(&document.blocked, "\n"),
        write: |document, text| {
            document.blocked = parse_all(text)?;
            Ok(())
        },
    },
    SharedSetting {
        name: "open_paths",
        label: "Paths without a password or login",
        hint: "Such as /hooks.",
        read: |document| document.open_paths.join("\n"),
        write: |document, text| {
            document.open_paths = parse_all(text)?;
            Ok(())
        },
    },
    SharedSetting {
        name: "login",
        label: "Visitors must sign in with an account of this cluster",
        hint: "",
        read: |document| if document.login == Some(true) { "yes".to_owned() } else { String::new() },
        write: |document, text| {
            document.login = (!text.is_empty()).then_some(true);
            Ok(())
        },
    },
];

/// The field with the values that the form began with. Only values that differ from them are saved, so that a form that
/// was open for a while does not undo what colleagues have changed.
const INITIAL_VALUES_FIELD: &str = "initial";

type Fields = BTreeMap<String, String>;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/apps/{application}/configuration", page(show).merge(form(change_configuration)))
}

pub(super) async fn export(visitor: &Visitor, app: &ApplicationPage) -> PageResult<ApplicationDocument> {
    let filter = ApplicationFilter { workspace: Some(app.view.workspace.clone()), name: Some(app.view.name.clone()) };
    let document = visitor.get(&EXPORT, (), &filter).await?;
    document.applications.into_values().next().ok_or_else(Refusal::no_such_page)
}

/// The types of the current release, or else of the newest.
fn types(app: &ApplicationPage) -> impl Iterator<Item = &InstanceTypeName> {
    let version = current(&app.view).or_else(|| app.view.versions.first());
    version.into_iter().flat_map(|version| &version.instance_types).map(|instance_type| &instance_type.name)
}

/// The overrides and the shared settings, by the names of their fields.
async fn read(visitor: &Visitor, app: &ApplicationPage) -> PageResult<Fields> {
    let document = export(visitor, app).await?;
    let overrides = document.set.iter().flat_map(|(name, values)| {
        values.iter().map(move |(key, value)| (format!("{name}/{key}"), displayed_command(value)))
    });
    let shared = SHARED_SETTINGS.iter().map(|setting| (setting.name.to_owned(), (setting.read)(&document)));
    Ok(overrides.chain(shared).collect())
}

fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", String::as_str)
}

/// A form with these fields, whose changes are always reviewed.
fn reviewed_form(app: &ApplicationPage, fields: &Fields, content: &Html) -> Html {
    html! {
        form .stack method="post" action=(app.path("/configuration")) {
            input type="hidden" name=(INITIAL_VALUES_FIELD) value=(serde_json::json!(fields));
            (always_reviewed("Apply these changes?"))
            (content)
            div .actions { button .main { "Review changes" } }
        }
    }
}

fn shared_card(title: &str, settings: &[SharedSetting], fields: &Fields) -> Html {
    html! {
        section .card {
            h2 { (title) }
            div .fields .across {
                @for setting in settings {
                    @let value = text(fields, setting.name);
                    @let control = field(setting.label, setting.name).value(value).hint(setting.hint);
                    @if setting.hint.is_empty() { div .whole { (control.checkbox()) } } @else { (control.lines(2)) }
                }
            }
        }
    }
}

/// The form for the page Access.
pub(super) async fn access_form(visitor: &Visitor, app: &ApplicationPage) -> PageResult<Html> {
    let mut fields = read(visitor, app).await?;
    fields.retain(|name, _| SHARED_SETTINGS[1..].iter().any(|setting| setting.name == name));
    Ok(reviewed_form(app, &fields, &shared_card("Who gets in", &SHARED_SETTINGS[1..], &fields)))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let mut fields = read(&visitor, &app).await?;
    let values = visitor.get(&VALUES, id, &NoQuery {}).await?;
    fields.retain(|name, _| SHARED_SETTINGS[1..].iter().all(|setting| setting.name != name));

    let type_field = |type_name: &InstanceTypeName, (key, label, hint): (&str, &str, &str)| {
        let name = format!("{type_name}/{key}");
        let is_overridden = fields.contains_key(&name);
        let default = if is_overridden { None } else { values.get(type_name).and_then(|by_key| by_key.get(key)) };
        let default = default.map(|value| displayed_command(value));
        let control = field(label, &name).value(text(&fields, &name)).hint(hint);
        html! {
            @match key {
                "exclusive" => {
                    (control.choice([("", "As the project needs"), ("false", "Allowed"), ("true", "Never")]))
                },
                "scale.min" | "scale.max" | "port" => {
                    (control.input("number").placeholder(default.as_deref().unwrap_or("Not set")))
                },
                "command" => div .whole { (control.placeholder(default.as_deref().unwrap_or("As the project says"))) },
                _ => (control.placeholder(default.as_deref().unwrap_or("Not set"))),
            }
        }
    };
    let content = html! {
        p .hint { "Gray values come from the project, or are defaults. To go back to one, empty its field." }
        @for name in types(&app) {
            section .card {
                h2 { (name) }
                div .fields .across { @for key in TYPE_KEYS { (type_field(name, key)) } }
            }
        }
        (shared_card("Files", &SHARED_SETTINGS[..1], &fields))
    };

    Ok(app.page("/configuration").part(reviewed_form(&app, &fields, &content)))
}

async fn change_configuration(visitor: Visitor, id: ApplicationId, fields: Fields) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let mut document = export(&visitor, &app).await?;
    let initial: Fields = serde_json::from_str(text(&fields, INITIAL_VALUES_FIELD)).map_err(invalid)?;
    // Browsers send other line endings than they got.
    let edited =
        |name: &str| Some(text(&fields, name)).filter(|new_text| !new_text.lines().eq(text(&initial, name).lines()));

    for (name, (key, ..)) in types(&app).flat_map(|name| TYPE_KEYS.map(|key| (name, key))) {
        let values = document.set.entry(name.clone()).or_default();
        let Some(new_text) = edited(&format!("{name}/{key}")) else { continue };
        if let Some(value) = optional(new_text) {
            values.insert(key.to_owned(), stored_command(&value));
        } else {
            values.remove(key);
        }
    }
    document.set.retain(|_, values| !values.is_empty());

    for setting in &SHARED_SETTINGS {
        if let Some(new_text) = edited(setting.name) {
            (setting.write)(&mut document, new_text)?;
        }
    }

    let request = ApplyRequest {
        workspace: app.view.workspace.clone(),
        document: Document { applications: BTreeMap::from([(parse(&app.view.name)?, document)]) },
        prune: true,
    };
    match visitor.change(&APPLY, (), &request).await?.jobs.first() {
        Some(started) => redirect_to_job(started),
        None if initial.contains_key("allow") => redirect(app.path("/access")),
        None => redirect(app.path("/configuration")),
    }
}
