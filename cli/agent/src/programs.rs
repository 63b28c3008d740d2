//! Notices languages and servers that are installed while the node runs.

use std::collections::BTreeMap;
use std::time::Duration;

use common::id::PluginName;

/// The time between two looks at the modification times of some dozen directories.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The versions of each runtime.
type Runtimes = BTreeMap<PluginName, Vec<String>>;

/// Waits until this machine offers other runtimes than the `known` ones, and returns them. `offered` lists them.
pub(crate) async fn next_change(known: &Runtimes, offered: impl Fn() -> Runtimes) -> Runtimes {
    let mut ticker = host::aligned_ticker(POLL_INTERVAL);
    loop {
        ticker.tick().await;
        let search = host::spawn_blocking(heart::runtimes::search_again);
        if let Some(offered) = search.await.unwrap_or_default().then(&offered)
            && offered != *known
        {
            tracing::info!("found new programs on this machine");
            return offered;
        }
    }
}
