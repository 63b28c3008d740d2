//! Changes that take effect without a release: passwords for visitors, maintenance and error pages.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::rules::{self, RuleChange};
use common::id::ApplicationId;
use common::secret::Secret;
use maud::html;
use serde::Deserialize;

use super::{ApplicationPage, configuration};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, joined, optional, parse_all, parse_number, table};
use crate::labels::{Tone, state};
use crate::page::{FormResponse, Page, form, page, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/access", page(show))
        .route("/apps/{application}/access/password", form(set_password))
        .route("/apps/{application}/access/maintenance", form(set_maintenance))
        .route("/apps/{application}/access/error-page", form(set_error_page))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, rules) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&rules::VIEW, id, &NoQuery {}));
    let app = app?;
    let rules = rules?;
    if !app.may_change() {
        return Ok(app.page("/access").part(html! { p .empty { "Only developers can change the access." } }));
    }

    let [password_path, maintenance_path, error_page_path] =
        ["password", "maintenance", "error-page"].map(|path| app.path(&format!("/access/{path}")));

    let error_pages = rules.error_pages.iter().map(|status| {
        let question = format!("Remove the page for {status}?");
        html! {
            th scope="row" { (status) }
            td .actions { (action(&error_page_path, "Remove", &question, &[("statuses", &status.to_string())])) }
        }
    });
    let users = rules.users.iter().map(|user| {
        let question = format!("Remove the password of {user}? Without any, everyone gets in.");
        html! {
            th scope="row" { (user) }
            td .actions { (action(&password_path, "Remove", &question, &[("user", user)])) }
        }
    });

    let maintenance = html! {
        h2 { "Maintenance" }
        @if let Some(maintenance) = &rules.maintenance {
            @if !maintenance.allow.is_empty() {
                p .value { "These addresses still get in: " (joined(&maintenance.allow, ", ")) "." }
            }
            div .actions {
                (state(Tone::Odd, "Visitors get the maintenance page"))
                (action(&maintenance_path, "End maintenance", "", &[("end", "yes")]))
            }
        } @else {
            (fields_form(&maintenance_path, "Begin maintenance", &[
                field("Addresses that still get in", "allow").placeholder("203.0.113.7"),
                field("Page", "page").lines(2).hint("HTML. Without it, visitors get a plain page."),
            ]))
        }
        h2 { "Error pages" }
        (table(
            &["Status", ""],
            &error_pages.collect::<Vec<_>>(),
            "Visitors get plain pages when the application cannot respond.",
        ))
    };

    let password_fields =
        [field("Visitor's name", "user").required(), field("Password", "password").input("password").required()];
    let error_page_fields = [
        field("Statuses", "statuses").value("502, 503, 504").required(),
        field("Error page", "page").lines(2).hint("HTML.").required(),
    ];

    Ok(app
        .page("/access")
        .part(configuration::access_form(&visitor, &app).await?)
        .part(html! { h2 { "Passwords for visitors" } })
        .live("passwords", table(&["Visitor", ""], &users.collect::<Vec<_>>(), "Visitors need no password."))
        .part(fields_form(&password_path, "Set password", &password_fields))
        .live("maintenance", maintenance)
        .part(fields_form(&error_page_path, "Set error page", &error_page_fields)))
}

fn redirect_to_access(id: ApplicationId) -> PageResult<FormResponse> {
    redirect(format!("/apps/{id}/access"))
}

#[derive(Deserialize)]
struct PasswordForm {
    user: String,
    password: Option<Secret>,
}

async fn set_password(
    visitor: Visitor,
    id: ApplicationId,
    PasswordForm { user, password }: PasswordForm,
) -> PageResult<FormResponse> {
    visitor.change(&rules::CHANGE, id, &RuleChange::Password { user, password }).await?;
    redirect_to_access(id)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct MaintenanceForm {
    end: Option<String>,
    allow: String,
    page: String,
}

async fn set_maintenance(visitor: Visitor, id: ApplicationId, form: MaintenanceForm) -> PageResult<FormResponse> {
    let change = match form.end {
        Some(_) => RuleChange::MaintenanceOff {},
        None => RuleChange::MaintenanceOn {
            allow: parse_all(&form.allow)?,
            hold: None,
            retry_after: None,
            page: optional(&form.page),
        },
    };

    visitor.change(&rules::CHANGE, id, &change).await?;
    redirect_to_access(id)
}

#[derive(Deserialize)]
struct ErrorPageForm {
    statuses: String,
    page: Option<String>,
}

async fn set_error_page(visitor: Visitor, id: ApplicationId, form: ErrorPageForm) -> PageResult<FormResponse> {
    let statuses = form.statuses.replace(',', " ").split_whitespace().map(parse_number).collect::<PageResult<_>>()?;
    let change = RuleChange::ErrorPage { statuses, page: form.page };
    visitor.change(&rules::CHANGE, id, &change).await?;
    redirect_to_access(id)
}
