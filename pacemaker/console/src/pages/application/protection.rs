//! The protection of an application: its points to return to, and the requests that wait.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::protection::{
    Approvers, BEGIN, END, ProtectionView, RETURN, ReturnPoint, ReturnRequest, VIEW, quoted,
};
use common::id::ApplicationId;
use common::rights::UserRole;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, joined, parse_all, reviewed_action, table};
use crate::labels::time;
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use crate::pages::approvals;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/protection", page(show).merge(form(begin)))
        .route("/apps/{application}/protection/end", form(end_protection))
        .route("/apps/{application}/protection/restore", form(restore))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let view = visitor.get(&VIEW, id, &NoQuery {}).await?;
    let content = if view.since.is_some() { protected(&app, &view) } else { unprotected(&app) };
    Ok(app.page("/protection").live("protection", content))
}

fn unprotected(app: &ApplicationPage) -> Html {
    let approvers = field("Approvers", "approvers")
        .hint("Names of users. Leave it empty if another application is already protected.");

    html! {
        p { "With protection, whatever a token does to this application can be undone for a week. \
             Deleting it then needs an approver." }
        @if app.may(UserRole::Operator) {
            (fields_form(&app.path("/protection"), "Protect", &[approvers]))
        } @else {
            p .empty { "This application is not protected. An operator can protect it." }
        }
    }
}

fn protected(app: &ApplicationPage, view: &ProtectionView) -> Html {
    let rows = view.points.iter().rev().map(|point| {
        html! {
            th scope="row" { "Point " (point.number) ", " (time(point.at)) small { (sentence(&point.to_string())) } }
            td { @for operation in &point.before { div { (sentence(operation)) } } }
            td { @if app.may_change() { (restore_buttons(app, point)) } }
        }
    });

    html! {
        (approvals::waiting(&view.requests))
        p { "Approvers: " (joined(&Vec::from_iter(&view.approvers), ", ")) "." }
        @if !view.uncovered.is_empty() {
            p { (sentence(&format!("points lack {}, for want of backups", quoted(&view.uncovered)))) }
        }
        @if !view.unkept.is_empty() {
            p { "Points lack these files, which are not kept yet: " (joined(&Vec::from_iter(&view.unkept), ", ")) "." }
        }
        h2 { "Points to return to" }
        (table(
            &["Point", "What came after it", ""],
            &Vec::from_iter(rows),
            "Nothing has needed a point in the last week.",
        ))
        @if app.may(UserRole::Operator) {
            @let question = "End the protection? This needs an approver.";
            div .below { (action(&app.path("/protection/end"), "End protection", question, &[])) }
        }
    }
}

/// The buttons that restore a return point. The first button is the smallest undo of the changes since that point.
fn restore_buttons(app: &ApplicationPage, point: &ReturnPoint) -> Html {
    let path = app.path("/protection/restore");
    let number = point.number.to_string();
    let button = |label: &str, no_data: &str| {
        let title = format!("{label} of point {number}?");
        reviewed_action(&path, label, &title, &[("point", &number), ("no_data", no_data)])
    };

    html! {
        @if point.is_setting || point.services.is_empty() { (button("Restore the settings", "true")) }
        @if !point.services.is_empty() { (button("Restore the code, settings and data", "false")) }
    }
}

#[derive(Deserialize)]
struct RestoreForm {
    point: u64,
    no_data: bool,
}

async fn restore(visitor: Visitor, id: ApplicationId, form: RestoreForm) -> PageResult<FormResponse> {
    let request = ReturnRequest { point: form.point, no_data: form.no_data };
    redirect_to_job(&visitor.change(&RETURN, id, &request).await?)
}

#[derive(Deserialize)]
struct ApproversForm {
    approvers: String,
}

async fn begin(visitor: Visitor, id: ApplicationId, form: ApproversForm) -> PageResult<FormResponse> {
    let approvers = parse_all(&form.approvers)?.into_iter().collect();
    visitor.change(&BEGIN, id, &Approvers { approvers }).await?;
    redirect(format!("/apps/{id}/protection"))
}

async fn end_protection(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&END, id, &()).await?;
    redirect(format!("/apps/{id}/protection"))
}
