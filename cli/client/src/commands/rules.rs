//! The verbs that set an application's rules at the routers, and what they share.

pub(crate) mod access;
pub(crate) mod error_page;
pub(crate) mod maintenance;

use common::api::rules::{CHANGE, RuleChange, RulesView, VIEW};
use common::id::ApplicationName;
use common::network::{Network, NetworkError};

use crate::connection::Connection;
use crate::error::CommandResult;

/// Makes the change, if there is one, and prints the rules that are in effect.
async fn apply(
    connection: &Connection,
    name: &ApplicationName,
    change: Option<RuleChange>,
    describe: fn(&RulesView) -> String,
) -> CommandResult {
    let id = connection.application(name).await?.id;
    let rules = match &change {
        Some(change) => {
            let action = format!("change the rules of `{name}`");
            connection.change(&CHANGE, id, change, &action).await?
        }
        None => connection.get(&VIEW, id, &format!("read the rules of `{name}`")).await?,
    };

    if rules.is_pending {
        connection.inform("warning: a router has not confirmed the change yet: see `pm cluster status`");
    }
    connection.print(&rules, describe)
}

fn network(text: &str) -> Result<Network, NetworkError> {
    text.trim().parse()
}

/// A list with commas, or the word `empty` if there are no items.
fn format_list(items: &[impl ToString], empty: &str) -> String {
    if items.is_empty() {
        return empty.to_owned();
    }
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
