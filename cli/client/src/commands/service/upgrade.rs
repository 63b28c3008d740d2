//! `pm service upgrade`: upgrades a managed PostgreSQL to a newer version, or goes back.

use clap::Args;
use common::api::upgrades::{DELETE_OLD_DATA, UPGRADE, UpgradeRequest, UpgradeView};

use super::orders::{ApplicationService, ServiceRef, follow};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::output::until;
use crate::terminal::suggestion::{application_argument, command_with_yes};

/// Arguments of `pm service upgrade`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// The major version to fetch. The present one gets its newest minor release.
    ///
    /// By default, a server with a standby keeps its major version. Otherwise, a server with a toolchain gets the
    /// current version, and others the newest on their node.
    #[arg(long, value_name = "MAJOR", conflicts_with_all = ["undo", "delete_old"])]
    to: Option<u32>,
    /// Go back to the version and the data from before the last upgrade.
    #[arg(long)]
    undo: bool,
    /// Delete the data from before the last upgrade now, instead of after a week.
    #[arg(long, conflicts_with = "undo")]
    delete_old: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// How messages describe an upgrade, going back, or the deletion of the old data.
struct Wording {
    verb: &'static str,
    /// The option that selects the action, with a leading space.
    flag: &'static str,
    /// The warning before the confirmation prompt, which follows the name of the service.
    warning: &'static str,
}

impl UpgradeArguments {
    /// The words for the action that the arguments ask for.
    fn describe(&self) -> Wording {
        if self.undo {
            Wording {
                verb: "undo the upgrade of",
                flag: " --undo",
                warning: "goes back to its data from before the upgrade. Everything written since then is set aside, \
                          and deleted after a week.",
            }
        } else if self.delete_old {
            Wording {
                verb: "delete the old data of",
                flag: " --delete-old",
                warning: "loses its data from before the upgrade, so you can no longer go back.",
            }
        } else {
            Wording {
                verb: "upgrade",
                flag: "",
                warning: "is backed up, and then restarts or switches to its standby, which closes all connections. \
                          For a new major version, it is down while its data is copied and checked, which takes \
                          seconds to minutes.",
            }
        }
    }
}

/// Upgrades the server of a service, after confirmation.
pub(super) async fn run(connection: &Connection, arguments: &UpgradeArguments) -> CommandResult {
    let target = &arguments.target;
    let Wording { verb, flag, warning } = arguments.describe();
    let action = format!("{verb} a service of `{}`", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let name = &service.name;

    if !arguments.yes {
        let to = arguments.to.map(|major| format!(" --to {major}")).unwrap_or_default();
        let command = format!("service upgrade {} {name}{flag}{to}", application.name);
        let yes_command = command_with_yes(&command, &application.workspace);
        confirm::ask(&format!("`{name}` {warning}"), name.as_str(), &action, &yes_command)?;
    }

    let names = (application.id, name.clone());
    if arguments.delete_old {
        connection.destroy(&DELETE_OLD_DATA, names, &action).await?;
        return connection.print(&service.upgraded, |_| format!("Deleting the old data of `{name}`."));
    }

    let request = UpgradeRequest { undo: arguments.undo, to: arguments.to };
    let accepted = connection.change(&UPGRADE, names, &request, &action).await?;
    follow(connection, ServiceRef::new(application.id, name), accepted, &action).await?;

    let after = find(connection, target, &action).await?.service;
    connection.print(&after.upgraded, |upgraded| match upgraded {
        Some(upgrade) if *upgraded != service.upgraded => format!(
            "`{name}` now runs {}. To go back, run `pm service upgrade {} {name} --undo`.",
            describe(upgrade),
            application_argument(&application)
        ),
        Some(_) | None if service.standby.is_some() && service.version.is_none() => {
            format!("`{name}` runs the minor release that is installed on its nodes.")
        }
        Some(_) | None => format!("`{name}` runs the newest minor release of its version."),
    })
}

/// The present version, and how long the old data is kept.
pub(super) fn describe(upgrade: &UpgradeView) -> String {
    let UpgradeView { from, to, expires } = upgrade;
    let deleted = until(*expires);
    format!("PostgreSQL {to}; its data of version {from} will be deleted {deleted}")
}
