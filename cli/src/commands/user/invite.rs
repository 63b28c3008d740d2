//! `pm user invite`: creates an invitation, with which a person chooses a password.

use agent::random_text;
use clap::Args;
use common::api::users::{GrantedRole, INVITE, InviteUser, UserView};
use common::digest::Digest;
use common::id::{ApplicationName, WorkspaceStub};
use common::rights::UserRole;
use common::user::UserName;
use pacemaker_client::tls::fingerprint;
use serde::Serialize;

use super::role::ROLES_HELP;
use crate::commands::token::PREFIX;
use crate::connection::Connection;
use crate::connection::credentials::Logins;
use crate::error::CommandResult;
use crate::terminal::output::until;
use crate::terminal::value::Time;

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
    /// How long the invitation is valid, at most 30d.
    #[arg(long, value_name = "TIME", default_value = "7d")]
    ttl: Time,
}

/// A new invitation, as it is printed.
#[derive(Serialize)]
struct InviteOutput {
    invitation: String,
    #[serde(flatten)]
    person: UserView,
}

pub(super) async fn run(connection: &Connection, arguments: &InviteArguments) -> CommandResult {
    let name = &arguments.name;
    let action = format!("invite `{name}`");
    let application = connection.application_id(arguments.app.as_ref()).await?;
    let has_scope = application.is_some() || arguments.within.is_some();
    let role = match arguments.role {
        None if has_scope => Some(UserRole::Developer),
        given => given,
    };
    let invitation = format!("{PREFIX}{}", random_text()?);
    let request = InviteUser {
        name: name.clone(),
        hash: Digest::of(invitation.as_bytes()),
        ttl: arguments.ttl.0,
        role: role.map(|role| GrantedRole {
            role,
            workspace: arguments.within.clone(),
            application,
        }),
    };
    let user = connection.change(&INVITE, (), &request, &action).await?;
    let authority = Logins::load()?
        .get(&connection.url)
        .and_then(|login| login.authority.clone());
    // An SSH session has no login.
    let authority = authority
        .or_else(|| std::env::var("PM_CA").ok())
        .and_then(|text| fingerprint(&text).ok());
    let known_by = authority.map_or_else(String::new, |one| format!(" --fingerprint {one}"));
    let invited = InviteOutput {
        invitation,
        person: user,
    };
    connection.print(&invited, |InviteOutput { invitation, person: user }| {
        let end = user.invited_until.map_or_else(String::new, until);
        let roles = match user.roles.is_empty() {
            true => format!("\n`{name}` has no role yet, and sees nothing. To give one: pm user role {name} ROLE\n"),
            false => String::new(),
        };
        format!(
            "{invitation}\n\nSend this invitation to `{name}`. It works once, and expires {end}. To choose a password with it:\n  pm login {}{known_by} --invitation\n{roles}",
 connection.first_url()
        )
    })
}
