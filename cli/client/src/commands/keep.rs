//! `pm keep`: makes directories and files of an application persist, and warns about files that do not persist.

use clap::Args;
use common::api::ApplicationView;
use common::api::keep::{CHANGE, KeepRequest};
use common::application::keep::{self, COST_NOTICE};
use common::application::written::{UNLINKABLE_NOTE, path_argument};
use common::id::{ApplicationName, InstanceId, NodeId};
use common::manifest::Notice;
use common::size::ByteSize;
use host::printable;
use serde_json::json;

use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm keep`.
#[derive(Debug, Args)]
pub(crate) struct KeepArguments {
    /// The application.
    application: ApplicationName,
    /// Directories and files below the application's directory, or absolute paths in its image
    /// [default: list the kept ones].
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
        change_kept_paths(connection, name, &view, request).await?;
        view = connection.application(name).await?;
    }

    let result = json!({ "keep": view.keep });
    connection.print(&result, |_| {
        let paths = keep::describe(&view.keep);
        let application_argument = application_argument(&view);
        if arguments.remove {
            format!(
                "The next deployment of `{name}` no longer keeps these paths, unless its manifest does. \
                 Their data stays in the service `kept` (`image-volumes` for an image)."
            )
        } else if view.keep.is_empty() {
            format!("`{name}` keeps no paths; `pm keep {application_argument} PATH` adds one.")
        } else if view.current.is_none() {
            format!("`{name}` keeps {paths} from its next deployment on.")
        } else {
            format!("`{name}` keeps {paths}.")
        }
    })
}

/// Changes the kept paths, and waits for the release that carries their files over.
async fn change_kept_paths(
    connection: &Connection,
    name: &ApplicationName,
    view: &ApplicationView,
    request: KeepRequest,
) -> CommandResult {
    let action = format!("change the kept paths of `{}`", view.name);
    let send = async || connection.change(&CHANGE, view.id, &request, &action).await;
    let changed = when_idle(connection, name, send).await?;

    if let Some(started) = changed.job.as_ref().filter(|started| !started.notices.is_empty()) {
        print_suggestions(connection, &started.notices);
    } else if view.keep.is_empty() && !request.remove {
        connection.inform(&format!("notice: from now on, {COST_NOTICE}"));
    }

    if let Some(started) = changed.job {
        follow(connection, started.job, &action).await?;
        if request.from.is_some() || view.versions.len() > 1 || !view.gone.is_empty() {
            connection.inform(
                "notice: if several instances wrote the same file, the other versions are in `.pm-not-carried-*`, \
                 below `/data/kept` or an image's kept directory",
            );
        }
    }
    Ok(())
}

/// Prints the cluster's notices about kept paths.
pub(crate) fn print_suggestions(connection: &Connection, notices: &[Notice]) {
    for notice in notices.iter().filter(|notice| notice.path == keep::KEY) {
        connection.inform(&format!("notice: {}", notice.message));
    }
}

/// The files that an application has written outside of its kept paths, described for its user.
pub(crate) struct UnkeptFiles {
    /// The name of the application.
    pub(crate) application: String,
    /// A list such as "2 MB to `data`, 12 KB to `db.json`".
    pub(crate) list: String,
    /// The command that keeps the files.
    pub(crate) command: String,
}

/// A line for `pm status` if the current version has written to paths that are not kept.
pub(crate) fn unkept_files(view: &ApplicationView) -> String {
    let Some(UnkeptFiles { list, command, .. }) = describe_unkept_files(view, None) else {
        return String::new();
    };
    let cost = if view.keep.is_empty() { format!(" (then {COST_NOTICE})") } else { String::new() };
    format!(
        "{} has written {list}, which the next deployment or restart may not keep; `{command}` does{cost}\n",
        view.name
    )
}

/// A line for `pm status` for each replaced instance whose data was set aside.
pub(crate) fn set_aside_files(view: &ApplicationView) -> String {
    let application = application_argument(view);
    view.set_aside.iter().map(|files| printable(&files.describe(&application)) + "\n").collect()
}

/// Warns if the application has written files that no backup contains, because they are not kept.
pub(crate) fn warn_that_backups_lack_files(connection: &Connection, view: &ApplicationView) {
    if let Some(UnkeptFiles { application, list, command }) = describe_unkept_files(view, None) {
        connection.warn(format!(
            "`{application}` has written {list}. No backup contains these files until you keep them with `{command}`"
        ));
    }
}

/// Warns if the application has written files that a command in a new instance does not see, because they are not kept.
pub(crate) fn warn_that_commands_lack_files(connection: &Connection, view: &ApplicationView) {
    if let Some(UnkeptFiles { application, list, command }) = describe_unkept_files(view, None) {
        connection.warn(format!(
            "`{application}` has written {list}. One-off commands and the commands of crons run in a new instance, so \
             they do not see these files until you keep them with `{command}`"
        ));
    }
}

/// The unkept files of each application on a node.
pub(crate) async fn unkept_files_on_node(
    connection: &Connection,
    node: NodeId,
    action: &str,
) -> CommandResult<Vec<UnkeptFiles>> {
    let mut applications = connection.client.applications(None, None).await.map_err(connection.failed(action))?;
    applications.retain(|application| application.current_instances().any(|instance| instance.node == node));

    let mut unkept = Vec::new();
    for application in applications {
        // The list of applications does not say what instances have written.
        let detailed = connection.client.application(application.id).await.map_err(connection.failed(action))?;
        unkept.extend(describe_unkept_files(&detailed, Some(node)));
    }
    Ok(unkept)
}

/// Describes the files that the current instances, on one node or on all, have written outside of the kept paths.
fn describe_unkept_files(view: &ApplicationView, node: Option<NodeId>) -> Option<UnkeptFiles> {
    let usages: Vec<_> = view
        .current_instances()
        .filter(|instance| node.is_none_or(|node| node == instance.node))
        .filter_map(|instance| instance.usage.as_ref())
        .collect();
    let sizes = view.unkept_sizes(node);
    if sizes.is_empty() {
        return None;
    }

    let items: Vec<String> = sizes
        .iter()
        .map(|(path, bytes)| {
            let size = ByteSize(*bytes);
            let is_unlinkable = usages.iter().any(|usage| usage.written.is_unlinkable(path));
            let note = if is_unlinkable { UNLINKABLE_NOTE } else { "" };
            format!("{size} to `{path}`{note}")
        })
        .collect();
    let paths: Vec<String> = sizes.keys().map(|path| path_argument(path)).collect();
    let command = format!("pm keep {} {}", application_argument(view), paths.join(" "));
    Some(UnkeptFiles {
        application: view.name.clone(),
        list: printable(&items.join(", ")),
        command: printable(&command),
    })
}
