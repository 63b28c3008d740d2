//! Adding a cron that is not in the manifest, and removing it.

use std::sync::Arc;

use axum::Router;
use axum::extract::Query;
use axum::routing::get;
use common::api::CronRequest;
use common::api::crons::{ADD, NewCron, REMOVE};
use common::cron::{Schedule, Zone};
use common::id::{ApplicationId, InstanceTypeName};
use maud::{Html, html};
use node::tls::wall_clock;
use serde::Deserialize;

use super::{ApplicationPage, redirect_back};
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{capitalized, current, non_empty};
use crate::page::{EMPTY, FormResponse, form};
use crate::{Console, schedule};

/// The schedules that the form suggests.
const EXAMPLE_SCHEDULES: [&str; 5] = ["*/10 * * * *", "0 * * * *", "30 3 * * *", "0 9 * * MON-FRI", "0 0 1 * *"];

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/crons/add", form(add))
        .route("/apps/{application}/crons/remove", form(remove))
        .route("/schedule", get(preview_schedule))
}

/// The form; empty if the visitor cannot add a cron.
pub(super) fn section(app: &ApplicationPage) -> Html {
    if !app.may_change() {
        return EMPTY;
    }
    let Some(version) = current(&app.view) else {
        return EMPTY;
    };

    html! {
        h2 { "Add a cron" }
        form .fields .across method="post" action=(app.path("/crons/add")) {
            label { "Name" input name="name" placeholder="clean" autocomplete="off" autocapitalize="none" required; }
            label {
                "Command, or path to request"
                input name="task" placeholder="./manage.py clearsessions" autocomplete="off" autocapitalize="none"
                    spellcheck="false" required;
            }
            label { "Kind" select name="kind" {
                option value="command" { "Run a command" }
                option value="uri" { "Request a path" }
            } }
            label {
                "Schedule"
                input name="runspec" list="schedules" placeholder="30 3 * * *" autocomplete="off" spellcheck="false"
                    required;
                output .hint data-preview="/schedule" { "Minute, hour, day of month, month, day of week." }
            }
            label { "Time zone" input name="timezone" placeholder="UTC" autocapitalize="none" spellcheck="false"; }
            label { "Timeout" input name="timeout" placeholder="5m" autocomplete="off" autocapitalize="none"; }
            @if version.instance_types.len() > 1 {
                label { "Instance type" select name="instance_type" {
                    @for instance_type in &version.instance_types {
                        option selected[instance_type.name.as_str() == "web"] { (instance_type.name) }
                    }
                } }
            }
            datalist #schedules {
                @for example in EXAMPLE_SCHEDULES {
                    option value=(example) { (schedule::describe(example).unwrap_or_default()) }
                }
            }
            div .actions { button .main { "Add" } span .hint { "Deployments and rollbacks keep it." } }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CronForm {
    name: String,
    task: String,
    kind: String,
    runspec: String,
    timezone: String,
    timeout: String,
    instance_type: Option<InstanceTypeName>,
}

/// Describes the schedule that is being typed, as plain text.
async fn preview_schedule(visitor: Visitor, Query(form): Query<CronForm>) -> PageResult<String> {
    visitor.rights().await?;

    let zone = Zone::parse(non_empty(&form.timezone).unwrap_or("UTC"));
    Ok(match (Schedule::parse(&form.runspec), zone) {
        (Err(error), _) => capitalized(&format!("{error}.").replace('`', "")),
        (_, Err(_)) => "The time zone is not known. Use a name such as Europe/Berlin.".to_owned(),
        (Ok(parsed), Ok(zone)) => {
            let next = parsed.next_after(wall_clock(), &zone).map(|next| format!("Next run: {}", zone.describe(next)));
            let parts: Vec<String> = schedule::describe(&form.runspec).into_iter().chain(next).collect();
            parts.join(". ")
        }
    })
}

async fn add(visitor: Visitor, id: ApplicationId, form: CronForm) -> PageResult<FormResponse> {
    let optional_text = |value: &str| non_empty(value).map(str::to_owned);
    let is_request = form.kind == "uri";
    let cron = NewCron {
        name: form.name.trim().to_owned(),
        runspec: form.runspec,
        uri: if is_request { optional_text(&form.task) } else { None },
        command: if is_request { None } else { optional_text(&form.task) },
        instance_type: form.instance_type,
        timezone: optional_text(&form.timezone),
        timeout: optional_text(&form.timeout),
    };

    visitor.change(&ADD, id, &cron).await?;
    redirect_back(id)
}

async fn remove(visitor: Visitor, id: ApplicationId, cron: CronRequest) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, id, &cron).await?;
    redirect_back(id)
}
