//! Notices languages and servers that are installed while the node runs.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use common::id::PluginName;

/// The time between two looks at the modification times of some dozen directories.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The versions of each runtime.
type Runtimes = BTreeMap<PluginName, Vec<String>>;

/// Waits until the runtimes that `offered` lists differ from `current`, and returns them.
pub(crate) async fn next_change(
    current: &Runtimes,
    heart_directory: &Path,
    offered: impl Fn() -> Runtimes,
) -> Runtimes {
    let mut ticker = host::aligned_ticker(POLL_INTERVAL);
    let mut had_builder = None;
    loop {
        ticker.tick().await;
        // A search that has failed counts as having found nothing.
        let may_have_changed = host::spawn_blocking(heart::runtimes::search_again).await.unwrap_or_default();
        let has_builder = heart::machine::has_builder(heart_directory);
        let has_builder_changed = had_builder.replace(has_builder) != Some(has_builder);
        if !may_have_changed && !has_builder_changed {
            continue;
        }

        let runtimes = offered();
        if runtimes != *current {
            tracing::info!("found new programs on this machine");
            return runtimes;
        }
    }
}
