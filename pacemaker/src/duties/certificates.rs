//! Certificates of hostnames: the leader gets them in time, and never asks an authority more often than it allows.
//!
//! ```text
//! due ──► does it lead here? ──► the authority ──► KeepCertificate ──► routers
//!               └─ no: look again soon    └─ no: RecordCertificateFailure, a longer pause each time
//!                                              └─ no answer: look again soon, too
//! ```
//! The first question costs nothing; the second counts against the authority's limits. If a leader dies after a
//! certificate was signed and before it is in the log, the next leader orders it again. Due dates follow the wall
//! clock, because the log's time may be ahead of the wall clock.

mod acme;
pub(crate) mod dns;
mod hostname;
mod http;
mod lanes;
mod limits;
pub(crate) mod lookup;
pub(crate) mod own;
pub(crate) mod pem;
mod renewal_information;
mod sealed;

use std::sync::Arc;
use std::time::Duration;

use common::id::Generation;
use common::time::{Span, Timestamp};
use host::{Backoff, error_chain};
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordAccount, Rejection, RemoveCertificate};
use pacemaker_core::records::certificates::{Account, Acme, Authority};
use pacemaker_raft::Proposer;
use pacemaker_views::certificates::due::{due_certificates, obsolete_certificates};
use parking_lot::Mutex;

use crate::context::ClusterContext;

use self::acme::CreatedAccount;
pub(crate) use self::acme::read_eab_key;
use self::lanes::Lanes;
use self::limits::Limits;
pub(crate) use self::renewal_information::RenewalInformation;
pub(crate) use self::sealed::{for_routers, generation_for_routers, seal_certificate, seal_eab_key, seal_key};
use super::runner::{AttemptOutcome, Duty};

/// The name under which the account at an authority is sealed.
const ACCOUNT_SEAL_NAME: &str = "PM_ACME";
/// The time after which certificates may have become due without a change.
const CLOCK_INTERVAL: Span = Span::seconds(5);
/// The pauses between two lookups of a hostname that does not lead here yet, or two requests for an account. Someone
/// who has just created a DNS record waits for the next lookup.
const LOOKUP_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

/// Gets and renews certificates; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct CertificateIssuer {
    proposer: Proposer,
    context: ClusterContext,
    lanes: Arc<Lanes>,
    limits: Arc<Mutex<Limits>>,
    /// The inputs of the last search for due work.
    last_inputs: Option<DueInputs>,
}

/// Everything that can make a certificate due. While it stays the same, there is no new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DueInputs {
    certificates: Generation,
    routes: Generation,
    /// The time, in steps of [`CLOCK_INTERVAL`].
    interval: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CertificateTask {
    /// Create the account at this authority.
    Account(Acme),
    /// Get the certificate of a hostname.
    Hostname(String),
    /// Remove the certificate of this name that expires at this time, because it is not needed.
    Removal(String, Timestamp),
}

impl Duty for CertificateIssuer {
    type Key = CertificateTask;
    /// A task, and the pauses between its attempts.
    type Task = (CertificateTask, Backoff);
    const POLL_DELAY: Duration = Duration::from_millis(300);

    fn due(&mut self, state: &State) -> Vec<(CertificateTask, Self::Task)> {
        let certificates = state.certificates();
        let now = wall_clock();
        let inputs = DueInputs {
            certificates: certificates.generation,
            routes: state.routes_generation(),
            interval: now.0 / CLOCK_INTERVAL.0,
        };
        // Looking at all hostnames takes long, so it is skipped if nothing has changed.
        if self.last_inputs.replace(inputs) == Some(inputs) {
            return Vec::new();
        }

        let mut due: Vec<CertificateTask> = obsolete_certificates(state, now)
            .into_iter()
            .map(|(name, until)| CertificateTask::Removal(name, until))
            .collect();
        match &certificates.authority {
            Some(Authority::Acme(acme)) if acme.account.is_none() => {
                due.push(CertificateTask::Account(acme.clone()));
            }
            Some(_) | None => {
                due.extend(
                    due_certificates(state, now)
                        .into_iter()
                        .map(|certificate| CertificateTask::Hostname(certificate.name)),
                );
            }
        }

        due.into_iter().map(|task| (task.clone(), (task, LOOKUP_BACKOFF))).collect()
    }

    async fn attempt(&self, (task, backoff): &mut Self::Task) -> AttemptOutcome {
        let is_done = match task {
            CertificateTask::Account(acme) => self.make_account(acme).await,
            CertificateTask::Hostname(name) => self.ensure_certificate(name).await,
            CertificateTask::Removal(name, until) => {
                let removal = RemoveCertificate { name: name.clone(), until: Some(*until) };
                if let Err(rejection) = self.propose(Command::RemoveCertificate(removal)).await {
                    tracing::debug!(%rejection, "a certificate had already been removed");
                }
                true
            }
        };

        if is_done { AttemptOutcome::Done } else { AttemptOutcome::RetryAfter(backoff.next_wait()) }
    }
}

impl CertificateIssuer {
    pub(crate) fn new(proposer: &Proposer, context: &ClusterContext) -> Self {
        Self {
            proposer: proposer.clone(),
            context: context.clone(),
            lanes: Arc::default(),
            limits: Arc::default(),
            last_inputs: None,
        }
    }

    /// Creates the cluster's account at an authority. Returns false if it must be tried again.
    async fn make_account(&self, acme: &Acme) -> bool {
        let is_wanted = |state: &State| {
            let authority = &state.certificates().authority;
            matches!(authority, Some(Authority::Acme(current)) if current == acme)
        };
        if !self.context.read(is_wanted) {
            return true;
        }

        let CreatedAccount { credentials, thumbprint } = match self.create_account(acme).await {
            Ok(created) => created,
            Err(error) => {
                tracing::warn!(
                    directory = acme.directory,
                    error,
                    "could not create an account at the authority: trying again"
                );
                let reason = format!("could not create an account there yet: {error}");
                self.record_lookup(&acme.directory, reason, None).await;
                return false;
            }
        };

        let account = Account { credentials: self.context.sealer.seal(ACCOUNT_SEAL_NAME, &credentials), thumbprint };
        let directory = acme.directory.clone();
        let command = Command::RecordAccount(RecordAccount { directory, account });
        if let Err(rejection) = self.propose(command).await {
            tracing::debug!(%rejection, "dropped a new account: the cluster now uses another authority");
        }
        true
    }

    async fn create_account(&self, acme: &Acme) -> Result<CreatedAccount, String> {
        let eab_key = acme
            .customer
            .as_ref()
            .map(|customer| sealed::open_eab_key(&self.context.sealer, customer))
            .transpose()
            .map_err(|error| error_chain(&error))?;
        acme::create_account(acme, eab_key.as_ref()).await.map_err(|error| error_chain(&error))
    }

    /// Proposes a command until the log accepts it, however long that takes: what an authority has signed must not be
    /// signed again.
    async fn propose(&self, command: Command) -> Result<(), Rejection> {
        let mut backoff = LOOKUP_BACKOFF;
        loop {
            match self.proposer.propose(command.clone()).await {
                Ok(outcome) => return outcome.map(drop),
                Err(error) => {
                    tracing::debug!(%error, "could not record a change of a certificate: trying again");
                }
            }
            host::delay(backoff.next_wait()).await;
        }
    }
}
