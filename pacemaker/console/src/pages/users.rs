//! The users, their roles and invitations.

use std::sync::Arc;

use axum::Router;
use common::api::account::SECOND_FACTOR_REQUIRED;
use common::api::applications::LIST as APPLICATIONS;
use common::api::users::{
    GrantedRole, INVITE, InviteUser, LIST, LOGIN_POLICY, LoginKind, LoginPolicy, REMOVE, RemovalQuery, RoleView,
    SET_LOGIN_POLICY, SET_ROLE, SetRole, UserView,
};
use common::api::{ApplicationFilter, ApplicationView, NoQuery, workspaces};
use common::digest::Digest;
use common::id::{ApplicationId, WorkspaceStub};
use common::rights::{UserRole, UserRoleError};
use common::time::Span;
use common::user::{UserName, UserNameError};
use common::workspace::Workspace;
use maud::{Html, html};
use serde::Deserialize;

use super::entry::random_error;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::action;
use crate::labels::{Tone, state, time};
use crate::page::{FormResponse, Page, Section, confirmation, form, page, redirect};
use crate::rights::Rights;
use crate::{Console, session};

/// How long an invitation is valid. The page that shows its link says so too.
const INVITATION_VALID_FOR: Span = Span::seconds(7 * 24 * 3600);
/// The value of the field "Scope" for the whole cluster.
const WHOLE_CLUSTER: &str = "cluster";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/people", page(list))
        .route("/people/invite", form(invite))
        .route("/people/link", form(new_link))
        .route("/people/role", form(set_role))
        .route("/people/remove", form(remove))
        .route("/people/login-policy", form(set_login_policy))
}

async fn list(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let (rights, users, workspaces, applications) = tokio::join!(
        visitor.rights(),
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
        visitor.get(&APPLICATIONS, (), &filter),
    );

    let page = Page::new(Section::Users, "Users");
    let users = match users {
        Ok(users) => users,
        Err(refusal) if refusal.0.code == SECOND_FACTOR_REQUIRED => return Err(refusal),
        Err(refusal) if refusal.is_forbidden() || refusal.is_missing() => {
            return Ok(page.part(html! {
                h1 { "Users" }
                p .empty { "Only administrators can see this page." }
            }));
        }
        Err(refusal) => return Err(refusal),
    };
    let places = scopes(&rights?, &workspaces?, &applications?);
    let policy = visitor.get(&LOGIN_POLICY, (), &NoQuery {}).await?;

    let user_table = html! {
        @if users.is_empty() {
            p .empty {
                "No users yet: only the administrator's token has access. Invite yourself first, then your colleagues."
            }
        } @else {
            table .rows {
                thead { tr {
                    th { "Name" }
                    th { "Roles" }
                    th .wide { "Last login" }
                    th { span .unseen { "Actions" } }
                } }
                tbody { @for user in &users { (row(user)) } }
            }
        }
    };

    Ok(page
        .part(html! { div .head { h1 { "Users" } } })
        .live("people", user_table)
        .part(invitation_form(&places))
        .part(login_policy(policy)))
}

fn login_policy(policy: LoginPolicy) -> Html {
    let path = "/people/login-policy";
    html! {
        h2 { "Two-factor authentication" }
        @if policy.requires_second_factor {
            @let question = "Allow signing in with only a password?";
            p { "It is required for everyone who signs in with a password." }
            (action(path, "Make it optional", question, &[("requires_second_factor", "false")]))
        } @else {
            @let question = "Require two-factor authentication? Users without it must set it up before they continue.";
            p { "Each user decides whether to use it." }
            (action(path, "Require it", question, &[("requires_second_factor", "true")]))
        }
    }
}

#[derive(Deserialize)]
struct LoginPolicyForm {
    requires_second_factor: bool,
}

async fn set_login_policy(visitor: Visitor, (): (), form: LoginPolicyForm) -> PageResult<FormResponse> {
    let policy = LoginPolicy { requires_second_factor: form.requires_second_factor };
    visitor.change(&SET_LOGIN_POLICY, (), &policy).await?;
    redirect("/people")
}

/// The form that invites a user or changes a role. `places` come from [`scopes`].
fn invitation_form(places: &[ScopeChoice]) -> Html {
    html! {
        h2 { "Invite a user or change a role" }
        form .fields .across method="post" action="/people/invite" {
            label {
                "Name"
                input name="name" placeholder="ada@example.com" autocomplete="off" autocapitalize="none"
                    spellcheck="false" required;
            }
            label { "Role" select name="role" required {
                option value="" selected disabled { "Choose" }
                option value="viewer" { "Viewer: read-only access" }
                option value="developer" { "Developer: can also deploy, restart and change settings" }
                option value="operator" { "Operator: can also delete applications and manage nodes" }
                option value="admin" { "Admin: can do everything" }
                option value="none" { "None: remove the role" }
            } }
            label { "Scope" select name="place" {
                option value="" { "Choose, or keep the current scope" }
                @for place in places { option value=(place.value) { (place.label) } }
            } }
            div .actions {
                button .main { "Invite" }
                button formaction="/people/role" { "Change role only" }
            }
            p .hint {
                "Inviting creates a link for you to send. For a user who lost the password or the authenticator \
                 app, choose "
                b { "New link" } " in the list: all roles are kept."
            }
        }
    }
}

/// An option of the field "Scope".
pub(super) struct ScopeChoice {
    pub(super) value: String,
    pub(super) label: String,
}

/// The scopes that the visitor can see.
pub(super) fn scopes(rights: &Rights, workspaces: &[Workspace], applications: &[ApplicationView]) -> Vec<ScopeChoice> {
    let mut scopes = Vec::new();
    if rights.everywhere(UserRole::Viewer) {
        scopes.push(ScopeChoice { value: WHOLE_CLUSTER.to_owned(), label: "Whole cluster".to_owned() });
    }

    for workspace in workspaces {
        let stub = &workspace.stub;
        if rights.in_workspace(UserRole::Viewer, stub) {
            scopes.push(ScopeChoice { value: format!("w:{stub}"), label: format!("Workspace {}", workspace.name) });
        }

        let in_workspace = applications.iter().filter(|view| view.workspace == *stub && !view.is_server);
        scopes.extend(in_workspace.map(|view| ScopeChoice {
            value: format!("a:{}", view.id),
            label: format!("Only {} in {stub}", view.name),
        }));
    }

    scopes
}

fn row(user: &UserView) -> Html {
    html! {
        tr {
            th scope="row" {
                (user.name)
                @match user.logs_in {
                    LoginKind::Invited => small {
                        (state(Tone::Busy, "Invited"))
                        @if let Some(until) = user.invited_until { ", expires " (time(until)) }
                    },
                    LoginKind::Provider => small { "Signs in with the provider" },
                    LoginKind::Password => @if user.has_second_factor { small { "Two-factor authentication" } },
                }
            }
            td {
                @if user.roles.is_empty() { "No roles" }
                @for role in &user.roles { div { (role_label(role)) } }
            }
            td .wide { @match user.last_login { Some(at) => (time(at)), None => "–" } }
            td .actions {
                form method="post" action="/people/remove" {
                    (confirmation(&format!("Remove {}? They lose access immediately.", user.name)))
                    input type="hidden" name="name" value=(user.name);
                    button .quiet .danger { "Remove" }
                }
                form method="post" action="/people/link" {
                    input type="hidden" name="name" value=(user.name);
                    button .quiet { "New link" }
                }
            }
        }
    }
}

pub(super) fn role_label(role: &RoleView) -> Html {
    html! {
        (role.role)
        @match (&role.application, &role.workspace) {
            (Some(application), _) => { " of " (application) }
            (None, Some(workspace)) => { " in " (workspace) }
            (None, None) => {}
        }
    }
}

#[derive(Deserialize)]
struct RoleForm {
    name: String,
    role: String,
    place: String,
}

impl RoleForm {
    fn user(&self) -> PageResult<UserName> {
        self.name
            .trim()
            .parse()
            .map_err(|error: UserNameError| Refusal::invalid("This is not a valid user name.", error.to_string()))
    }

    /// The chosen role; none to remove the role in this scope.
    fn role(&self) -> PageResult<Option<UserRole>> {
        match self.role.as_str() {
            "none" => Ok(None),
            name => name
                .parse()
                .map(Some)
                .map_err(|error: UserRoleError| Refusal::invalid("This is not a role.", error.to_string())),
        }
    }
}

/// The choice in the field "Scope". Nothing is set if the visitor has not chosen.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Scope {
    pub(super) workspace: Option<WorkspaceStub>,
    pub(super) application: Option<ApplicationId>,
    pub(super) whole_cluster: bool,
}

/// Parses a value from [`scopes`].
pub(super) fn scope(value: &str) -> PageResult<Scope> {
    let invalid = || Refusal::invalid("This scope does not exist.", "Choose one from the list.");
    match value.split_once(':') {
        None if value.is_empty() => Ok(Scope::default()),
        None if value == WHOLE_CLUSTER => Ok(Scope { whole_cluster: true, ..Scope::default() }),
        Some(("w", stub)) => {
            Ok(Scope { workspace: Some(WorkspaceStub::parse(stub).map_err(|_| invalid())?), ..Scope::default() })
        }
        Some(("a", id)) => Ok(Scope { application: Some(id.parse().map_err(|_| invalid())?), ..Scope::default() }),
        Some(_) | None => Err(invalid()),
    }
}

async fn invite(visitor: Visitor, (): (), form: RoleForm) -> PageResult<FormResponse> {
    let name = form.user()?;
    let Scope { workspace, application, whole_cluster } = scope(&form.place)?;
    let role = form.role()?.ok_or_else(|| {
        Refusal::invalid(
            "An invitation needs a role.",
            "Choose a role. To remove one, use the button “Change role only”.",
        )
    })?;

    let role = GrantedRole { role, workspace, application, whole_cluster };
    create_password_link(&visitor, name, Some(role)).await
}

/// Creates a link with which a user can choose a new password.
async fn new_link(visitor: Visitor, (): (), form: UserForm) -> PageResult<FormResponse> {
    create_password_link(&visitor, form.name, None).await
}

/// Creates a link for choosing a password.
async fn create_password_link(
    visitor: &Visitor,
    name: UserName,
    role: Option<GrantedRole>,
) -> PageResult<FormResponse> {
    let secret = session::new_secret().map_err(|error| random_error(&error))?;
    let request = InviteUser {
        name: name.clone(),
        hash: Digest::of(secret.reveal().as_bytes()),
        ttl: INVITATION_VALID_FOR,
        role,
    };
    visitor.change(&INVITE, (), &request).await?;

    let link = format!("{}/invitation#{}", visitor.origin(), secret.reveal());
    let page = Page::new(Section::Users, "Link").part(html! {
        h1 { "Link for " (name) }
        p { "Send them this link:" }
        p { code .long data-copy { (link) } }
        p .hint { "Works once, expires in 7 days, and turns off the user's two-factor authentication when it is used. \
             Copy it now: you will not see it again." }
        p { a .button href="/people" { "All users" } }
    });
    Ok(FormResponse::Show(Box::new(page)))
}

async fn set_role(visitor: Visitor, (): (), form: RoleForm) -> PageResult<FormResponse> {
    let Scope { workspace, application, whole_cluster } = scope(&form.place)?;
    let request =
        SetRole { person: Some(form.user()?), group: None, role: form.role()?, workspace, application, whole_cluster };
    visitor.change(&SET_ROLE, (), &request).await?;
    redirect("/people")
}

#[derive(Deserialize)]
struct UserForm {
    name: UserName,
}

async fn remove(visitor: Visitor, (): (), form: UserForm) -> PageResult<FormResponse> {
    let query = RemovalQuery::default();
    visitor.remove(&REMOVE, form.name, &query).await?;
    redirect("/people")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// C9
    #[test]
    fn untouched_scope_is_not_the_whole_cluster() {
        assert_eq!(scope("").ok(), Some(Scope::default()));
        assert_eq!(scope(WHOLE_CLUSTER).ok(), Some(Scope { whole_cluster: true, ..Scope::default() }));
    }
}
