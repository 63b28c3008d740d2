//! The receivers of an application's output.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::log_drains::{self, NewLogDrain};
use common::id::{ApplicationId, LogDrainId};
use maud::html;

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, table};
use crate::page::{FormResponse, Page, form, page, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/log-drains", page(show).merge(form(add_drain)))
        .route("/apps/{application}/log-drains/{drain}/remove", form(remove_drain))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, drains) =
        tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&log_drains::LIST, id, &NoQuery {}));
    let app = app?;
    let drains = drains?;
    if !app.may_change() {
        return Ok(app.page("/log-drains").part(html! { p .empty { "Only developers can change the log drains." } }));
    }

    let path = app.path("/log-drains");
    let rows = drains.iter().map(|drain| {
        let question = format!("Stop sending the output to {}?", drain.receiver);
        html! {
            th scope="row" .value { (drain.receiver) }
            td .actions { (action(&format!("{path}/{}/remove", drain.id), "Remove", &question, &[])) }
        }
    });
    let empty = "The output is not sent anywhere. A log drain sends each line to another service, by syslog or HTTP.";
    let address = field("Receiver's address", "url").placeholder("syslog+tls://logs.example.com:6514");

    Ok(app
        .page("/log-drains")
        .live("drains", table(&["Receiver", ""], &rows.collect::<Vec<_>>(), empty))
        .part(fields_form(&path, "Add log drain", &[address.required()])))
}

fn redirect_to_drains(id: ApplicationId) -> PageResult<FormResponse> {
    redirect(format!("/apps/{id}/log-drains"))
}

async fn add_drain(visitor: Visitor, id: ApplicationId, drain: NewLogDrain) -> PageResult<FormResponse> {
    visitor.change(&log_drains::ADD, id, &drain).await?;
    redirect_to_drains(id)
}

async fn remove_drain(visitor: Visitor, names: (ApplicationId, LogDrainId), _: NoQuery) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&log_drains::REMOVE, names, &()).await?;
    redirect_to_drains(id)
}
