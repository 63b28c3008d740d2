//! Holds back a table that has passwords or logins until the router has the key that checks them.
//!
//! The key arrives with the certificates, through another watch. It is saved before the gate opens, and a table is
//! saved after that, so a restart finds the key too.

use std::time::Duration;

use common::routing_table::{Route, RoutingTable};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connections::keyring::Keyring;

/// The delay before a table is fetched again. It is short, because it also delays a shutdown.
const KEY_WAIT: Duration = Duration::from_secs(1);

/// Open while requests can use the key.
#[derive(Debug)]
pub(crate) struct KeyGate(watch::Sender<bool>);

impl KeyGate {
    pub(super) fn closed() -> Self {
        Self(watch::Sender::new(false))
    }

    /// Opens or closes the gate. Requests must already use `keyring`.
    pub(crate) fn update(&self, keyring: &Keyring) {
        self.0.send_replace(keyring.rule_key.is_some());
    }

    /// True if `table` may be used. Waits briefly for a missing key.
    pub(super) async fn admits(&self, table: &RoutingTable) -> bool {
        let has_key = *self.0.borrow();
        if has_key || !needs_key(table) {
            return true;
        }

        let mut changes = self.0.subscribe();
        let arrival = async move { changes.wait_for(|has_key| *has_key).await.is_ok() };
        timeout(KEY_WAIT, arrival).await.unwrap_or(false)
    }
}

fn needs_key(table: &RoutingTable) -> bool {
    let has_guards = |route: &Route| !route.rules.restrictions.guards.is_empty();
    table.routes.values().any(|route| route.any(&has_guards))
}
