//! The standby of a database, and its sessions: a part of each service's card.

use common::api::NoQuery;
use common::api::applications::ServiceView;
use common::api::standby::{ACTIVITY, DatabaseActivity, SET, StandbyRequest};
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::POSTGRES;
use common::size::ByteSize;
use maud::{Markup, html};

use super::ApplicationPage;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{Tone, state, time};
use crate::page::{FormResponse, confirmation, redirect, sentence};

fn is_postgres(service: &ServiceView) -> bool {
    service
        .kind
        .as_ref()
        .is_some_and(|kind| kind.as_str() == POSTGRES)
}

/// The activity of a database, if the visitor may see it and the server responds quickly.
pub(super) async fn activity(
    visitor: &Visitor,
    app: &ApplicationPage,
    service: &ServiceView,
) -> Option<DatabaseActivity> {
    if !is_postgres(service) || !app.may_change() {
        return None;
    }
    visitor
        .best_effort(visitor.get(&ACTIVITY, (app.view.id, service.name.clone()), &NoQuery {}))
        .await
}

pub(super) fn section(
    app: &ApplicationPage,
    service: &ServiceView,
    activity: Option<&DatabaseActivity>,
) -> Markup {
    let path = app.path(&format!("/services/{}/standby", service.name));
    let may_change = app.may_change() && service.server.is_some() && is_postgres(service);
    html! {
        @if let Some(standby) = &service.standby {
            p {
                @if standby.is_in_sync { (state(Tone::Good, "Standby")) } @else { (state(Tone::Busy, "Standby")) }
                " " (sentence(&standby.summary))
            }
            @if let Some(reason) = &standby.trouble { p .trouble { (sentence(reason)) } }
        }
        @for copy in service.best_copies() {
            p .hint { "Copy: " (copy.name()) @if let Some(at) = copy.at { " of " (time(at)) } ", " (copy.describe()) }
        }
        @if let Some(risk) = &service.risk { p .hint { (sentence(risk)) } }
        @if may_change {
            form method="post" action=(path) {
                input type="hidden" name="wanted" value=(service.standby.is_none());
                @if service.standby.is_some() {
                    (confirmation(&format!("Remove the standby of {}? The database will no longer survive the loss of its machine.", service.name)))
                    button .quiet { "Remove standby" }
                } @else {
                    button .quiet { "Add standby" }
                }
            }
        }
        @if let Some(activity) = activity {
            p .hint {
                (activity.connections) " of " (activity.connections_max) " connections"
                @if let Some(lag) = activity.lag_bytes { "; the standby has " (ByteSize(lag).to_string()) " left to apply" }
            }
            @for session in &activity.slow {
                p { (sentence(&session.describe())) " " code { (session.query) } }
            }
        }
    }
}

pub(super) async fn set(
    visitor: Visitor,
    names: (ApplicationId, ServiceName),
    request: StandbyRequest,
) -> PageResult<FormResponse> {
    let id = names.0;
    visitor.change(&SET, names, &request).await?;
    redirect(format!("/apps/{id}/services"))
}
