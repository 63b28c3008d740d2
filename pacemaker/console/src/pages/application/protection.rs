//! The protection of an application: its points to return to, and the requests that wait.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::protection::{Approvers, BEGIN, END, ProtectionView, VIEW};
use common::id::ApplicationId;
use maud::{Markup, html};
use serde::Deserialize;

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, joined, parse_all, table};
use crate::labels::time;
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use crate::pages::approvals;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(
            "/apps/{application}/protection",
            page(show).merge(form(begin)),
        )
        .route("/apps/{application}/protection/end", form(end))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let view = visitor.get(&VIEW, id, &NoQuery {}).await?;
    let page = app.page("/protection");
    if view.since.is_some() {
        return Ok(page.live("protection", protected(&app, &view)));
    }
    let approvers = field("Approvers", "approvers")
        .hint("Names of users. Leave it empty if another application is already protected.");
    Ok(page.fixed(html! {
        p { "With protection, whatever a token does to this application can be undone for a week. Deleting it then needs an approver." }
        (fields_form(&app.path("/protection"), "Protect", &[approvers]))
    }))
}

fn protected(app: &ApplicationPage, view: &ProtectionView) -> Markup {
    let rows = view.points.iter().rev().map(|point| {
        html! {
            th scope="row" { (time(point.at)) small { (sentence(&point.to_string())) } }
            td { @for operation in &point.before { div { (operation) } } }
            td { code data-copy { "pm protect " (app.view.name) " --workspace " (app.view.workspace) " --restore " (point.number) } }
        }
    });
    html! {
        p { "Its approvers are " (joined(&Vec::from_iter(&view.approvers), ", ")) "." }
        @for request in &view.requests {
            p .note { a href=(approvals::path(request.number)) { (request.by) " wants to " (request.action) } }
        }
        h2 { "Points to return to" }
        (table(&["Point", "What came after it", "To restore it"], &Vec::from_iter(rows), "Nothing has needed a point in the last week."))
        div .below { (action(&app.path("/protection/end"), "End protection", "End the protection? This needs an approver.", &[])) }
    }
}

#[derive(Deserialize)]
struct ApproversForm {
    approvers: String,
}

async fn begin(
    visitor: Visitor,
    id: ApplicationId,
    form: ApproversForm,
) -> PageResult<FormResponse> {
    let approvers = parse_all(&form.approvers)?.into_iter().collect();
    visitor.change(&BEGIN, id, &Approvers { approvers }).await?;
    redirect(format!("/apps/{id}/protection"))
}

async fn end(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&END, id, &()).await?;
    redirect(format!("/apps/{id}/protection"))
}
