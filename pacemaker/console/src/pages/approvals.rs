//! A request that waits for an approver, who confirms it with a password or at the provider.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::protection::{APPROVE, APPROVERS, ApprovalView, REJECT, REQUESTS};
use common::api::sessions::{LogInProof, LogInRequest, WHOAMI, WhoamiView};
use common::api::users::PROVIDER;
use common::digest::Digest;
use common::secret::Secret;
use common::user::UserName;
use maud::{Html, html};
use serde::Deserialize;

use super::entry::random_error;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, joined, optional};
use crate::labels::{Tone, state, time};
use crate::page::review::effects;
use crate::page::{FormResponse, Page, Section, form, page, redirect, sentence};
use crate::{Console, session};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/approvals/{number}", page(show).merge(form(approve)))
        .route("/approvals/{number}/reject", form(reject))
}

/// The path of a request's page.
pub(super) fn path(number: u64) -> String {
    format!("/approvals/{number}")
}

/// A link to each request that no approver has confirmed yet.
pub(super) fn waiting(requests: &[ApprovalView]) -> Html {
    html! {
        @for request in requests.iter().filter(|request| request.approved_by.is_none()) {
            p .note {
                (request.by) " wants to " (request.action) ". "
                a href=(path(request.number)) { "Review this request" }
            }
        }
    }
}

async fn show(visitor: Visitor, number: u64, _: NoQuery) -> PageResult<Page> {
    let requests = visitor.get(&REQUESTS, (), &NoQuery {}).await?;
    let page = Page::new(Section::Applications, "Approval").with_manual("operations/protection.md#approvals");
    let Some(request) = requests.iter().find(|request| request.number == number) else {
        return Ok(page.live("approval", html! {
            h1 { "No such request is waiting" }
            p { "It was carried out or rejected, or it has expired. " a href="/changes?search=request" { "The audit log" } " says which." }
        }));
    };

    let WhoamiView { name, is_person, .. } = visitor.get(&WHOAMI, (), &NoQuery {}).await?;
    let approvers = Vec::from_iter(visitor.get(&APPROVERS, (), &NoQuery {}).await?.approvers);
    // An approver may have signed in with a token.
    let may_approve = !is_person || approvers.iter().any(|approver| approver.as_str() == name);
    let has_provider = visitor.get(&PROVIDER, (), &NoQuery {}).await?.issuer.is_some();

    Ok(page.live(
        "approval",
        html! {
            (summary(request))
            @if let Some(approver) = &request.approved_by {
                p { (state(Tone::Good, "Approved")) " by " (approver) ". Its sender can now repeat it once." }
            } @else if !may_approve {
                p .empty { "To approve it, one of these users must open this page: " (joined(&approvers, ", ")) "." }
            } @else {
                form .fields method="post" action=(path(number)) {
                    (field("Approver", "name").value(&name).required())
                    (field("Password", "password").input("password").required())
                    (field("Code", "code").hint("Only with two-factor authentication."))
                    div .actions {
                        button .main .danger { "Approve" }
                        @if has_provider {
                            a .button href={ "/sign-in/provider?approves=" (number) } { "Approve with single sign-on" }
                        }
                    }
                }
            }
            div .below { (action(&format!("{}/reject", path(number)), "Reject", "Reject this request?", &[])) }
        },
    ))
}

fn summary(request: &ApprovalView) -> Html {
    html! {
        h1 { (request.by) " wants to " (request.action) }
        p { (sentence(&format!("this waits for an approver, because {}", request.reason))) }
        dl .facts {
            dt { "Sent" } dd { (time(request.created)) }
            dt { "Expires" } dd { (time(request.expires)) }
            @for (name, value) in request.details.iter().filter_map(|detail| detail.split_once(": ")) {
                dt { (name) } dd { code { (value) } }
            }
        }
        (effects(&request.comparison))
    }
}

#[derive(Deserialize)]
struct ApprovalForm {
    name: UserName,
    password: Secret,
    code: String,
}

async fn approve(visitor: Visitor, number: u64, form: ApprovalForm) -> PageResult<FormResponse> {
    // An approval begins no session.
    let unused_token = session::new_secret().map_err(|error| random_error(&error))?;
    let login = LogInRequest {
        hash: Digest::of(unused_token.reveal().as_bytes()),
        proof: LogInProof::Password {
            name: form.name,
            password: form.password,
            code: optional(&form.code).map(Secret::new),
            new_password: None,
        },
    };

    visitor.change(&APPROVE, number, &login).await.map_err(|mut refusal| {
        // A wrong password must not look like the end of the visitor's session.
        if refusal.needs_sign_in() {
            refusal.0.status = http::StatusCode::UNPROCESSABLE_ENTITY.as_u16();
        }
        refusal
    })?;
    redirect(path(number))
}

async fn reject(visitor: Visitor, number: u64, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&REJECT, number, &()).await?;
    redirect(path(number))
}
