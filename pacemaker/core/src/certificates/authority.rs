//! The authority that signs certificates automatically.

use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::certificates::{Account, Authority};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

/// Sets the authority that signs certificates for the hostnames of applications, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAuthority {
    /// The authority, without an account. The cluster always creates an account, because an earlier one may be lost.
    pub authority: Option<Authority>,
    /// The proposer's wall clock, because the log's time may be ahead.
    #[serde(default)]
    pub at: Timestamp,
}

/// Records the account that an authority created for the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordAccount {
    /// The directory URL of the authority.
    pub directory: String,
    /// The new account.
    pub account: Account,
}

impl LogCommand for SetAuthority {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(match &self.authority {
            Some(Authority::Acme(acme)) => {
                format!("set the certificate authority to {}", acme.directory)
            }
            Some(Authority::Own(_)) => "set the certificate authority to the cluster itself".to_owned(),
            None => "turned off automatic certificates".to_owned(),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Some(Authority::Acme(acme)) = &self.authority {
            check_text("the URL of an authority", &acme.directory)?;
            if let Some(email) = &acme.email {
                check_text("an e-mail address", email)?;
            }
            if let Some(external) = &acme.customer {
                check_text("the id of a key", &external.key_id)?;
            }
        }

        let index = change.index();
        let certificates = &mut change.state.certificates;
        let before = std::mem::replace(&mut certificates.authority, self.authority.clone());
        let name = |authority: &Option<Authority>| authority.as_ref().map(Authority::name);
        if name(&before) != name(&self.authority) {
            certificates.first_signed.clear();
        }
        if let Some(Authority::Own(own_ca)) = before {
            certificates.former_own = Some(own_ca);
        }

        certificates.known.retain(|_, certificate| self.at < certificate.until);
        certificates.generation = index;
        // The cause of earlier failures may be gone.
        certificates.failures.clear();
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordAccount {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let index = change.index();
        let certificates = &mut change.state.certificates;
        let Some(Authority::Acme(acme)) = &mut certificates.authority else {
            return Err(stale());
        };
        if acme.directory != self.directory || acme.account.is_some() {
            return Err(stale());
        }

        acme.account = Some(self.account.clone());
        certificates.failures.remove(&self.directory);
        certificates.generation = index;
        Ok(Outcome::Done)
    }
}

fn stale() -> Rejection {
    RejectionCode::Stale.with("another authority signs certificates now, or the cluster already has an account there")
}
