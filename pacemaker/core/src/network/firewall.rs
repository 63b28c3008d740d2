//! Changes the network's settings, such as who may reach the ports of instances and databases. Hearts enforce them.

use common::api::network::NetworkChange;
use common::network::{self, Network};
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::network::address_records;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// The most allowed networks. Each is a rule on every node.
const ALLOWED_MAX: usize = 256;

/// Changes the firewall, the encryption, or whether the cluster manages its address records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeNetwork {
    /// The change.
    pub change: NetworkChange,
}

impl LogCommand for ChangeNetwork {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let NetworkChange { is_closed, allow, remove, manages_records, is_encrypted } = &self.change;
        let describe_networks = |verb, networks: &[Network]| {
            (!networks.is_empty()).then(|| format!("{verb} {} in the firewall", network::list(networks)))
        };
        let parts = [
            is_closed
                .map(|is_closed| format!("{} the ports of instances", if is_closed { "closed" } else { "opened" })),
            is_encrypted
                .map(|is_on| format!("turned the encryption between machines {}", if is_on { "on" } else { "off" })),
            describe_networks("allowed", allow),
            describe_networks("removed", remove),
            manages_records.map(|is_on| format!("turned managed address records {}", if is_on { "on" } else { "off" })),
        ];

        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| AuditMessage::cluster(parts.join(", ")))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let NetworkChange { is_closed, allow, remove, manages_records, is_encrypted } = &self.change;
        let mut settings = change.state.network.clone();
        if let Some(unknown) = remove.iter().find(|network| !settings.allowed.contains(network)) {
            return Err(RejectionCode::Invalid
                .with(format!("{unknown} is not among the allowed networks: `pm cluster firewall` lists them")));
        }

        settings.allowed.retain(|network| !remove.contains(network));
        for network in allow {
            if !settings.allowed.contains(network) {
                settings.allowed.push(*network);
            }
            if settings.allowed.len() > ALLOWED_MAX {
                return Err(
                    RejectionCode::LimitExceeded.with(format!("the firewall allows at most {ALLOWED_MAX} networks"))
                );
            }
        }

        settings.is_closed = is_closed.or(settings.is_closed);
        settings.is_encrypted = is_encrypted.or(settings.is_encrypted);
        if let Some(is_on) = manages_records {
            settings.records = is_on.then(|| address_records::records_to_manage(change.state)).transpose()?;
        }

        // Hearts must learn of the change if the ports are closed either before or after it.
        change.renew_firewalls();
        change.state.network = settings;
        change.renew_firewalls();
        Ok(Outcome::Done)
    }
}
