//! `pm route access`: a password, a login or a list of addresses in front of an application.

use clap::{ArgAction, Subcommand};
use common::api::rules::{RuleChange, RulesView};
use common::id::ApplicationName;
use common::network::Network;

use super::{apply, format_list, network};
use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum AccessVerb {
    /// Show who can reach an application.
    Show {
        /// The application.
        application: ApplicationName,
    },
    /// Set a visitor's password, from the terminal or standard input.
    Password {
        /// The application.
        application: ApplicationName,
        /// The name that the visitor types.
        user: String,
        /// Remove this visitor instead.
        #[arg(long)]
        remove: bool,
    },
    /// Make visitors sign in as users who have a role for the application.
    Login {
        /// The application.
        application: ApplicationName,
        /// `on` or `off`.
        #[arg(value_name = "on|off", default_value = "on", action = ArgAction::Set, value_parser = value::boolean)]
        is_on: bool,
    },
    /// Replace the list of addresses that can connect.
    Allow {
        /// The application.
        application: ApplicationName,
        /// Addresses, or ranges such as 10.0.0.0/8.
        #[arg(required_unless_present = "all", value_delimiter = ',', value_parser = network)]
        networks: Vec<Network>,
        /// Allow all addresses again.
        #[arg(long, conflicts_with = "networks")]
        all: bool,
    },
    /// Refuse addresses, in addition to those that are already blocked.
    Block {
        /// The application.
        application: ApplicationName,
        /// Addresses, or ranges such as 192.0.2.0/24.
        #[arg(required = true, value_delimiter = ',', value_parser = network)]
        networks: Vec<Network>,
        /// Unblock them instead.
        #[arg(long)]
        remove: bool,
    },
    /// Exempt paths from passwords and the login.
    Open {
        /// The application.
        application: ApplicationName,
        /// Paths such as /hooks, each with everything below it.
        #[arg(required = true)]
        paths: Vec<String>,
        /// Restrict them again instead.
        #[arg(long)]
        remove: bool,
    },
    /// Exempt CORS preflights from passwords and the login.
    Preflights {
        /// The application.
        application: ApplicationName,
        /// `on` or `off`.
        #[arg(value_name = "on|off", default_value = "on", action = ArgAction::Set, value_parser = value::boolean)]
        is_on: bool,
    },
}

pub(crate) async fn run(connection: &Connection, verb: &AccessVerb) -> CommandResult {
    let (application, change) = match verb {
        AccessVerb::Show { application } => (application, None),
        AccessVerb::Password { application, user, remove } => {
            let password = if *remove { None } else { Some(Secrets::new("set the password").ask_new("Password")?) };
            (application, Some(RuleChange::Password { user: user.clone(), password }))
        }
        AccessVerb::Login { application, is_on } => (application, Some(RuleChange::Login { is_on: *is_on })),
        AccessVerb::Allow { application, networks, .. } => {
            (application, Some(RuleChange::Networks { networks: networks.clone() }))
        }
        AccessVerb::Block { application, networks, remove } => {
            (application, Some(RuleChange::Block { networks: networks.clone(), remove: *remove }))
        }
        AccessVerb::Open { application, paths, remove } => {
            (application, Some(RuleChange::Open { paths: paths.clone(), remove: *remove }))
        }
        AccessVerb::Preflights { application, is_on } => (application, Some(RuleChange::Preflights { is_on: *is_on })),
    };

    if matches!(verb, AccessVerb::Password { remove: false, .. } | AccessVerb::Login { is_on: true, .. })
        && let Some(warning) = tcp_warning(&connection.application(application).await?.routing)
    {
        connection.inform(&warning);
    }
    apply(connection, application, change, describe).await
}

/// A warning if the description of an application's routing has a TCP port.
fn tcp_warning(routing: &[String]) -> Option<String> {
    let port = routing.iter().find(|line| line.contains(" accepts TCP at "))?;
    Some(format!(
        "warning: {port}, but passwords and the login protect only HTTP; `pm route access allow` limits who can connect"
    ))
}

fn describe(rules: &RulesView) -> String {
    let mut text = format!(
        "addresses  {}\npasswords  {}\nlogin      {}\n",
        format_list(&rules.networks, "all"),
        format_list(&rules.users, "none"),
        if rules.login { "on" } else { "off" }
    );
    text.extend(rules.blocked.iter().map(|network| format!("blocked    {network}\n")));
    text.extend(rules.open_paths.iter().map(|path| format!("open       {path}\n")));
    if rules.preflights {
        text.push_str("open       CORS preflights\n");
    }
    if rules.has_installer {
        text.push_str("The site needs the login while its first page leads to an installer.\n");
    }
    text.extend(
        rules.restricted_types.iter().map(|name| format!("The `access` of `{name}` in the manifest applies too.\n")),
    );

    let is_restricted =
        rules.login || !rules.users.is_empty() || !rules.networks.is_empty() || !rules.restricted_types.is_empty();
    if is_restricted && rules.is_open_to_neighbors {
        text.push_str(
            "These rules hold only at the routers. Applications that are not isolated, with their builds and \
             previews, can connect past them as any user: see `pm cluster isolate show`.\n",
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_come_with_a_warning_about_tcp_ports() {
        let warning = tcp_warning(&["`echo` accepts TCP at echo.test:7007".to_owned()]);

        assert!(warning.unwrap().contains("echo.test:7007, but passwords"));
        assert_eq!(tcp_warning(&["maintenance is on".to_owned()]), None);
    }
}
