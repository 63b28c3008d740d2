//! The visitor's own account: roles, password, sessions, SSH keys and tokens.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::account::{AccountSession, AccountView, END_OTHER_SESSIONS, END_SESSION, VIEW};
use common::api::sessions::{LogInProof, PASSWORD_MIN_CHARACTERS};
use common::api::tokens::{CREATE, CreateToken, LIST, REVOKE, TokenView};
use common::api::{ApplicationFilter, NoQuery, applications, workspaces};
use common::digest::Digest;
use common::id::{TokenId, WorkspaceStub};
use common::rights::UserRole;
use common::secret::Secret;
use common::time::Span;
use common::user::UserNameError;
use common::workspace::{DEFAULT_WORKSPACE, Workspace};
use maud::{Html, html};
use serde::Deserialize;

use super::entry::{code_input, is_code_problem, new_session, random_error};
use super::users::{Scope, role_label, scope, scopes};
use super::{ACCOUNT_MANUAL, second_factor, ssh_keys};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::{non_empty, time};
use crate::page::{FormResponse, Page, Section, confirmation, form, page, redirect};
use crate::{Console, session};

/// The start of a token, as in `pm user token create`, by which scanners recognize one that has leaked.
const TOKEN_PREFIX: &str = "pm_";
/// The start of the name of a checkbox that adds a workspace to a token. The rest is the workspace's stub.
const WORKSPACE_FIELD_PREFIX: &str = "also:";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/account", page(show))
        .route("/account/password", form(change_password))
        .route("/account/sessions/end", form(end_other_sessions))
        .route("/account/sessions/{session}/end", form(end_session))
        .route("/account/tokens", form(create_token))
        .route("/account/tokens/{token}/revoke", form(revoke))
}

#[derive(Clone, Debug, Default, Deserialize)]
struct AccountQuery {
    /// True after the password was changed.
    #[serde(default)]
    changed: bool,
}

async fn show(visitor: Visitor, (): (), query: AccountQuery) -> PageResult<Page> {
    let rights = visitor.rights().await?;
    let who = rights.identity();
    let mut page = Page::new(Section::Outside, "My account").with_manual(ACCOUNT_MANUAL).part(html! {
        div .head { h1 { "My account" } }
        @if query.changed { p .note role="status" { "Your password was changed, and your other sessions have ended." } }
        dl .facts {
            dt { @if who.is_person { "Name" } @else { "Token" } } dd { (who.name) }
            dt { "Roles" }
            dd {
                @for role in &who.roles { div { (role_label(role)) } }
                @if who.roles.is_empty() { "None" }
            }
            @if !who.is_person {
                @if let Some(expires) = who.expires { dt { "Expires" } dd { (time(expires)) } }
            }
        }
    });

    if who.is_person {
        let account = visitor.get(&VIEW, (), &NoQuery {}).await?;
        page = page.part(html! {
            @if account.has_password { (password_form(&account)) (second_factor::section(&account)) }
            (sessions(&account.sessions))
        });
        page = page.part(ssh_keys::section(&visitor, &who.name).await?);
    }

    // The token of a program cannot create more tokens, unless it is an administrator's.
    let may_create = who.is_person || rights.everywhere(UserRole::Admin);
    if !may_create {
        return Ok(page);
    }
    let Some(highest_role) = who.roles.iter().map(|grant| grant.role).max() else {
        return Ok(page);
    };

    let filter = ApplicationFilter::default();
    let (tokens, workspaces, applications) = tokio::join!(
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.get(&applications::LIST, (), &filter),
    );
    let workspaces = workspaces?;
    let places = scopes(&rights, &workspaces, &applications?);

    Ok(page.part(token_list(&tokens?)).part(html! {
        h2 { "Create a token" }
        form .fields .across method="post" action="/account/tokens" {
            label { "Token name" input name="name" placeholder="ci" autocomplete="off" autocapitalize="none" required; }
            label { "Role" select name="role" {
                @for role in UserRole::ALL.into_iter().filter(|role| *role <= highest_role) { option { (role) } }
            } }
            label { "Scope" select name="place" required {
                option value="" selected disabled { "Choose" }
                @for place in &places { option value=(place.value) { (place.label) } }
            } }
            label { "Expires" select name="days" {
                option value="30" { "In 30 days" }
                option value="365" { "In a year" }
                option value="0" { "Never" }
            } }
            (workspace_checkboxes(&rights.workspaces_with(UserRole::Viewer, &workspaces)))
            button .main { "Create token" }
        }
    }))
}

fn workspace_checkboxes(workspaces: &[&Workspace]) -> Html {
    html! {
        @if workspaces.len() > 1 {
            details .whole {
                summary { "More workspaces" }
                div .fields {
                    p .hint { "If the scope is a workspace, the token can have the same role in others." }
                    @for workspace in workspaces {
                        label .check {
                            input type="checkbox" name={ (WORKSPACE_FIELD_PREFIX) (workspace.stub) };
                            (workspace.name)
                        }
                    }
                }
            }
        }
    }
}

fn password_form(account: &AccountView) -> Html {
    html! {
        h2 { "Password" }
        form .fields .across method="post" action="/account/password" {
            label { "Current password" input type="password" name="password" autocomplete="current-password" required; }
            label {
                "New password"
                input type="password" name="new" autocomplete="new-password" minlength=(PASSWORD_MIN_CHARACTERS)
                    required;
            }
            label { "Repeat new password" input type="password" name="again" autocomplete="new-password" required; }
            @if account.has_second_factor { label { "Code from your authenticator app" (code_input()) } }
            button { "Change password" }
            p .hint { "This ends all your other sessions." }
        }
    }
}

fn sessions(sessions: &[AccountSession]) -> Html {
    html! {
        h2 { "Sessions" }
        table .rows {
            thead { tr {
                th { "Signed in" }
                th { "Last used" }
                th .wide { "Expires" }
                th { span .unseen { "Actions" } }
            } }
            tbody { @for session in sessions { tr {
                th scope="row" {
                    (time(session.created))
                    @if let Some(address) = session.address { small { "from " (address) } }
                }
                td {
                    @match session.last_used {
                        _ if session.is_current => "now",
                        Some(at) => (time(at)),
                        None => "–"
                    }
                }
                td .wide { (time(session.expires)) }
                td .actions {
                    @if session.is_current {
                        "This session"
                    } @else {
                        form method="post" action={ "/account/sessions/" (session.id) "/end" } {
                            button .quiet { "End" }
                        }
                    }
                }
            } } }
        }
        @if sessions.len() > 1 {
            form .inline method="post" action="/account/sessions/end" {
                button { "End all other sessions" }
                span .hint { "This includes those of " code { "pm login" } ". Tokens stay valid." }
            }
        }
    }
}

async fn end_session(visitor: Visitor, id: TokenId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&END_SESSION, id, &()).await?;
    redirect("/account")
}

async fn end_other_sessions(visitor: Visitor, (): (), _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&END_OTHER_SESSIONS, (), &()).await?;
    redirect("/account")
}

fn token_list(tokens: &[TokenView]) -> Html {
    html! {
        h2 { "Tokens" }
        @if tokens.is_empty() {
            p .empty { "No tokens yet. Programs use them instead of a password." }
        } @else {
            table .rows {
                thead { tr {
                    th { "Token" }
                    th { "Role" }
                    th .wide { "Last used" }
                    th .wide { "Expires" }
                    th { span .unseen { "Actions" } }
                } }
                tbody { @for token in tokens { tr {
                    th scope="row" { (token.name) @if let Some(owner) = &token.owner { small { "of " (owner) } } }
                    td {
                        (token.role)
                        @if let Some(application) = &token.application {
                            " of " @if token.domains_only { "the domains of " } (application)
                        }
                        @if token.workspace.is_some() { " in " (token.workspace_names().join(", ")) }
                    }
                    td .wide { @match token.last_used { Some(at) => (time(at)), None => "–" } }
                    td .wide { @match token.expires { Some(at) => (time(at)), None => "Never" } }
                    td .actions {
                        @let question = format!("Revoke {}? Programs that use it lose access immediately.", token.name);
                        form method="post" action={ "/account/tokens/" (token.id) "/revoke" } {
                            (confirmation(&question))
                            button .quiet .danger { "Revoke" }
                        }
                    }
                } } }
            }
        }
    }
}

#[derive(Deserialize)]
struct PasswordForm {
    password: String,
    new: String,
    again: String,
    #[serde(default)]
    code: String,
}

async fn change_password(visitor: Visitor, (): (), form: PasswordForm) -> PageResult<FormResponse> {
    let unchanged = |reason: &str| Refusal::invalid("The password was not changed.", reason);
    let name = visitor.rights().await?.name().parse();
    let name = name.map_err(|error: UserNameError| unchanged(&error.to_string()))?;
    if form.new != form.again {
        return Err(unchanged("The new passwords do not match."));
    }

    let proof = LogInProof::Password {
        name,
        password: Secret::new(form.password),
        code: non_empty(&form.code).map(|code| Secret::new(code.to_owned())),
        new_password: Some(Secret::new(form.new)),
    };

    match new_session(&visitor, proof).await {
        Ok(token) => Ok(FormResponse::SignIn(token, "/account?changed=true")),
        // The visitor is still signed in, so these errors must not redirect to the sign-in page.
        Err(refusal) if is_code_problem(&refusal.0) && form.code.trim().is_empty() => {
            Err(unchanged("Enter the code from your authenticator app."))
        }
        Err(refusal) if is_code_problem(&refusal.0) => Err(unchanged(refusal.0.message())),
        Err(refusal) if refusal.needs_sign_in() => Err(unchanged("The current password is wrong.")),
        Err(refusal) => Err(refusal),
    }
}

#[derive(Deserialize)]
struct TokenForm {
    name: String,
    role: UserRole,
    place: String,
    /// 0 if the token does not expire.
    days: u16,
    #[serde(flatten)]
    checkboxes: BTreeMap<String, String>,
}

impl TokenForm {
    fn other_workspaces(&self) -> PageResult<Vec<WorkspaceStub>> {
        let invalid = || Refusal::invalid("This workspace does not exist.", "Choose one from the list.");
        let stubs = self.checkboxes.keys().filter_map(|field| field.strip_prefix(WORKSPACE_FIELD_PREFIX));
        stubs.map(|stub| WorkspaceStub::parse(stub).map_err(|_| invalid())).collect()
    }
}

/// The name of a new token. The audit log knows a token only by its name, so names are unique in the whole cluster.
/// The name of a workspace lets each workspace have its own `ci`.
fn token_name(typed: &str, workspace: Option<&WorkspaceStub>) -> String {
    match workspace {
        Some(stub) if stub.as_str() != DEFAULT_WORKSPACE && !typed.is_empty() => format!("{stub}/{typed}"),
        Some(_) | None => typed.to_owned(),
    }
}

async fn create_token(visitor: Visitor, (): (), form: TokenForm) -> PageResult<FormResponse> {
    let Scope { workspace, application, whole_cluster } = scope(&form.place)?;
    let home = match application {
        Some(id) => Some(visitor.get(&applications::VIEW, id, &NoQuery {}).await?.workspace),
        None => workspace.clone(),
    };
    let random = session::new_secret().map_err(|error| random_error(&error))?;
    let token = format!("{TOKEN_PREFIX}{}", random.reveal());

    let request = CreateToken {
        name: token_name(form.name.trim(), home.as_ref()),
        hash: Digest::of(token.as_bytes()),
        role: form.role,
        workspace,
        other_workspaces: form.other_workspaces()?,
        domains_only: false,
        application,
        whole_cluster,
        ttl: (form.days > 0).then(|| Span::seconds(u64::from(form.days) * 24 * 3600)),
    };
    visitor.change(&CREATE, (), &request).await?;

    let page = Page::new(Section::Outside, "Token").part(html! {
        h1 { "Token " (request.name) }
        p { code data-copy { (token) } }
        p .hint { "Copy it now: you will not see it again. " code { "pm" } " reads it from " code { "PM_TOKEN" } "." }
        p { a .button href="/account" { "My account" } }
    });
    Ok(FormResponse::Show(Box::new(page)))
}

async fn revoke(visitor: Visitor, id: TokenId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&REVOKE, id, &()).await?;
    redirect("/account")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_form_has_the_checked_workspaces() {
        let fields = "name=ci&role=developer&place=w%3Atest&days=30&also%3Alive=on";

        let form: TokenForm = serde_urlencoded::from_str(fields).unwrap();

        assert_eq!(form.days, 30);
        assert_eq!(form.other_workspaces().ok(), Some(vec![WorkspaceStub::parse("live").unwrap()]));
    }
}
