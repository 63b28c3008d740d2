//! `pm cluster firewall`: shows or changes who may reach the ports of instances and databases.

use clap::Subcommand;
use common::api::network::{CHANGE, NetworkChange, VIEW};
use common::network::{self, Network};

use crate::connection::Connection;
use crate::error::CommandResult;

#[derive(Debug, Subcommand)]
pub(crate) enum FirewallVerb {
    /// Admit only the nodes and the allowed networks.
    Close,
    /// Admit everyone, because another firewall protects the ports.
    Open,
    /// Admit more networks.
    Allow {
        /// Addresses, or ranges such as 10.0.0.0/8.
        #[arg(required = true)]
        networks: Vec<Network>,
    },
    /// Stop admitting networks.
    Remove {
        /// Networks that were allowed.
        #[arg(required = true)]
        networks: Vec<Network>,
    },
}

pub(super) async fn run(connection: &Connection, verb: Option<&FirewallVerb>) -> CommandResult {
    if let Some(verb) = verb {
        let mut change = NetworkChange::default();
        match verb {
            FirewallVerb::Close => change.is_closed = Some(true),
            FirewallVerb::Open => change.is_closed = Some(false),
            FirewallVerb::Allow { networks } => change.allow.clone_from(networks),
            FirewallVerb::Remove { networks } => change.remove.clone_from(networks),
        }
        connection.change(&CHANGE, (), &change, "change the firewall").await?;
    }

    connection.print(&connection.get(&VIEW, (), VIEW.action).await?, |view| {
        let state = if view.is_closed { "closed to all but the nodes" } else { "open" };
        let mut lines = vec![format!("The ports of instances and databases are {state}.")];
        if view.is_encrypted {
            lines.push("Traffic between the machines is encrypted.".to_owned());
        }
        if !view.allowed.is_empty() {
            lines.push(format!("Also allowed: {}", network::list(&view.allowed)));
        }
        lines.extend(view.problems.iter().map(|problem| format!("problem: {problem}")));
        lines.join("\n")
    })
}
