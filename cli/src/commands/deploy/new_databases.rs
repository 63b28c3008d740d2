//! Keeps the SQLite databases that a new application creates at its first start, wherever they are.

use std::collections::BTreeSet;
use std::time::Duration;

use common::api::ApplicationView;
use common::api::keep::KeepRequest;
use common::id::ApplicationName;
use common::plan::PlanItem;
use tokio::time::Instant;

use crate::commands::keep;
use crate::connection::Connection;
use crate::error::CommandResult;

/// The time in which a node measures a small instance twice, and reports that.
pub(super) const WATCH: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the databases that the instances have created, or create within `timeout`.
pub(super) async fn keep_created(
    connection: &Connection,
    name: &ApplicationName,
    timeout: Duration,
) -> CommandResult {
    let deadline = Instant::now() + timeout;
    let mut ticker = host::ticker(POLL_INTERVAL);
    loop {
        let paths = created(&connection.application(name).await?);
        if !paths.is_empty() {
            return keep_paths(connection, name, paths).await;
        } else if Instant::now() >= deadline {
            return Ok(());
        }
        ticker.tick().await;
    }
}

/// Keeps these databases, with what they hold, and says what that costs.
pub(super) async fn keep_paths(
    connection: &Connection,
    name: &ApplicationName,
    paths: Vec<String>,
) -> CommandResult {
    let listed = paths.join("`, `");
    connection.progress.item(&PlanItem::notice(format!(
        "keeping `{listed}`, where the application has created an SQLite database"
    )));
    let view = connection.application(name).await?;
    keep::change(
        connection,
        name,
        &view,
        KeepRequest {
            paths,
            remove: false,
        },
    )
    .await
}

fn created(view: &ApplicationView) -> Vec<String> {
    let types = view
        .versions
        .iter()
        .filter(|version| version.is_current)
        .flat_map(|version| &version.instance_types);
    let usages = types
        .flat_map(|instance_type| &instance_type.instances)
        .flat_map(|instance| &instance.usage);
    let paths: BTreeSet<&String> = usages.flat_map(|usage| &usage.new_databases).collect();
    let is_new = |path: &&String| {
        !view
            .keep
            .iter()
            .any(|kept| std::path::Path::new(path).starts_with(kept.path()))
    };
    paths.into_iter().filter(is_new).cloned().collect()
}
