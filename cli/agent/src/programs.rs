//! Notices languages and servers that are installed while the node runs.

use std::collections::BTreeMap;
use std::time::Duration;

use common::id::PluginName;
use heart::config::Isolation;

/// The time between two looks at the modification times of some dozen directories.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The versions of each runtime.
type Runtimes = BTreeMap<PluginName, Vec<String>>;

/// Waits until this machine offers other runtimes than the `known` ones, and returns them.
pub(crate) async fn next_change(known: &Runtimes, isolation: Isolation) -> Runtimes {
    let mut ticker = host::aligned_ticker(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        let search = tokio::task::spawn_blocking(move || {
            heart::runtimes::search_again().then(|| heart::runtimes::offered(isolation))
        });
        if let Ok(Some(offered)) = search.await
            && offered != *known
        {
            tracing::info!("found new programs on this machine");
            return offered;
        }
    }
}
