//! `pm user`: manages users and their roles.

mod invite;
mod key;
mod provider;
mod role;

use clap::Subcommand;
use common::api::sessions::{WHO, WhoView};
use common::api::users::{GROUPS, GroupView, LIST, LoginKind, PersonView, RoleView};
use common::time::Timestamp;
use common::user::PersonName;

use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, code};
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
        name: Option<PersonName>,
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
    /// What they did stays in `pm user audit`.
    Remove {
        /// The person's name.
        name: PersonName,
        /// Keep the tokens that they made for programs, instead of revoking those too.
        #[arg(long)]
        keep_tokens: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Choose the OpenID Connect provider at which people log in with the browser, or show it.
    Provider(provider::ProviderArguments),
}

pub(crate) async fn run(connection: &Connection, verb: &UserVerb) -> Result<(), CommandError> {
    match verb {
        UserVerb::Invite(arguments) => invite::run(connection, arguments).await,
        UserVerb::List => {
            let people = people(connection).await?;
            connection.output.result(&people, |people| {
                let head = ["NAME", "ROLES", "LOGS IN WITH", "LAST LOGIN"];
                table(&head, people.iter().map(row))
            })
        }
        UserVerb::Show { name: None } => who(connection).await,
        UserVerb::Show { name: Some(name) } => {
            let person = person(connection, name, format!("show `{name}`")).await?;
            connection.output.result(&person, describe)
        }
        UserVerb::Role(arguments) => role::run(connection, arguments).await,
        UserVerb::Key(verb) => key::run(connection, verb).await,
        UserVerb::Groups => groups(connection).await,
        UserVerb::Remove {
            name,
            keep_tokens,
            yes,
        } => remove(connection, name, *keep_tokens, *yes).await,
        UserVerb::Provider(arguments) => provider::run(connection, arguments).await,
    }
}

async fn people(connection: &Connection) -> Result<Vec<PersonView>, CommandError> {
    connection.get(&LIST, (), LIST.action).await
}

async fn person(
    connection: &Connection,
    name: &PersonName,
    doing: String,
) -> Result<PersonView, CommandError> {
    let mut people = people(connection).await?.into_iter();
    people.find(|person| person.name == *name).ok_or_else(|| {
        let why = "there is no user with this name";
        CommandError::new(code::NOT_FOUND, doing, why).next("`pm user list` lists the users")
    })
}

async fn who(connection: &Connection) -> Result<(), CommandError> {
    let who = connection.get(&WHO, (), WHO.action).await?;
    connection.output.result(&who, |who: &WhoView| {
        let kind = if who.is_person { "" } else { "token " };
        let end = who
            .expires
            .map_or_else(String::new, |end| format!(" ({})", in_future(end)));
        format!("{kind}{}{end}\n{}", who.name, lines(&who.roles))
    })
}

fn describe(person: &PersonView) -> String {
    let time = |time: Option<Timestamp>| time.map_or_else(|| "never".to_owned(), ago);
    let by = person.created_by.as_ref();
    let by = by.map_or_else(String::new, |by| format!(" by `{by}`"));
    let list = |names: &[String]| match names.is_empty() {
        true => "none".to_owned(),
        false => names.join(", "),
    };
    format!(
        "{}\n{}known since {}{by}\nlogs in with {}, last {}; logged in on {} machines\ngroups: {}\ntokens: {}\n",
        person.name,
        lines(&person.roles),
        ago(person.created),
        logs_in(person),
        time(person.last_login),
        person.sessions,
        list(&person.groups),
        list(&person.tokens),
    )
}

fn lines(roles: &[RoleView]) -> String {
    if roles.is_empty() {
        return "  no role\n".to_owned();
    }
    let line = |role: &RoleView| format!("  {}\n", in_words(role));
    roles.iter().map(line).collect()
}

/// `developer of live/shop`.
fn in_words(role: &RoleView) -> String {
    let place = match (&role.workspace, &role.application) {
        (Some(workspace), Some(application)) => format!("{workspace}/{application}"),
        (Some(workspace), None) => workspace.to_string(),
        (None, Some(gone)) => gone.clone(),
        (None, None) => "everything".to_owned(),
    };
    format!("{} of {place}", role.role)
}

fn all_in_words(roles: &[RoleView]) -> String {
    let all: Vec<String> = roles.iter().map(in_words).collect();
    match all.is_empty() {
        true => "-".to_owned(),
        false => all.join(", "),
    }
}

fn logs_in(person: &PersonView) -> String {
    match (person.logs_in, person.invited_until) {
        (LoginKind::Invited, Some(end)) => format!("an invitation ({})", in_future(end)),
        (LoginKind::Invited, None) => "nothing yet".to_owned(),
        (LoginKind::Password, _) if person.has_second_factor => "a password and a code".to_owned(),
        (LoginKind::Password, _) => "a password".to_owned(),
        (LoginKind::Provider, _) => "the browser".to_owned(),
    }
}

fn row(person: &PersonView) -> Vec<String> {
    vec![
        person.name.to_string(),
        all_in_words(&person.roles),
        logs_in(person),
        person.last_login.map_or_else(|| "-".to_owned(), ago),
    ]
}

async fn groups(connection: &Connection) -> Result<(), CommandError> {
    let groups = connection.get(&GROUPS, (), GROUPS.action).await?;
    connection.output.result(&groups, |groups| {
        let row = |group: &GroupView| vec![group.name.clone(), all_in_words(&group.roles)];
        table(&["GROUP", "ROLES"], groups.iter().map(row))
    })
}

async fn remove(
    connection: &Connection,
    name: &PersonName,
    keeps_tokens: bool,
    is_sure: bool,
) -> Result<(), CommandError> {
    let doing = format!("remove `{name}`");
    let person = person(connection, name, doing.clone()).await?;
    if !is_sure {
        let tokens = match (person.tokens.is_empty(), keeps_tokens) {
            (true, _) => String::new(),
            (false, true) => format!(" These tokens remain valid: {}.", person.tokens.join(", ")),
            (false, false) => format!(
                " These tokens are revoked too, unless you use --keep-tokens: {}.",
                person.tokens.join(", ")
            ),
        };
        let groups = match person.groups.is_empty() {
            true => "",
            false => {
                " Remove them from their groups at the provider first: anyone in a group with a role can log in again."
            }
        };
        let happens =
            format!("`{name}` will be logged out everywhere and lose all roles.{groups}{tokens}");
        let sure = format!("pm user remove {name} --yes");
        confirm::ask(&happens, name.as_str(), &doing, &sure)?;
    }
    let key = idempotency_key()?;
    let removed = connection.client.remove_person(name, keeps_tokens, &key);
    removed.await.map_err(connection.failed(doing))?;
    let output = connection.output;
    output.result(&person, |person| format!("Removed `{}`.", person.name))
}
