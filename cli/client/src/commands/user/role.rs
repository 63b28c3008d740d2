//! `pm user role`: gives a role to a person or a group, or takes it away.

use clap::Args;
use common::api::users::{SET_ROLE, SetRole};
use common::id::{ApplicationName, WorkspaceStub};
use common::rights::UserRole;
use common::user::{UserName, UserNameError};

use crate::connection::{Connection, format_7};
use crate::error::CommandResult;

/// The help text that lists the rights of each role.
pub(super) const ROLES_HELP: &str = "\
Roles, each with the rights of those above it:
  viewer     see states, logs and explanations
  developer  deploy, scale, restart, run crons, read secrets
  operator   delete applications, create workspaces, drain and remove machines
  admin      invite people, add machines

A role needs its scope: --app, --in or --whole-cluster. Without one, the only role of a user or group is changed, and
keeps its scope. As a first role, `admin` covers the whole cluster.

Every role can create tokens with its own rights, or fewer.";

/// Arguments of `pm user role`.
#[derive(Debug, Args)]
#[command(after_long_help = ROLES_HELP)]
pub(crate) struct RoleArguments {
    /// A person, or a group of the provider as `group:NAME`.
    #[arg(value_name = "NAME|group:NAME")]
    whose: RoleSubject,
    /// The role: `viewer`, `developer`, `operator` or `admin`; `none` takes it away.
    #[arg(value_parser = parse_role)]
    role: RoleArgument,
    /// Only for this application, in the workspace that `--workspace` names.
    #[arg(long, value_name = "APP", conflicts_with = "within")]
    app: Option<ApplicationName>,
    /// Only for this workspace, with all its present and future applications.
    #[arg(long = "in", value_name = "WORKSPACE")]
    within: Option<WorkspaceStub>,
    /// For the whole cluster, with all its present and future workspaces.
    #[arg(long, conflicts_with_all = ["app", "within"])]
    whole_cluster: bool,
}

/// A person or a group that has roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RoleSubject {
    User(UserName),
    /// Everybody in this group of the provider.
    Group(String),
}

impl std::str::FromStr for RoleSubject {
    type Err = UserNameError;

    fn from_str(text: &str) -> Result<Self, UserNameError> {
        match text.strip_prefix("group:") {
            Some(group) => Ok(Self::Group(group.to_owned())),
            None => text.parse().map(Self::User),
        }
    }
}

/// A role, or `none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RoleArgument(pub(crate) Option<UserRole>);

fn parse_role(text: &str) -> Result<RoleArgument, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(RoleArgument(None));
    }
    text.parse::<UserRole>()
        .map(|role| RoleArgument(Some(role)))
        .map_err(|error| format!("{error}; `none` removes a role"))
}

pub(super) async fn run(connection: &Connection, arguments: &RoleArguments) -> CommandResult {
    let (user, group, name) = match &arguments.whose {
        RoleSubject::User(name) => (Some(name.clone()), None, name.to_string()),
        RoleSubject::Group(name) => (None, Some(name.clone()), format!("group:{name}")),
    };
    let action = format!("change the role of `{name}`");
    let request = SetRole {
        person: user,
        group,
        role: arguments.role.0,
        workspace: arguments.within.clone(),
        application: connection.application_id(arguments.app.as_ref()).await?,
        whole_cluster: arguments.whole_cluster && format_7::knows_whole_cluster(connection, &action).await?,
    };

    connection.change(&SET_ROLE, (), &request, &action).await?;

    connection.print(&request, |request| {
        let scope = match (&arguments.app, &arguments.within) {
            (Some(application), _) => format!(" for `{application}`"),
            (None, Some(workspace)) => format!(" for workspace `{workspace}`"),
            (None, None) if arguments.whole_cluster => " for the whole cluster".to_owned(),
            (None, None) => String::new(),
        };
        match request.role {
            Some(role) => format!("`{name}` has the role `{role}`{scope}."),
            None => format!("`{name}` has no role of its own{scope} now."),
        }
    })
}
