//! The standby of a service, and the places of its data: a part of each service's card.

use common::api::NoQuery;
use common::api::applications::ServiceView;
use common::api::data_copies::CopyKind;
use common::api::losses::{ACCEPT_LOSSES, LossAcceptance};
use common::api::standby::{DatabaseActivity, SET, StandbyRequest, TAKE_OVER};
use common::id::{ApplicationId, ServiceName};
use common::rights::UserRole;
use maud::{Html, html};

use super::ApplicationPage;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::action;
use crate::labels::{Tone, capitalized, state, time};
use crate::page::{FormResponse, confirmation, redirect, sentence};

pub(super) fn section(
    app: &ApplicationPage,
    service: &ServiceView,
    activity: Option<&DatabaseActivity>,
    first_rows: &Html,
) -> Html {
    html! {
        @if let Some(standby) = &service.standby {
            p {
                @if standby.has_copy() && standby.trouble.is_none() {
                    (state(Tone::Good, "Standby"))
                } @else {
                    (state(Tone::Busy, "Standby"))
                }
                " " (sentence(&standby.summary))
            }
            @if let Some(reason) = &standby.trouble { p .trouble { (sentence(reason)) } }
            @if standby.awaits_takeover && app.may_change() {
                form method="post" action=(app.path(&format!("/services/{}/takeover", service.name))) {
                    (confirmation(&format!(
                        "Let the standby of {} take over? Later writes will be missing, and workers on node {} may \
                         continue until that machine is off.",
                        service.name,
                        standby.primary,
                    )))
                    button { "Take over" }
                }
            }
        }
        dl .facts {
            (first_rows)
            @let running_version = activity.and_then(|activity| activity.version.as_ref());
            @if let Some(version) = running_version.or(service.version.as_ref()) { dt { "Version" } dd { (version) } }
            @for copy in service.best_copies().into_iter().filter(|copy| copy.kind != CopyKind::Backup) {
                dt { @match copy.kind {
                    CopyKind::Standby => "Standby",
                    CopyKind::Archive => "Continuous backup",
                    CopyKind::Live | CopyKind::Backup => "Location"
                } }
                dd { (capitalized(&copy.location.to_string())) @if let Some(at) = copy.at { ", from " (time(at)) } }
            }
            @if let Some(activity) = activity { (super::activity::facts(activity)) }
        }
        @if let Some(risk) = &service.risk {
            @let cost = risk.trim_end_matches(service.risk_advice.as_deref().unwrap_or_default()).trim_end();
            div .advice {
                (sentence(cost))
                @if let Some(remedy) = &service.risk_advice { div { (sentence(remedy)) } }
                @if app.rights.everywhere(UserRole::Admin) { a href="/admin/backups" { "Open the backup bucket" } }
            }
        }
    }
}

/// The button that adds or removes the standby.
pub(super) fn switch(app: &ApplicationPage, service: &ServiceView) -> Html {
    let path = app.path(&format!("/services/{}/standby", service.name));
    let question =
        format!("Remove the standby of {}? It will no longer survive the loss of its machine.", service.name);

    html! {
        @if service.standby.is_some() {
            (action(&path, "Remove the standby", &question, &[("wanted", "false")]))
        } @else if service.copies.iter().any(|copy| copy.kind == CopyKind::Live && !copy.nodes.is_empty()) {
            (action(&path, "Add a standby", "", &[("wanted", "true")]))
        }
    }
}

pub(super) async fn set(
    visitor: Visitor,
    names: (ApplicationId, ServiceName),
    request: StandbyRequest,
) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&SET, names, &request).await?;
    redirect(format!("/apps/{id}/data"))
}

pub(super) async fn take_over(
    visitor: Visitor,
    names: (ApplicationId, ServiceName),
    _: NoQuery,
) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&TAKE_OVER, names, &()).await?;
    redirect(format!("/apps/{id}/data"))
}

pub(super) async fn accept_losses(
    visitor: Visitor,
    id: ApplicationId,
    request: LossAcceptance,
) -> PageResult<FormResponse> {
    visitor.change(&ACCEPT_LOSSES, id, &request).await?;
    redirect(format!("/apps/{id}"))
}
