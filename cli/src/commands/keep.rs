//! `pm keep`: makes directories and files of an application persist, and the warnings about those that do not.

use std::collections::BTreeMap;

use clap::Args;
use common::api::keep::{CHANGE, KeepRequest};
use common::api::{ApplicationView, InstanceView, VersionView};
use common::application::keep::{self, COST_NOTICE};
use common::id::ApplicationName;
use common::manifest::Notice;
use common::size::ByteSize;
use host::printable;
use serde_json::json;

use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::suggestion::{command_with_yes, typed, typed_application};

/// Arguments of `pm keep`.
#[derive(Debug, Args)]
pub(crate) struct KeepArguments {
    /// The application.
    application: ApplicationName,
    /// Directories and files below the application's directory [default: list the kept ones].
    #[arg(value_name = "PATH")]
    paths: Vec<String>,
    /// Stop keeping the paths from the next deployment on. Their data stays in the service `kept`.
    #[arg(long, requires = "paths")]
    remove: bool,
    /// Skip the confirmation prompt, which appears if instances on several machines have written files.
    #[arg(long)]
    yes: bool,
}

/// Changes or lists the kept paths.
pub(crate) async fn run(connection: &Connection, arguments: &KeepArguments) -> CommandResult {
    let name = &arguments.application;
    let mut view = connection.application(name).await?;
    if !arguments.paths.is_empty() {
        change(connection, &view, arguments).await?;
        view = connection.application(name).await?;
    }
    let result = json!({ "keep": view.keep });
    connection.print(&result, |_| {
        let (paths, typed) = (keep::describe(&view.keep), typed_application(&view));
        if arguments.remove {
            format!("The next deployment of `{name}` no longer keeps these paths, unless its manifest does. Their data stays in the service `kept`.")
        } else if view.keep.is_empty() {
            format!("`{name}` keeps no paths; `pm keep {typed} PATH` adds one.")
        } else if view.current.is_none() {
            format!("`{name}` keeps {paths} from its next deployment on.")
        } else {
            format!("`{name}` keeps {paths}.")
        }
    })
}

async fn change(
    connection: &Connection,
    view: &ApplicationView,
    arguments: &KeepArguments,
) -> CommandResult {
    let action = format!("change the kept paths of `{}`", view.name);
    if !arguments.remove && !arguments.yes {
        confirm_several_machines(view, &arguments.paths, &action)?;
    }
    let request = KeepRequest {
        paths: arguments.paths.clone(),
        remove: arguments.remove,
    };
    let send = async || connection.change(&CHANGE, view.id, &request, &action).await;
    let changed = when_idle(connection, &arguments.application, send).await?;
    if view.keep.is_empty() && !arguments.remove {
        let line = format!("notice: from now on, {COST_NOTICE}");
        connection.inform(&line);
    }
    if let Some(started) = changed.job {
        follow(connection, started.job, &action).await?;
        warn_unkept(connection, &arguments.application, Some(view)).await;
    }
    Ok(())
}

/// Asks before files are left behind: only those on one machine are carried over.
fn confirm_several_machines(
    view: &ApplicationView,
    paths: &[String],
    action: &str,
) -> CommandResult {
    let instances: Vec<&InstanceView> = current(view).into_iter().flat_map(instances).collect();
    let Some(first) = instances.first() else {
        return Ok(());
    };
    let has_written = |one: &InstanceView| one.usage.iter().any(|usage| !usage.unkept.is_empty());
    let mut others = instances.iter().filter(|one| one.node != first.node);
    let Some(other) = others.find(|one| has_written(one)) else {
        return Ok(());
    };
    let warning = format!(
        "Only the files on node {} are carried over. Those of instance {} on node {} are deleted; `pm app exec` can copy them first.",
        first.node, other.id, other.node
    );
    let paths: Vec<String> = paths.iter().map(|path| typed(path)).collect();
    let command = format!("keep {} {}", view.name, paths.join(" "));
    let yes_command = command_with_yes(&command, &view.workspace);
    confirm::ask(&warning, &view.name, action, &yes_command)
}

fn instances(version: &VersionView) -> impl Iterator<Item = &InstanceView> {
    version.instance_types.iter().flat_map(|one| &one.instances)
}

/// Prints what the cluster has decided about the paths that a project without a manifest should keep.
pub(crate) fn print_suggestions(connection: &Connection, notices: &[Notice]) {
    for notice in notices.iter().filter(|one| one.path == keep::KEY) {
        let line = format!("notice: {}", notice.message);
        connection.inform(&line);
    }
}

/// A line for `pm status` if the current version has written to paths that are not kept.
pub(crate) fn unkept_files(view: &ApplicationView) -> String {
    let Some(written) = current(view).and_then(|version| written(view, version)) else {
        return String::new();
    };
    let Written { list, command } = written;
    let cost = if view.keep.is_empty() {
        format!(" (then {COST_NOTICE})")
    } else {
        String::new()
    };
    format!(
        "{} has written {list}, which the next deployment or restart does not keep; `{command}` does{cost}\n",
        view.name
    )
}

/// Warns at the end of a job about files that the replaced version has left behind, and those that the new one will.
/// `before` is the application before the job.
pub(crate) async fn warn_unkept(
    connection: &Connection,
    name: &ApplicationName,
    before: Option<&ApplicationView>,
) {
    // The job itself has succeeded, so failures of this extra check are ignored.
    let Ok(view) = connection.application(name).await else {
        return;
    };
    let replaced = before
        .and_then(current)
        .filter(|one| Some(one.number) != view.current);
    let lost_files = replaced.and_then(|version| Some((version.number, written(&view, version)?)));
    let line = if let Some((number, Written { list, command })) = lost_files {
        format!(
            "release {number} had written {list}, which the new instances do not have; to get these files back, run `pm release promote {} {number}` now, then `{command}`",
            typed_application(&view)
        )
    } else {
        unkept_files(&view)
    };
    if !line.is_empty() {
        let line = format!("warning: {}", line.trim_end());
        connection.inform(&line);
    }
}

fn current(view: &ApplicationView) -> Option<&VersionView> {
    view.versions.iter().find(|version| version.is_current)
}

/// Written files, for a message.
struct Written {
    /// "2 MB to `data`, 12 KB to `db.json`".
    list: String,
    /// The command that keeps them.
    command: String,
}

/// The files that the instances of a version have written outside of the paths that the application keeps.
fn written(view: &ApplicationView, version: &VersionView) -> Option<Written> {
    let usages = instances(version).filter_map(|instance| instance.usage.as_ref());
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
    (!sizes.is_empty()).then(|| Written {
        list: printable(&items.join(", ")),
        command: printable(&command),
    })
}
