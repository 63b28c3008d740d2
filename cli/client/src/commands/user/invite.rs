//! `pm user invite`: creates an invitation, with which a person chooses a password.

use std::net::IpAddr;

use clap::Args;
use common::api::users::{GrantedRole, INVITE, InviteUser, LIST, LoginKind, UserView};
use common::digest::Digest;
use common::id::{ApplicationName, WorkspaceStub};
use common::rights::UserRole;
use common::time::Span;
use common::user::UserName;
use serde::Serialize;

use super::role::ROLES_HELP;
use crate::commands::console;
use crate::commands::token::PREFIX;
use crate::connection::{Connection, format_7};
use crate::error::CommandResult;
use crate::system::random_text;
use crate::terminal::output::until;
use crate::terminal::session;
use crate::terminal::value::Time;

/// The user that `pm up` invites.
const FIRST_ADMINISTRATOR: &str = "admin";
/// The lifetime of the first invitation. It is short, because the link stays in terminals and CI logs, and `pm up` can
/// print another link.
const FIRST_INVITATION_TTL: Span = Span::seconds(24 * 3600);

/// Arguments of `pm user invite`.
#[derive(Debug, Args)]
#[command(after_long_help = ROLES_HELP)]
pub(crate) struct InviteArguments {
    /// The name to log in with: an email address, or a short name.
    name: UserName,
    /// The person's role: `viewer`, `developer`, `operator` or `admin`.
    #[arg(long)]
    role: Option<UserRole>,
    /// Only for this application, in the workspace that `--workspace` names.
    #[arg(long, value_name = "APP", conflicts_with = "within")]
    app: Option<ApplicationName>,
    /// Only for this workspace, with all its present and future applications.
    #[arg(long = "in", value_name = "WORKSPACE")]
    within: Option<WorkspaceStub>,
    /// For the whole cluster, with all its present and future workspaces.
    #[arg(long, conflicts_with_all = ["app", "within"])]
    whole_cluster: bool,
    /// How long the invitation is valid, at most 30d.
    #[arg(long, value_name = "TIME", default_value = "7d")]
    ttl: Time,
}

/// A new invitation, as it is printed.
#[derive(Serialize)]
struct InviteOutput {
    invitation: String,
    link: String,
    #[serde(flatten)]
    person: UserView,
}

pub(super) async fn run(connection: &Connection, arguments: &InviteArguments) -> CommandResult {
    let name = &arguments.name;
    let action = format!("invite `{name}`");
    let application = connection.application_id(arguments.app.as_ref()).await?;
    let has_scope = application.is_some() || arguments.within.is_some() || arguments.whole_cluster;
    let role = match arguments.role {
        None if has_scope => Some(UserRole::Developer),
        given => given,
    };

    let whole_cluster = arguments.whole_cluster && format_7::knows_whole_cluster(connection, &action).await?;
    let console_url = console_url(connection, &action).await?;
    let invitation = format!("{PREFIX}{}", random_text()?);
    let request = InviteUser {
        name: name.clone(),
        hash: Digest::of(invitation.as_bytes()),
        ttl: arguments.ttl.0,
        role: role.map(|role| GrantedRole { role, workspace: arguments.within.clone(), application, whole_cluster }),
    };
    let user = connection.change(&INVITE, (), &request, &action).await?;

    let cluster = connection.login_arguments().await?;
    let invited = InviteOutput { link: link(&console_url, &invitation), invitation, person: user };
    connection.print(&invited, |InviteOutput { invitation, link, person: user }| {
        let end = user.invited_until.map_or_else(String::new, until);
        let roles = if user.roles.is_empty() {
            format!("\n`{name}` has no role yet, and sees nothing. To give one: pm user role {name} ROLE --app APP\n")
        } else {
            String::new()
        };
        format!(
            "{invitation}\n\nSend this link to `{name}`, who chooses a password there. It works once, and expires \
             {end}:\n  {link}\nWithout a browser, enter the invitation from the first line here:\n  pm login \
             {cluster} --invitation\n{roles}"
        )
    })
}

/// Invites `admin` and returns the link, unless an administrator can sign in already, or another user has that name.
pub(crate) async fn first_administrator_link(
    connection: &Connection,
    console_url: &str,
) -> CommandResult<Option<String>> {
    let action = "invite the first administrator";
    if !needs_first_administrator(&connection.get(&LIST, (), action).await?) {
        return Ok(None);
    }

    let whole_cluster = format_7::knows_whole_cluster(connection, action).await?;
    let invitation = format!("{PREFIX}{}", random_text()?);
    let request = InviteUser {
        name: FIRST_ADMINISTRATOR.parse().expect("the name is valid"),
        hash: Digest::of(invitation.as_bytes()),
        ttl: FIRST_INVITATION_TTL,
        role: Some(GrantedRole { role: UserRole::Admin, workspace: None, application: None, whole_cluster }),
    };
    connection.change(&INVITE, (), &request, action).await?;
    Ok(Some(link(console_url, &invitation)))
}

fn needs_first_administrator(users: &[UserView]) -> bool {
    users.iter().all(|user| {
        let is_administrator = user
            .roles
            .iter()
            .any(|grant| grant.role == UserRole::Admin && grant.workspace.is_none() && grant.application.is_none());
        if is_administrator { user.logs_in == LoginKind::Invited } else { user.name.as_str() != FIRST_ADMINISTRATOR }
    })
}

/// The secret is in the fragment, which browsers send neither in requests nor in `Referer`.
fn link(console_url: &str, invitation: &str) -> String {
    format!("{console_url}invitation#{invitation}")
}

/// The URL at which the invited user can sign in. It ends with `/`.
async fn console_url(connection: &Connection, action: &str) -> CommandResult<String> {
    let cluster = connection.client.cluster().await;
    let api = connection.public_url().await;
    Ok(match cluster.map_err(connection.failed(action))?.console_url {
        Some(url) if url.starts_with("https://") => url,
        Some(url) if is_loopback(&api) && session::is_active() => url,
        _ if is_loopback(&api) => format!("{}/", console::local(&api).trim_end_matches('/')),
        _ => api + "/",
    })
}

fn is_loopback(url: &str) -> bool {
    let address = url.split('/').nth(2).unwrap_or_default();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_invitation_never_resets_a_password_or_promotes_a_user() {
        assert!(needs_first_administrator(&[]));
        for (name, role, logs_in, expected) in [
            ("admin", "admin", "invited", true),
            ("admin", "admin", "password", false),
            ("admin", "viewer", "invited", false),
            ("ada", "admin", "invited", true),
            ("ada", "admin", "provider", false),
            ("ada", "viewer", "password", true),
        ] {
            let user = serde_json::json!({
                "name": name, "roles": [{"role": role}], "logs_in": logs_in,
                "groups": [], "created": 0, "sessions": 0, "tokens": [],
            });
            let users = [serde_json::from_value(user).unwrap()];

            assert_eq!(needs_first_administrator(&users), expected, "{users:?}");
        }
    }
}
