//! Notices when the machine's address changes while its node runs, and tells the cluster and the heart.
//!
//! ```text
//! the kernel ─► follow ─┬─► the client: the address of this node's pacemaker
//!                       ├─► the heart: the address of its instances
//!                       ├─► the description: tells the pacemakers and routers of the cluster
//!                       └─► the disk: for `pm` on this machine
//! ```
//! Listeners use all addresses, so they need no update.

use std::net::IpAddr;
use std::time::Duration;

use host::error_chain;
use tokio::sync::watch;

use crate::address::{AdvertisedAddresses, ConfiguredAddresses};
use crate::membership::Membership;
use crate::settings::Endpoint;

/// How often to check whether the machine still has its address. In between, requests to it are lost.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for a machine that lacks the address but has not moved, such as a machine behind a gateway. Each check
/// may have to resolve its name.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Follows the machine's address.
#[derive(Debug)]
pub(crate) struct AddressWatcher {
    /// Tells the cluster.
    pub(crate) membership: Membership,
    /// The addresses in the settings, which never change.
    pub(crate) configured: ConfiguredAddresses,
    /// The address at joining; the machine returns to it if possible.
    pub(crate) original: Endpoint,
    /// The current addresses.
    pub(crate) current: AdvertisedAddresses,
    /// Sends the new address for instances to the heart, if the node has a heart.
    pub(crate) instance_address: Option<watch::Sender<IpAddr>>,
}

/// The result of checking the machine's addresses.
#[derive(Debug)]
struct AddressCheck {
    /// True if the machine lacks one of its addresses.
    is_lost: bool,
    /// The new addresses, if the machine has moved.
    new_addresses: Option<AdvertisedAddresses>,
}

impl AddressWatcher {
    /// Checks the machine's address until the shutdown.
    pub(crate) async fn follow(mut self) -> Result<(), !> {
        let shutdown = self.membership.shutdown.clone();
        shutdown.run_until_cancelled(self.poll_loop()).await;
        Ok(())
    }

    async fn poll_loop(&mut self) {
        let mut interval = host::aligned_ticker(POLL_INTERVAL);
        let mut had_address = false;

        loop {
            interval.tick().await;
            let AddressCheck { is_lost, new_addresses } = self.check().await;
            if let Some(addresses) = new_addresses {
                self.move_to(addresses);
            } else if is_lost && self.configured.advertise.is_some() {
                if std::mem::take(&mut had_address) {
                    tracing::error!(
                        advertise = %self.current.advertise,
                        instance_address = %self.current.instances,
                        "this machine has lost an address in its settings, so others cannot reach it: \
                         correct `advertise` and `instance_address`, and restart the agent"
                    );
                }
                interval.reset_after(SLOW_POLL_INTERVAL);
            }
            had_address |= !is_lost;
        }
    }

    async fn check(&self) -> AddressCheck {
        let configured = self.configured.clone();
        let original = self.original.clone();
        let current = self.current.clone();
        let pacemakers = self.membership.client.endpoints();

        // Resolving a name may block.
        let task = host::spawn_blocking(move || AddressCheck {
            is_lost: current.is_lost(),
            new_addresses: configured.detect_change(&original, &current, &pacemakers),
        });
        match task.await {
            Ok(check) => check,
            Err(error) => {
                tracing::error!(%error, "could not check this machine's address");
                AddressCheck { is_lost: false, new_addresses: None }
            }
        }
    }

    fn move_to(&mut self, addresses: AdvertisedAddresses) {
        let api = format!("https://{}", addresses.advertise);
        let address = addresses.instances;
        tracing::warn!(
            from = %self.current.advertise,
            to = %addresses.advertise,
            instances = %address,
            "this machine's address has changed: telling the cluster"
        );

        let membership = &self.membership;
        // Connections from the old address are dead, but would take ten seconds to notice. Replacing the identity,
        // even by an equal copy, makes the client reconnect.
        let identity = membership.tls.identity();
        if let Err(error) = membership.tls.replace((*identity).clone()) {
            tracing::error!(error = error_chain(&error), "could not reset the connections to the cluster");
        }

        let previous = format!("https://{}", self.current.advertise);
        if let Some(heart) = &self.instance_address {
            heart.send_replace(address);
        }
        let pacemakers = membership
            .client
            .endpoints()
            .into_iter()
            .map(|pacemaker| if pacemaker == previous { api.clone() } else { pacemaker })
            .collect();
        membership.description.send_modify(|description| {
            description.api = api;
            description.address = address;
        });
        membership.set_pacemakers(pacemakers);

        if self.configured.advertise.is_none()
            && let Err(error) = membership.directory.save_endpoint(&addresses.advertise)
        {
            tracing::error!(error = error_chain(&error), "could not save this node's new address");
        }
        self.current = addresses;
    }
}
