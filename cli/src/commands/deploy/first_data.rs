//! Finds out where a new application puts its data: keeps the SQLite databases that it creates, corrects guessed paths,
//! and reports the databases that it does not use.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use common::api::keep::KeepRequest;
use common::api::services::SIZES;
use common::api::{ApplicationView, NoQuery};
use common::application::keep::{KeepError, KeptPath, SQLITE_EXTENSIONS};
use common::id::ApplicationName;
use common::plan::PlanItem;
use project::Needs;
use tokio::time::Instant;

use super::needs;
use crate::commands::keep;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::suggestion::typed_application;

/// The longest wait for new databases: enough for a node to measure a small instance twice, and report it.
const WATCH: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps what the instances have created. Waits a moment for that if the project may create a database.
pub(super) async fn keep_created(
    connection: &Connection,
    name: &ApplicationName,
    needs: &Needs,
) -> CommandResult {
    let deadline = Instant::now() + WATCH;
    let mut ticker = host::ticker(POLL_INTERVAL);
    loop {
        let request = created(&connection.application(name).await?, &needs.guessed_paths);
        if !request.paths.is_empty() {
            return keep_supported(connection, name, request).await;
        } else if !(needs.may_create_database || needs.hides_its_files)
            || Instant::now() >= deadline
        {
            return Ok(());
        }
        ticker.tick().await;
    }
}

/// Keeps the paths. If that fails, keeps at least the paths that a cluster supports during an upgrade.
async fn keep_supported(
    connection: &Connection,
    name: &ApplicationName,
    request: KeepRequest,
) -> CommandResult {
    let mut plain = KeepRequest {
        instead_of: Vec::new(),
        ..request.clone()
    };
    plain
        .paths
        .retain(|path| !(path.starts_with('/') && is_database(path)));
    let has_fallback = plain != request && !plain.paths.is_empty();
    let kept = keep_paths(connection, name, request).await;
    if kept.is_err() && has_fallback {
        keep_paths(connection, name, plain).await?;
    }
    kept
}

fn is_database(path: &str) -> bool {
    SQLITE_EXTENSIONS
        .iter()
        .any(|ending| path.ends_with(ending))
}

/// Keeps these paths with their present files, and prints the consequences.
pub(super) async fn keep_paths(
    connection: &Connection,
    name: &ApplicationName,
    request: KeepRequest,
) -> CommandResult {
    let paths = request.paths.join("`, `");
    let notice = if request.instead_of.is_empty() {
        format!("keeping `{paths}`, where the application stores data")
    } else {
        format!(
            "keeping `{paths}`, which the application has created, instead of `{}`",
            request.instead_of.join("`, `")
        )
    };
    connection.progress.item(&PlanItem::notice(notice));
    let view = connection.application(name).await?;
    keep::change(connection, name, &view, request).await
}

/// The request for the new databases, and for the paths that are used instead of `guessed` ones.
fn created(view: &ApplicationView, guessed: &BTreeSet<String>) -> KeepRequest {
    let current = view.versions.iter().filter(|version| version.is_current);
    let instances = current
        .flat_map(|version| &version.instance_types)
        .flat_map(|spec| &spec.instances);
    let (mut paths, mut instead_of) = (BTreeSet::new(), BTreeSet::new());
    for usage in instances.flat_map(|instance| &instance.usage) {
        paths.extend(usage.new_databases.iter().cloned());
        for (kept, actual) in &usage.misplaced {
            if guessed.contains(kept.trim_end_matches('/')) {
                paths.insert(actual.clone());
                // A directory may be empty only because nothing has been uploaded yet.
                if is_database(kept) {
                    instead_of.insert(kept.clone());
                }
            }
        }
    }
    paths.retain(|path| {
        !view
            .keep
            .iter()
            .any(|kept| Path::new(path).starts_with(kept.path()))
    });
    KeepRequest {
        instead_of: instead_of.into_iter().collect(),
        ..request_for(paths.into_iter().collect())
    }
}

/// The request for databases that a node has found. Older pacemakers get no field that they would refuse.
pub(super) fn request_for(paths: Vec<String>) -> KeepRequest {
    let is_unusual =
        |path: &String| matches!(KeptPath::in_image(path), Err(KeepError::FileInImage(_)));
    KeepRequest {
        are_found: paths.iter().any(is_unusual),
        paths,
        remove: false,
        instead_of: Vec::new(),
    }
}

/// Keeps the databases of a first release that no `pm` has watched, before the second one replaces its instances.
pub(super) async fn keep_missed(
    connection: &Connection,
    name: &ApplicationName,
    view: &ApplicationView,
) -> CommandResult {
    let request = created(view, &BTreeSet::new());
    if view.previous.is_some() || request.paths.is_empty() || connection.review.is_dry_run {
        return Ok(());
    }
    keep_paths(connection, name, request).await
}

/// A warning for each database that has had no connection.
pub(super) async fn unused_databases(
    connection: &Connection,
    name: &ApplicationName,
) -> CommandResult<Vec<String>> {
    let (view, action) = (connection.application(name).await?, "check the databases");
    let sizes = connection.client.get(&SIZES, view.id, &NoQuery {}).await;
    let sizes = sizes.map_err(connection.failed(action))?;
    let mut warnings = Vec::new();
    for service in sizes
        .iter()
        .filter(|size| size.is_unused)
        .map(|size| &size.name)
    {
        let settings = needs::settings(connection, &view, action).await?;
        let own = settings
            .iter()
            .filter(|setting| setting.service_name() == Some(service.as_str()));
        let variables: Vec<&str> = own.map(|setting| setting.name.as_str()).collect();
        warnings.push(format!(
            "the database `{service}` has had no connection so far. Unless the application connects later, it does not use {}: `pm status {}` shows whether it writes to files instead",
            variables.join(", "),
            typed_application(&view)
        ));
    }
    Ok(warnings)
}
