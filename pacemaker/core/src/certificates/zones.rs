//! The DNS zones in which the cluster creates the records that wildcard certificates need.

use common::id::HostPattern;
use serde::{Deserialize, Serialize};

use crate::limits::DNS_ZONES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::certificates::DnsZone;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Sets or removes the provider of a zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDnsZone {
    /// The zone's name.
    pub name: HostPattern,
    /// The access to the zone, which the proposer has tried. None removes the provider.
    pub zone: Option<DnsZone>,
}

impl LogCommand for SetDnsZone {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let name = &self.name;
        Some(AuditMessage::cluster(match &self.zone {
            Some(zone) => format!("set the DNS provider of `{name}` to {}", zone.provider.name()),
            None => format!("removed the DNS provider of `{name}`"),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let name = self.name.as_str();
        let certificates = &mut change.state.certificates;
        let Some(zone) = &self.zone else {
            if certificates.zones.remove(name).is_none() {
                let reason = format!("`{name}` has no DNS provider: `pm domain cert dns` lists the zones");
                return Err(RejectionCode::Invalid.with(reason));
            }
            return Ok(Outcome::Done);
        };

        if certificates.zones.len() >= DNS_ZONES_MAX && !certificates.zones.contains_key(name) {
            let reason = format!("the cluster has {DNS_ZONES_MAX} DNS zones, which is the limit");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }
        certificates.zones.insert(name.to_owned(), zone.clone());

        // Wildcards in the zone need not wait for the end of their pauses.
        let suffix = format!(".{name}");
        let is_covered = |failed: &str| failed.starts_with("*.") && failed.ends_with(&suffix);
        certificates.failures.retain(|failed, _| !is_covered(failed));
        Ok(Outcome::Done)
    }
}
