//! `pm user`: manages users and their roles.

pub(crate) mod invite;
mod key;
mod provider;
mod role;
mod second_factor;

use clap::Subcommand;
use common::api::notifications::{self, ChannelView};
use common::api::sessions::{WHOAMI, WhoamiView};
use common::api::users::{GROUPS, GroupView, LIST, LoginKind, RoleView, UserView};
use common::text::join_or;
use common::time::Timestamp;
use common::user::UserName;

use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;
use crate::terminal::output::{ago, in_future, table};

#[derive(Debug, Subcommand)]
pub(crate) enum UserVerb {
    /// Invite a person, or let one who has lost the password choose a new one.
    Invite(invite::InviteArguments),
    /// List the people who can log in, and their roles.
    List,
    /// Show what you, or another person, may do.
    Show {
        /// The person's name [default: you].
        name: Option<UserName>,
    },
    /// Give a role to a person or to a group of the provider, or take it away.
    Role(role::RoleArguments),
    /// Manage the keys with which users run `pm` over SSH.
    #[command(subcommand)]
    Key(key::KeyVerb),
    /// List the groups of the provider that have roles.
    Groups,
    /// Remove a person, and log them out everywhere.
    ///
    /// The channels that they added are removed too. What they did stays in `pm user audit`.
    Remove {
        /// The person's name.
        name: UserName,
        /// Keep the tokens that they made for programs, instead of revoking those too.
        #[arg(long)]
        keep_tokens: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Choose the OpenID Connect provider at which people log in with the browser, or show it.
    Provider(provider::ProviderArguments),
    /// Require two-factor authentication (2FA) for logins with a password, or show whether it is required.
    SecondFactor(second_factor::SecondFactorArguments),
}

pub(crate) async fn run(connection: &Connection, verb: &UserVerb) -> CommandResult {
    match verb {
        UserVerb::Invite(arguments) => invite::run(connection, arguments).await,
        UserVerb::List => {
            let accounts = fetch_users(connection).await?;
            connection.print(&accounts, |accounts| {
                let header = ["NAME", "ROLES", "LOGS IN WITH", "LAST LOGIN"];
                table(&header, accounts.iter().map(row))
            })
        }
        UserVerb::Show { name: None } => whoami(connection).await,
        UserVerb::Show { name: Some(name) } => {
            let account = find_user(connection, name, format!("show `{name}`")).await?;
            connection.print(&account, describe)
        }
        UserVerb::Role(arguments) => role::run(connection, arguments).await,
        UserVerb::Key(verb) => key::run(connection, verb).await,
        UserVerb::Groups => list_groups(connection).await,
        UserVerb::Remove { name, keep_tokens, yes } => remove(connection, name, *keep_tokens, *yes).await,
        UserVerb::Provider(arguments) => provider::run(connection, arguments).await,
        UserVerb::SecondFactor(arguments) => second_factor::run(connection, arguments).await,
    }
}

async fn fetch_users(connection: &Connection) -> CommandResult<Vec<UserView>> {
    connection.get(&LIST, (), LIST.action).await
}

async fn find_user(connection: &Connection, name: &UserName, action: String) -> CommandResult<UserView> {
    fetch_users(connection).await?.into_iter().find(|user| user.name == *name).ok_or_else(|| {
        let reason = "there is no user with this name";
        CommandError::new(code::NOT_FOUND, action, reason).next("`pm user list` lists the users")
    })
}

async fn whoami(connection: &Connection) -> CommandResult {
    let identity = connection.get(&WHOAMI, (), WHOAMI.action).await?;
    connection.print(&identity, |identity: &WhoamiView| {
        let kind = if identity.is_person { "" } else { "token " };
        let end = identity.expires.map_or_else(String::new, |end| format!(" ({})", in_future(end)));
        format!("{kind}{}{end}\n{}", identity.name, lines(&identity.roles))
    })
}

fn describe(user: &UserView) -> String {
    let time = |time: Option<Timestamp>| time.map_or_else(|| "never".to_owned(), ago);
    let creator = user.created_by.as_ref().map_or_else(String::new, |creator| format!(" by `{creator}`"));
    let list = |names: &[String]| join_or(names, ", ", "none");
    format!(
        "{}\n{}known since {}{creator}\nlogs in with {}, last {}; logged in on {} machines\ngroups: {}\ntokens: {}\n",
        user.name,
        lines(&user.roles),
        ago(user.created),
        login_method(user),
        time(user.last_login),
        user.sessions,
        list(&user.groups),
        list(&user.tokens),
    )
}

fn lines(roles: &[RoleView]) -> String {
    if roles.is_empty() {
        return "  no role\n".to_owned();
    }
    let line = |role: &RoleView| format!("  {}\n", role_label(role));
    roles.iter().map(line).collect()
}

/// `developer of live/shop`.
fn role_label(role: &RoleView) -> String {
    let scope = match (&role.workspace, &role.application) {
        (Some(workspace), Some(application)) => format!("{workspace}/{application}"),
        (Some(workspace), None) => workspace.to_string(),
        (None, Some(deleted_application)) => deleted_application.clone(),
        (None, None) => "everything".to_owned(),
    };
    format!("{} of {scope}", role.role)
}

fn describe_roles(roles: &[RoleView]) -> String {
    let labels: Vec<String> = roles.iter().map(role_label).collect();
    join_or(&labels, ", ", "-")
}

fn login_method(user: &UserView) -> String {
    match (user.logs_in, user.invited_until) {
        (LoginKind::Invited, Some(end)) => format!("an invitation ({})", in_future(end)),
        (LoginKind::Invited, None) => "nothing yet".to_owned(),
        (LoginKind::Password, _) if user.has_second_factor => "a password and a code".to_owned(),
        (LoginKind::Password, _) => "a password".to_owned(),
        (LoginKind::Provider, _) => "the browser".to_owned(),
    }
}

fn row(user: &UserView) -> Vec<String> {
    vec![
        user.name.to_string(),
        describe_roles(&user.roles),
        login_method(user),
        user.last_login.map_or_else(|| "-".to_owned(), ago),
    ]
}

async fn list_groups(connection: &Connection) -> CommandResult {
    let groups = connection.get(&GROUPS, (), GROUPS.action).await?;
    connection.print(&groups, |groups| {
        let row = |group: &GroupView| vec![group.name.clone(), describe_roles(&group.roles)];
        table(&["GROUP", "ROLES"], groups.iter().map(row))
    })
}

async fn remove(connection: &Connection, name: &UserName, keeps_tokens: bool, is_confirmed: bool) -> CommandResult {
    let action = format!("remove `{name}`");
    let account = find_user(connection, name, action.clone()).await?;
    let channels = connection.get(&notifications::LIST, (), &action).await?;
    let added_channels = describe_added_channels(&channels, &account, keeps_tokens);

    if !is_confirmed {
        let tokens = match (account.tokens.is_empty(), keeps_tokens) {
            (true, _) => String::new(),
            (false, true) => format!(" These tokens remain valid: {}.", account.tokens.join(", ")),
            (false, false) => {
                format!(" These tokens are revoked too, unless you use --keep-tokens: {}.", account.tokens.join(", "))
            }
        };
        let groups = if account.groups.is_empty() {
            ""
        } else {
            " Remove them from their groups at the provider first: anyone in a group with a role can log in again."
        };
        let warning =
            format!("`{name}` will be logged out everywhere and lose all roles.{groups}{tokens}{added_channels}");
        let yes_command = removal_command(name, keeps_tokens);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }

    let key = idempotency_key()?;
    connection.client.remove_user(name, keeps_tokens, &key).await.map_err(connection.failed(action))?;
    connection.print(&account, |account| format!("Removed `{}`.{added_channels}", account.name))
}

/// The sentences about the shared channels that are removed with a user. They are empty if there are no such channels.
fn describe_added_channels(channels: &[ChannelView], account: &UserView, keeps_tokens: bool) -> String {
    let is_removed =
        |author: &String| author == account.name.as_str() || (!keeps_tokens && account.tokens.contains(author));
    let receivers: Vec<&str> = channels
        .iter()
        .filter(|channel| channel.user.is_none() && channel.by.as_ref().is_some_and(is_removed))
        .map(|channel| channel.receiver.as_str())
        .collect();
    if receivers.is_empty() {
        return String::new();
    }

    format!(
        " That ends the notifications that they added, to {}. If your team needs them, add them again with \
         `pm notify add`.",
        receivers.join(", ")
    )
}

/// The command that repeats a removal without the confirmation prompt.
fn removal_command(name: &UserName, keeps_tokens: bool) -> String {
    let keep_flag = if keeps_tokens { " --keep-tokens" } else { "" };
    format!("pm user remove {name}{keep_flag} --yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_removal_keeps_the_tokens_if_the_user_asked_for_that() {
        let name: UserName = "alice".parse().unwrap();

        assert_eq!(removal_command(&name, true), "pm user remove alice --keep-tokens --yes");
        assert_eq!(removal_command(&name, false), "pm user remove alice --yes");
    }
}
