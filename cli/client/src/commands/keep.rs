//! `pm keep`: makes directories and files of an application persist, and the warnings about those that do not.

use std::collections::BTreeMap;

use clap::Args;
use common::api::keep::{CHANGE, KeepRequest};
use common::api::{ApplicationView, InstanceView};
use common::application::keep::{self, COST_NOTICE};
use common::id::{ApplicationName, InstanceId, NodeId};
use common::manifest::Notice;
use common::size::ByteSize;
use common::text::typed;
use host::printable;
use serde_json::json;

use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::suggestion::typed_application;

/// Arguments of `pm keep`.
#[derive(Debug, Args)]
pub(crate) struct KeepArguments {
    /// The application.
    application: ApplicationName,
    /// Directories and files below the application's directory, or absolute paths in its image [default: list the kept ones].
    #[arg(value_name = "PATH")]
    paths: Vec<String>,
    /// Stop keeping the paths from the next deployment on. Their data stays in the service `kept` or `image-volumes`.
    #[arg(long, requires = "paths", conflicts_with = "from")]
    remove: bool,
    /// Use this instance's version of the files that several instances have written. The others are set aside.
    #[arg(long, value_name = "INSTANCE", requires = "paths")]
    from: Option<InstanceId>,
}

/// Changes or lists the kept paths.
pub(crate) async fn run(connection: &Connection, arguments: &KeepArguments) -> CommandResult {
    let name = &arguments.application;
    let mut view = connection.application(name).await?;
    if !arguments.paths.is_empty() {
        let request = KeepRequest {
            are_found: false,
            from: arguments.from,
            paths: arguments.paths.clone(),
            remove: arguments.remove,
            instead_of: Vec::new(),
        };
        change(connection, name, &view, request).await?;
        view = connection.application(name).await?;
    }
    let result = json!({ "keep": view.keep });
    connection.print(&result, |_| {
        let (paths, typed) = (keep::describe(&view.keep), typed_application(&view));
        if arguments.remove {
            format!("The next deployment of `{name}` no longer keeps these paths, unless its manifest does. Their data stays in the service `kept` (`image-volumes` for an image).")
        } else if view.keep.is_empty() {
            format!("`{name}` keeps no paths; `pm keep {typed} PATH` adds one.")
        } else if view.current.is_none() {
            format!("`{name}` keeps {paths} from its next deployment on.")
        } else {
            format!("`{name}` keeps {paths}.")
        }
    })
}

/// Changes the kept paths, and waits for the release that carries their files over.
async fn change(
    connection: &Connection,
    name: &ApplicationName,
    view: &ApplicationView,
    request: KeepRequest,
) -> CommandResult {
    let action = format!("change the kept paths of `{}`", view.name);
    let send = async || connection.change(&CHANGE, view.id, &request, &action).await;
    let changed = when_idle(connection, name, send).await?;
    if let Some(started) = changed.job.as_ref().filter(|one| !one.notices.is_empty()) {
        print_suggestions(connection, &started.notices);
    } else if view.keep.is_empty() && !request.remove {
        let line = format!("notice: from now on, {COST_NOTICE}");
        connection.inform(&line);
    }
    if let Some(started) = changed.job {
        follow(connection, started.job, &action).await?;
        if request.from.is_some() || view.versions.len() > 1 || !view.gone.is_empty() {
            connection.inform("notice: if several instances wrote the same file, the other versions are in `.pm-not-carried-*`, below `/data/kept` or an image's kept directory");
        }
    }
    Ok(())
}

/// The instances of the current version.
pub(crate) fn current_instances(view: &ApplicationView) -> impl Iterator<Item = &InstanceView> {
    let current = view.versions.iter().filter(|version| version.is_current);
    let types = current.flat_map(|version| &version.instance_types);
    types.flat_map(|instance_type| &instance_type.instances)
}

/// Prints the cluster's notices about kept paths.
pub(crate) fn print_suggestions(connection: &Connection, notices: &[Notice]) {
    for notice in notices.iter().filter(|one| one.path == keep::KEY) {
        let line = format!("notice: {}", notice.message);
        connection.inform(&line);
    }
}

/// A line for `pm status` if the current version has written to paths that are not kept.
pub(crate) fn unkept_files(view: &ApplicationView) -> String {
    let Some((list, command)) = written(view, None) else {
        return String::new();
    };
    let cost = if view.keep.is_empty() { format!(" (then {COST_NOTICE})") } else { String::new() };
    format!(
        "{} has written {list}, which the next deployment or restart may not keep; `{command}` does{cost}\n",
        view.name
    )
}

/// The name of each application with unkept files on a node, with the list and the command of [`written`].
pub(crate) async fn written_on_node(
    connection: &Connection,
    node: NodeId,
    action: &str,
) -> CommandResult<Vec<(String, String, String)>> {
    let applications = connection.client.applications(None, None).await;
    let mut applications = applications.map_err(connection.failed(action))?;
    applications.retain(|listed| current_instances(listed).any(|instance| instance.node == node));
    let mut found = Vec::new();
    for listed in applications {
        // The list does not say what instances have written.
        let detailed = connection.client.application(listed.id).await;
        let files = written(&detailed.map_err(connection.failed(action))?, Some(node));
        found.extend(files.map(|(list, command)| (listed.name, list, command)));
    }
    Ok(found)
}

/// Describes the files that the current instances, on one node or on all, have written outside of the kept paths.
/// Returns a list such as "2 MB to `data`, 12 KB to `db.json`", and the command that keeps them.
pub(crate) fn written(view: &ApplicationView, node: Option<NodeId>) -> Option<(String, String)> {
    let usages = current_instances(view)
        .filter(|instance| node.is_none_or(|node| node == instance.node))
        .filter_map(|instance| instance.usage.as_ref());
    let mut sizes: BTreeMap<&str, u64> = BTreeMap::new();
    for files in usages.flat_map(|usage| &usage.unkept) {
        let path = std::path::Path::new(&files.path);
        if !view.keep.iter().any(|kept| path.starts_with(kept.path())) {
            let size = sizes.entry(&files.path).or_default();
            *size = size.saturating_add(files.bytes);
        }
    }
    let items = sizes.iter().map(|(path, bytes)| {
        let size = ByteSize(*bytes);
        format!("{size} to `{path}`")
    });
    let paths = sizes.keys().map(|path| match path.strip_prefix('-') {
        Some(_) => typed(&format!("./{path}")),
        None => typed(path),
    });
    let (items, paths): (Vec<String>, Vec<String>) = (items.collect(), paths.collect());
    let command = format!("pm keep {} {}", typed_application(view), paths.join(" "));
    (!sizes.is_empty()).then(|| (printable(&items.join(", ")), printable(&command)))
}
