//! The parts of an application's definition that have no page of their own. Changes are collected, compared by the
//! cluster, and applied as one release.
//!
//! To add a setting, add a line to [`TYPE_KEYS`] or an entry to [`SHARED`].

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::definitions::VALUES;
use common::api::documents::{APPLY, ApplicationDocument, ApplyRequest, Document, EXPORT};
use common::api::{ApplicationFilter, NoQuery};
use common::application::HOME;
use common::application::keep::KeptPath;
use common::id::{ApplicationId, InstanceTypeName};
use maud::{Markup, html};

use super::review::{CONFIRMED, review};
use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{field, invalid, joined, optional, parse, parse_all};
use crate::labels::current;
use crate::page::{EMPTY, FormResponse, Page, form, page, redirect};

/// The keys of a type that override its manifest, each with its label and hint.
const TYPE_KEYS: [(&str, &str, &str); 11] = [
    (
        "command",
        "Start command",
        "It runs without a shell. %(port)d is its port.",
    ),
    ("port", "Port", "For a program that ignores $PORT."),
    ("health", "Health path", "Such as /healthz, or off."),
    ("limits.memory", "Memory limit", "Such as 512M."),
    ("limits.cpu", "CPU limit", "In cores, such as 0.5."),
    ("limits.disk", "Disk limit", "Such as 2G."),
    ("scale.min", "Autoscaling: fewest instances", ""),
    ("scale.max", "Autoscaling: most instances", ""),
    (
        "sleep",
        "Sleep after",
        "The time without requests, such as 10m, or off.",
    ),
    ("start_timeout", "Start timeout", "Such as 2m."),
    ("exclusive", "One release at a time", "true or false."),
];

/// A setting of the whole application.
struct SharedSetting {
    name: &'static str,
    label: &'static str,
    /// Empty for a checkbox.
    hint: &'static str,
    read: fn(&ApplicationDocument) -> String,
    write: fn(&mut ApplicationDocument, &str) -> PageResult<()>,
}

const SHARED: [SharedSetting; 5] = [
    SharedSetting {
        name: "keep",
        label: "Kept paths",
        hint: "One per line, besides those of the manifest. Their files outlive releases.",
        read: |document| joined(&document.keep, "\n"),
        write: |document, text| {
            let paths = text.lines().filter_map(optional).map(|path| {
                if path.starts_with('/') {
                    KeptPath::in_image(&path)
                } else {
                    KeptPath::parse(&path, HOME)
                }
            });
            paths
                .collect::<Result<_, _>>()
                .map(|paths| document.keep = paths)
                .map_err(invalid)
        },
    },
    SharedSetting {
        name: "allow",
        label: "Allowed addresses",
        hint: "Such as 203.0.113.0/24. If there are none, all are allowed.",
        read: |document| joined(&document.allow, "\n"),
        write: |document, text| parse_all(text).map(|all| document.allow = all),
    },
    SharedSetting {
        name: "blocked",
        label: "Blocked addresses",
        hint: "One per line.",
        read: |document| joined(&document.blocked, "\n"),
        write: |document, text| parse_all(text).map(|all| document.blocked = all),
    },
    SharedSetting {
        name: "open_paths",
        label: "Paths without a password or login",
        hint: "Such as /hooks.",
        read: |document| document.open_paths.join("\n"),
        write: |document, text| parse_all(text).map(|all| document.open_paths = all),
    },
    SharedSetting {
        name: "login",
        label: "Visitors must sign in with an account of this cluster",
        hint: "",
        read: |document| {
            document
                .login
                .filter(|is_on| *is_on)
                .map_or_else(String::new, |_| "yes".to_owned())
        },
        write: |document, text| {
            document.login = (!text.is_empty()).then_some(true);
            Ok(())
        },
    },
];

/// The field with the values that the form began with. Only the others are saved, so that a form that was open for a
/// while does not undo what colleagues have changed.
const INITIAL: &str = "initial";

type Fields = BTreeMap<String, String>;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route(
        "/apps/{application}/configuration",
        page(show).merge(form(change)),
    )
}

pub(super) async fn export(
    visitor: &Visitor,
    app: &ApplicationPage,
) -> PageResult<ApplicationDocument> {
    let filter = ApplicationFilter {
        workspace: Some(app.view.workspace.clone()),
        name: Some(app.view.name.clone()),
    };
    let document = visitor.get(&EXPORT, (), &filter).await?;
    document
        .applications
        .into_values()
        .next()
        .ok_or_else(Refusal::no_such_page)
}

/// The types of the current release, or else of the newest.
fn types(app: &ApplicationPage) -> impl Iterator<Item = &InstanceTypeName> {
    let version = current(&app.view).or_else(|| app.view.versions.first());
    version
        .into_iter()
        .flat_map(|version| &version.instance_types)
        .map(|one| &one.name)
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let document = export(&visitor, &app).await?;
    let overrides = document.set.iter().flat_map(|(name, values)| {
        values
            .iter()
            .map(move |(key, value)| (format!("{name}/{key}"), value.clone()))
    });
    let shared = SHARED
        .iter()
        .map(|one| (one.name.to_owned(), (one.read)(&document)));
    let mut fields: Fields = overrides.chain(shared).collect();
    fields.insert(INITIAL.to_owned(), serde_json::json!(fields).to_string());
    form_page(&visitor, &app, &fields, EMPTY).await
}

fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", String::as_str)
}

async fn form_page(
    visitor: &Visitor,
    app: &ApplicationPage,
    fields: &Fields,
    review: Markup,
) -> PageResult<Page> {
    let values = visitor.get(&VALUES, app.view.id, &NoQuery {}).await?;
    let initial: Fields = serde_json::from_str(text(fields, INITIAL)).map_err(invalid)?;
    let type_field = |of: &InstanceTypeName, (key, label, hint): (&str, &str, &str)| {
        let name = format!("{of}/{key}");
        let (placeholder, origin) = match values.get(of).and_then(|all| all.get(key)) {
            _ if initial.contains_key(&name) => ("As in the manifest", "Overrides the manifest."),
            Some(value) => (value.as_str(), "From the manifest, or the default."),
            None => ("Not set", ""),
        };
        let hint = format!("{origin} {hint}");
        html! { (field(label, &name).value(text(fields, &name)).placeholder(placeholder).hint(hint.trim())) }
    };
    Ok(app.page("/configuration").fixed(review).fixed(html! {
        form method="post" action=(app.path("/configuration")) {
            input type="hidden" name=(INITIAL) value=(text(fields, INITIAL));
            @for name in types(app) {
                section .card {
                    h2 { (name) }
                    div .fields .across { @for key in TYPE_KEYS { (type_field(name, key)) } }
                }
            }
            section .card {
                h2 { "Files and access" }
                div .fields .across { @for setting in &SHARED {
                    @let one = field(setting.label, setting.name).value(text(fields, setting.name)).hint(setting.hint);
                    (if setting.hint.is_empty() { one.checkbox() } else { one.lines(2) })
                } }
            }
            button .main { "Review changes" }
        }
    }))
}

async fn change(visitor: Visitor, id: ApplicationId, fields: Fields) -> PageResult<FormResponse> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let mut document = export(&visitor, &app).await?;
    let initial: Fields = serde_json::from_str(text(&fields, INITIAL)).map_err(invalid)?;
    // Browsers send other line endings than they got.
    let edited = |name: &str| {
        Some(text(&fields, name)).filter(|typed| !typed.lines().eq(text(&initial, name).lines()))
    };
    for (name, (key, ..)) in types(&app).flat_map(|name| TYPE_KEYS.map(|key| (name, key))) {
        let values = document.set.entry(name.clone()).or_default();
        match edited(&format!("{name}/{key}")).map(optional) {
            Some(Some(value)) => drop(values.insert(key.to_owned(), value)),
            Some(None) => drop(values.remove(key)),
            None => {}
        }
    }
    document.set.retain(|_, values| !values.is_empty());
    for setting in &SHARED {
        if let Some(typed) = edited(setting.name) {
            (setting.write)(&mut document, typed)?;
        }
    }
    let request = ApplyRequest {
        workspace: app.view.workspace.clone(),
        document: Document {
            applications: BTreeMap::from([(parse(&app.view.name)?, document)]),
        },
        prune: true,
    };
    if !fields.contains_key(CONFIRMED) {
        let review = review(
            &visitor.compare(&APPLY, (), &request).await?,
            &app.path("/configuration"),
            &fields,
        );
        let page = form_page(&visitor, &app, &fields, review).await?;
        return Ok(FormResponse::Show(Box::new(page)));
    }
    match visitor.change(&APPLY, (), &request).await?.jobs.first() {
        Some(started) => redirect_to_job(started),
        None => redirect(app.path("")),
    }
}
