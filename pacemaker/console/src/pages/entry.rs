//! Signing in and out.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Query, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use common::api::account::{CODE_REFUSED, CODE_REQUIRED};
use common::api::sessions::{INVITED_USER, LOG_IN, LOG_OUT, LogInProof, LogInRequest, PASSWORD_MIN_CHARACTERS, WHOAMI};
use common::api::users::PROVIDER;
use common::api::{NoQuery, Problem};
use common::digest::Digest;
use common::secret::Secret;
use common::user::UserName;
use http::{HeaderMap, StatusCode};
use maud::{Html, html};
use serde::Deserialize;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::non_empty;
use crate::page::{Page, Section, field_error, read_form};
use crate::{Console, guard, session, visitor_connection};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/sign-in", get(show_sign_in).post(sign_in))
        .route("/sign-in/token", post(with_token))
        .route("/sign-in/ticket", get(with_ticket))
        .route("/sign-out", post(sign_out))
        .route("/invitation", get(show_invitation).post(accept))
        .route("/invitation/user", post(invited_user))
}

/// The page to return to after signing in.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ReturnQuery {
    pub(super) next: String,
    /// Not empty if a form was rejected because the visitor was signed out.
    undone: String,
}

impl ReturnQuery {
    pub(super) fn to(next: String) -> Self {
        Self { next, ..Self::default() }
    }

    /// The path to return to, or `/` if `next` points to another site.
    pub(super) fn page(&self) -> &str {
        let is_local =
            self.next.starts_with('/') && !self.next.starts_with("//") && !self.next.contains(['\\', '\r', '\n', '\t']);
        if is_local { &self.next } else { "/" }
    }
}

#[derive(Deserialize)]
struct Login {
    name: String,
    password: String,
    #[serde(default)]
    code: String,
    #[serde(default)]
    next: String,
}

#[derive(Deserialize)]
struct TokenLogin {
    token: String,
    #[serde(default)]
    next: String,
}

#[derive(Deserialize)]
struct Invitation {
    invitation: String,
    password: String,
    again: String,
}

#[derive(Debug, Deserialize)]
struct Ticket {
    ticket: String,
}

/// The token of a new session.
struct NewSession(Secret);

async fn show_sign_in(visitor: Visitor, headers: HeaderMap, Query(query): Query<ReturnQuery>) -> Response {
    if visitor.has_token() && visitor.get(&WHOAMI, (), &NoQuery {}).await.is_ok() {
        return axum::response::Redirect::to(query.page()).into_response();
    }

    let signed_out = (!query.undone.is_empty()).then(|| {
        Refusal::new(
            StatusCode::OK,
            "You were signed out.",
            "You were signed out, so nothing was changed. Sign in and try again.",
        )
    });
    let problem = signed_out.as_ref().map(|refusal| &refusal.0);
    sign_in_page(&visitor, &headers, SignInFields { next: query.page(), name: "" }, problem).await
}

/// The page to open after signing in, and the name that was typed.
#[derive(Clone, Copy)]
struct SignInFields<'a> {
    next: &'a str,
    name: &'a str,
}

async fn sign_in_page(
    visitor: &Visitor,
    headers: &HeaderMap,
    SignInFields { next, name }: SignInFields<'_>,
    problem: Option<&Problem>,
) -> Response {
    if let Some(page) = insecure_page(headers) {
        return page.into_response();
    }

    // If the provider cannot be read, the page offers no single sign-on.
    let provider = visitor.get(&PROVIDER, (), &NoQuery {}).await.ok();
    let issuer = provider
        .and_then(|provider| provider.issuer)
        .map(|issuer| issuer.split("://").last().unwrap_or_default().to_owned());
    let next_query = serde_urlencoded::to_string([("next", next)]).unwrap_or_default();
    let needs_code = problem.is_some_and(is_code_problem);

    let page = Page::new(Section::Outside, "Sign in").with_manual("start/console.md#signing-in").fixed(html! {
        div .entrance {
            h1 { "Sign in" }
            (error_message(problem))
            @if let Some(issuer) = issuer {
                a .button .main href={ "/sign-in/provider?" (next_query) } { "Sign in with " (issuer) }
                p .hint { "Or use a password:" }
            }
            form method="post" action="/sign-in" data-in-place {
                input type="hidden" name="next" value=(next);
                label {
                    "Name"
                    input name="name" value=(name) autocomplete="username" autocapitalize="none" required autofocus;
                }
                label { "Password" input type="password" name="password" autocomplete="current-password" required; }
                label hidden[!needs_code] { "Code" (code_input()) }
                button .main { "Sign in" }
            }
            details {
                summary { "Use a token" }
                form method="post" action="/sign-in/token" {
                    input type="hidden" name="next" value=(next);
                    label { "Token" input type="password" name="token" autocomplete="off" required; }
                    button { "Sign in" }
                }
            }
            p .hint { "No password yet, or lost your password, or your authenticator app and its recovery codes? \
                 Ask an administrator for a link." }
            @if visitor_connection::is_local(headers) {
                p .hint { "On the cluster's own machine, " code { "pm console" } " signs you in without a password." }
            }
        }
    });

    let status = problem.and_then(|problem| StatusCode::from_u16(problem.status).ok());
    (status.unwrap_or_default(), page).into_response()
}

/// The field for the code of an authenticator app.
pub(super) fn code_input() -> Html {
    html! { input name="code" inputmode="numeric" autocomplete="one-time-code"; }
}

/// True if the password was right, but the code was missing or not accepted.
pub(super) fn is_code_problem(problem: &Problem) -> bool {
    [CODE_REQUIRED, CODE_REFUSED].contains(&problem.code.as_str())
}

/// The error of the last attempt.
fn error_message(problem: Option<&Problem>) -> Html {
    html! {
        @match problem {
            None => {},
            Some(problem) if problem.code == CODE_REQUIRED => {
                p .hint .refusal role="status" data-field="code" {
                    "Enter the code from your authenticator app, or one of your recovery codes."
                }
            },
            Some(problem) if is_code_problem(problem) => (field_error("code", problem.message())),
            Some(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE.as_u16() => {
                (field_error("password", "The cluster is busy. Try again in a moment."))
            },
            Some(problem) => (field_error("password", problem.message())),
        }
    }
}

/// The page that explains why passwords are not accepted over an unencrypted connection.
pub(super) fn insecure_page(headers: &HeaderMap) -> Option<Page> {
    if visitor_connection::is_safe(headers) {
        return None;
    }

    let host = visitor_connection::host(headers).unwrap_or_default();
    let host = host.split(':').next().unwrap_or_default();
    let page = Page::new(Section::Outside, "This connection is not encrypted").fixed(html! {
        h1 { "This connection is not encrypted" }
        p { "Others on the network could read your password, so you cannot sign in here." }
        p { a .button .main href={ "https://" (host) "/" } { "Go to https://" (host) "/" } }
        p .hint {
            "If that address does not work, an administrator has to give the routers an HTTPS port and certificates ("
            code { "pm domain cert authority" } ")."
        }
    });
    Some(page)
}

async fn sign_in(visitor: Visitor, headers: HeaderMap, request: Request) -> Response {
    let login: Login = match read_form(request).await {
        Ok(login) => login,
        Err(refusal) => return refusal.into_response(),
    };

    let query = ReturnQuery::to(login.next);
    let name = login.name.trim();
    let result = match name.parse::<UserName>() {
        Ok(name) => {
            let proof = LogInProof::Password {
                name,
                password: Secret::new(login.password),
                code: non_empty(&login.code).map(|code| Secret::new(code.to_owned())),
                new_password: None,
            };
            start_session(&visitor, &headers, proof).await
        }
        Err(error) => Err(Refusal::invalid("This is not a valid name.", error.to_string())),
    };

    match result {
        Ok(NewSession(token)) => session::begin(&headers, &token, query.page()),
        Err(refusal) => {
            sign_in_page(&visitor, &headers, SignInFields { next: query.page(), name }, Some(&refusal.0)).await
        }
    }
}

/// Starts a session with a token created here.
async fn start_session(visitor: &Visitor, headers: &HeaderMap, proof: LogInProof) -> PageResult<NewSession> {
    if insecure_page(headers).is_some() {
        return Err(Refusal::new(StatusCode::FORBIDDEN, "This connection is not encrypted.", "Use HTTPS to sign in."));
    }
    new_session(visitor, proof).await.map(NewSession)
}

/// Logs in, and returns the token of the new session.
pub(super) async fn new_session(visitor: &Visitor, proof: LogInProof) -> PageResult<Secret> {
    let token = session::new_secret().map_err(|error| random_error(&error))?;
    let hash = Digest::of(token.reveal().as_bytes());
    let request = LogInRequest { hash, proof };
    visitor.change(&LOG_IN, (), &request).await?;
    Ok(token)
}

/// The error if no secret can be created.
pub(super) fn random_error(error: &dyn std::error::Error) -> Refusal {
    tracing::error!(%error, "could not get random numbers from the operating system");
    Refusal::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "Could not create a secret.",
        "The operating system provided no random numbers.",
    )
}

async fn with_token(visitor: Visitor, headers: HeaderMap, request: Request) -> Response {
    let login: TokenLogin = match read_form(request).await {
        Ok(login) => login,
        Err(refusal) => return refusal.into_response(),
    };

    let query = ReturnQuery::to(login.next);
    let token = Secret::new(login.token.trim().to_owned());
    let invalid_token = || {
        Refusal::new(StatusCode::UNAUTHORIZED, "The token is not valid.", "The token does not exist or has expired.")
    };

    let identity = match session::bearer(token.reveal()) {
        Some(bearer) if insecure_page(&headers).is_none() => {
            let visitor = visitor.clone().with_token(bearer);
            visitor.get(&WHOAMI, (), &NoQuery {}).await
        }
        Some(_) | None => Err(invalid_token()),
    };

    match identity {
        Ok(_) => session::begin(&headers, &token, query.page()),
        Err(refusal) => {
            let refusal = if refusal.needs_sign_in() { invalid_token() } else { refusal };
            sign_in_page(&visitor, &headers, SignInFields { next: query.page(), name: "" }, Some(&refusal.0)).await
        }
    }
}

/// Signs in the browser that `pm dev` or `pm console` opens.
async fn with_ticket(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    Query(Ticket { ticket }): Query<Ticket>,
    address: Option<axum::Extension<ConnectInfo<SocketAddr>>>,
) -> Response {
    // Requests through a router on this machine all have a local address, so forwarded requests are excluded.
    let is_direct = visitor_connection::is_local(&headers) && !guard::is_forwarded(&headers);
    let token = match address {
        Some(axum::Extension(ConnectInfo(address))) if is_direct => console.tickets.take(&ticket, address),
        Some(_) | None => None,
    };

    let token = token.as_ref().and_then(|token| token.to_str().ok());
    match token.and_then(|token| token.strip_prefix("Bearer ")) {
        Some(token) => session::begin(&headers, &Secret::new(token.to_owned()), "/"),
        None => axum::response::Redirect::to("/").into_response(),
    }
}

async fn sign_out(visitor: Visitor, headers: HeaderMap) -> Response {
    // An API token stays valid; only this browser forgets it.
    if let Err(refusal) = visitor.change(&LOG_OUT, (), &()).await
        && refusal.0.status >= 500
    {
        return refusal.into_response();
    }
    session::end(&headers, "/sign-in")
}

async fn show_invitation(headers: HeaderMap) -> Response {
    invitation_page(&headers, "", None)
}

fn invitation_page(headers: &HeaderMap, invitation: &str, problem: Option<&Problem>) -> Response {
    if let Some(page) = insecure_page(headers) {
        return page.into_response();
    }

    // The field is only needed if the link had no invitation, or one that was not accepted.
    let is_refused = problem.is_some_and(|problem| problem.status == StatusCode::UNAUTHORIZED.as_u16());
    let page = Page::new(Section::Outside, "Welcome").fixed(html! {
        div .entrance {
            h1 { "Welcome" }
            p {
                "Choose a password of at least " (PASSWORD_MIN_CHARACTERS)
                " characters. Four unrelated words work well."
            }
            (error_message(problem))
            form method="post" action="/invitation" {
                label hidden[!invitation.is_empty() && !is_refused] {
                    "Invitation"
                    input name="invitation" value=(invitation) autocomplete="off" data-from-fragment required;
                }
                label hidden { "Your name for signing in" input autocomplete="username" readonly; }
                label {
                    "Password"
                    input type="password" name="password" autocomplete="new-password"
                        minlength=(PASSWORD_MIN_CHARACTERS) required;
                }
                label { "Repeat password" input type="password" name="again" autocomplete="new-password" required; }
                button .main { "Sign in" }
            }
        }
    });

    let status = problem.and_then(|problem| StatusCode::from_u16(problem.status).ok());
    (status.unwrap_or_default(), page).into_response()
}

/// The name of an invitation's user. The script asks for it, because only the browser knows the invitation.
async fn invited_user(visitor: Visitor, request: Request) -> PageResult<String> {
    Ok(visitor.change(&INVITED_USER, (), &read_form(request).await?).await?.to_string())
}

async fn accept(visitor: Visitor, headers: HeaderMap, request: Request) -> Response {
    let form: Invitation = match read_form(request).await {
        Ok(form) => form,
        Err(refusal) => return refusal.into_response(),
    };

    let invitation = form.invitation.trim().to_owned();
    let result = if form.password == form.again {
        let proof = LogInProof::Invitation {
            invitation: Secret::new(invitation.clone()),
            new_password: Secret::new(form.password),
        };
        start_session(&visitor, &headers, proof).await
    } else {
        Err(Refusal::invalid("The passwords do not match.", ""))
    };

    match result {
        Ok(NewSession(token)) => session::begin(&headers, &token, "/"),
        Err(refusal) => invitation_page(&headers, &invitation, Some(&refusal.0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_redirects_only_to_console_pages() {
        for (next, page) in [
            ("/apps/5/logs?q=a", "/apps/5/logs?q=a"),
            ("", "/"),
            ("https://example.com/", "/"),
            ("//example.com/", "/"),
            ("/\\example.com/", "/"),
            ("/\t/example.com/", "/"),
        ] {
            let next = next.to_owned();
            assert_eq!(ReturnQuery::to(next).page(), page);
        }
    }
}
