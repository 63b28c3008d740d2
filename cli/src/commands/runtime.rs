//! `pm cluster runtime`: shows which runtimes applications can use.

use clap::Subcommand;
use common::api::runtimes::{LIST, RuntimeView};

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;

#[derive(Debug, Subcommand)]
pub(crate) enum RuntimeVerb {
    /// List the runtimes and versions that nodes offer.
    List,
}

/// Lists the runtimes that nodes offer.
pub(crate) async fn run(connection: &Connection, verb: &RuntimeVerb) -> CommandResult {
    match verb {
        RuntimeVerb::List => {}
    }
    let runtimes = connection.get(&LIST, (), LIST.action).await?;
    connection.print(&runtimes, |runtimes| {
        if runtimes.is_empty() {
            return "No node can take instances: `pm node list` shows why.".to_owned();
        }
        let shown = runtimes
            .iter()
            .filter(|runtime| is_shown(runtime, runtimes));
        table(&["RUNTIME", "VERSION", "NODES"], shown.map(row))
    })
}

/// An abbreviation such as `3.12` is only useful if more nodes support it than any version that it stands for.
fn is_shown(runtime: &RuntimeView, all: &[RuntimeView]) -> bool {
    let start = format!("{}.", runtime.version);
    !all.iter().any(|other| {
        other.plugin == runtime.plugin
            && other.nodes == runtime.nodes
            && other.version.starts_with(&start)
    })
}

fn row(runtime: &RuntimeView) -> Vec<String> {
    vec![
        runtime.plugin.clone(),
        runtime.version.clone(),
        runtime.nodes.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_prefix_is_listed_only_if_more_nodes_offer_it() {
        let runtime = |version: &str, nodes| RuntimeView {
            plugin: "paasmaker.runtime.python".to_owned(),
            version: version.to_owned(),
            nodes,
        };
        let all = [
            runtime("3", 3),
            runtime("3.11", 1),
            runtime("3.11.7", 1),
            runtime("3.12", 3),
            runtime("3.12.1", 1),
            runtime("3.12.4", 2),
        ];

        let shown = all.iter().filter(|runtime| is_shown(runtime, &all));

        let shown: Vec<&str> = shown.map(|runtime| runtime.version.as_str()).collect();
        assert_eq!(shown, ["3.11.7", "3.12", "3.12.1", "3.12.4"]);
    }
}
