//! Notices when the machine's address changes while its node runs, and tells the cluster and the heart.
//!
//! ```text
//! the kernel ─► follow ─┬─► the client: the address of this node's pacemaker
//!                       ├─► the heart: the address of its instances
//!                       ├─► the description: tells the pacemakers and routers of the cluster
//!                       └─► the disk: for `pm` on this machine
//! ```
//! Listeners use all addresses, so they need no update.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use host::error_chain;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::address::{AdvertisedAddresses, ConfiguredAddresses};
use crate::membership::Membership;
use crate::settings::Endpoint;

/// How often to check whether the machine still has its address. In between, requests to it are lost.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The same for a machine that lacks the address but has not moved, such as one behind a gateway. Each check may have
/// to resolve its name.
const ELSEWHERE_INTERVAL: Duration = Duration::from_secs(10);

/// Follows the machine's address.
#[derive(Debug)]
pub(crate) struct AddressWatcher {
    /// Tells the cluster.
    pub(crate) membership: Membership,
    /// The addresses in the settings, which never change.
    pub(crate) said: ConfiguredAddresses,
    /// The address at joining; the machine returns to it if possible.
    pub(crate) home: Endpoint,
    /// The current addresses.
    pub(crate) present: AdvertisedAddresses,
    /// Tells the heart, if there is one.
    pub(crate) instance_address: Option<watch::Sender<IpAddr>>,
}

impl AddressWatcher {
    /// Checks the machine's address until the shutdown.
    pub(crate) async fn follow(mut self) -> Result<(), Infallible> {
        let shutdown = self.membership.shutdown.clone();
        shutdown
            .run_until_cancelled(self.look_again_and_again())
            .await;
        Ok(())
    }

    async fn look_again_and_again(&mut self) {
        let mut interval = tokio::time::interval(LOOK_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut had_it = false;
        loop {
            interval.tick().await;
            let (is_lost, moved) = self.look().await;
            if let Some(whereabouts) = moved {
                self.move_to(whereabouts);
            } else if is_lost && self.said.advertise.is_some() {
                if std::mem::take(&mut had_it) {
                    tracing::error!(
                        advertise = %self.present.advertise,
                        instance_address = %self.present.instances,
                        "this machine has lost an address in its settings, so others cannot reach it: correct `advertise` and `instance_address`, and restart the agent"
                    );
                }
                interval.reset_after(ELSEWHERE_INTERVAL);
            }
            had_it |= !is_lost;
        }
    }

    /// Returns whether the machine lacks one of its addresses, and its new ones if it has moved.
    async fn look(&self) -> (bool, Option<AdvertisedAddresses>) {
        let (said, home, present) = (self.said.clone(), self.home.clone(), self.present.clone());
        let pacemakers = self.membership.client.endpoints();
        // Resolving a name may block.
        let looking = tokio::task::spawn_blocking(move || {
            (present.is_lost(), said.moved(&home, &present, &pacemakers))
        });
        match looking.await {
            Ok(found) => found,
            Err(error) => {
                tracing::error!(%error, "could not check this machine's address");
                (false, None)
            }
        }
    }

    fn move_to(&mut self, whereabouts: AdvertisedAddresses) {
        let (api, address) = (
            format!("https://{}", whereabouts.advertise),
            whereabouts.instances,
        );
        tracing::warn!(
            from = %self.present.advertise,
            to = %whereabouts.advertise,
            instances = %address,
            "this machine's address has changed: telling the cluster"
        );
        let membership = &self.membership;
        // Connections from the old address are dead, but would take ten seconds to notice. Replacing the identity,
        // even by the same one, makes the client reconnect.
        let identity = membership.tls.identity();
        if let Err(error) = membership.tls.replace((*identity).clone()) {
            tracing::error!(
                error = error_chain(&error),
                "could not reset the connections to the cluster"
            );
        }
        let former = format!("https://{}", self.present.advertise);
        if let Some(heart) = &self.instance_address {
            heart.send_replace(address);
        }
        let pacemakers = membership.client.endpoints().into_iter();
        let pacemakers = pacemakers.map(|pacemaker| match pacemaker == former {
            true => api.clone(),
            false => pacemaker,
        });
        let pacemakers = pacemakers.collect();
        membership.description.send_modify(|description| {
            description.api = api;
            description.address = address;
        });
        membership.keep_to(pacemakers);
        if self.said.advertise.is_none()
            && let Err(error) = membership
                .directory
                .keep_whereabouts(&whereabouts.advertise)
        {
            tracing::error!(
                error = error_chain(&error),
                "could not save this node's new address"
            );
        }
        self.present = whereabouts;
    }
}
