//! Certificates of hostnames: the leader gets them in time, and never asks an authority more often than it allows.
//!
//! ```text
//! due ──► does it lead here? ──► the authority ──► KeepCertificate ──► routers
//!               └─ no: look again soon    └─ no: NoteCertificateFailure, a longer pause each time
//!                                              └─ nobody answered: look again soon, too
//! ```
//! The first question costs nothing; the second counts against the authority's limits. If a leader dies between the
//! signature and the log, the next one has the certificate signed again. Due dates follow the wall clock, because the
//! log's time may be ahead of it.

mod acme;
pub(crate) mod dns;
mod hostname;
mod http;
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
use pacemaker_raft::Proposer;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::context::ClusterContext;

pub(crate) use self::acme::read_eab_key;
use self::limits::Limits;
pub(crate) use self::renewal_information::RenewalInformation;
pub(crate) use self::sealed::{for_routers, seal_certificate, seal_eab_key, seal_key};
use super::runner::{AttemptOutcome, Duty};
use pacemaker_core::records::certificates::{Account, Acme, Authority};

/// The name under which the account at an authority is sealed.
const ACCOUNT: &str = "PM_ACME";
/// Hostnames that are looked up or signed for at once. Those that wait for another attempt do not count.
const LOOKUPS_AT_ONCE: usize = 8;
/// The time after which certificates may have become due without a change.
const CLOCK_INTERVAL: Span = Span::seconds(5);
/// The pauses between two lookups of a hostname that does not lead here yet, or two requests for an account. Someone who
/// has just created a DNS record waits for the next one.
const LOOKUP_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

/// Gets and renews certificates; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct CertificateIssuer {
    proposer: Proposer,
    context: ClusterContext,
    permits: Arc<Semaphore>,
    limits: Arc<Mutex<Limits>>,
    /// The last changes to certificates and routes that were seen, and when.
    seen: Option<(Generation, Generation, u64)>,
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
        let (certificates, now) = (state.certificates(), wall_clock());
        let (routes, interval) = (state.routes_generation(), now.0 / CLOCK_INTERVAL.0);
        let seen = Some((certificates.generation, routes, interval));
        // Looking at all hostnames takes long.
        if std::mem::replace(&mut self.seen, seen) == seen {
            return Vec::new();
        }
        let obsolete = state.obsolete_certificates(now).into_iter();
        let removals = obsolete.map(|(name, until)| CertificateTask::Removal(name, until));
        let mut due: Vec<CertificateTask> = removals.collect();
        match &certificates.authority {
            Some(Authority::Acme(acme)) if acme.account.is_none() => {
                due.push(CertificateTask::Account(acme.clone()));
            }
            Some(_) | None => {
                let names = state.due_certificates(now).into_iter();
                due.extend(names.map(|one| CertificateTask::Hostname(one.name)));
            }
        }
        let tasks = due.into_iter();
        tasks.map(|task| (task.clone(), (task, LOOKUP_BACKOFF))).collect()
    }

    async fn attempt(&self, (task, backoff): &mut Self::Task) -> AttemptOutcome {
        let is_done = match task {
            CertificateTask::Account(acme) => self.make_account(acme).await,
            CertificateTask::Hostname(name) => self.ensure_certificate(name).await,
            CertificateTask::Removal(name, until) => {
                let (name, until) = (name.clone(), Some(*until));
                let removal = RemoveCertificate { name, until };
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
            permits: Arc::new(Semaphore::new(LOOKUPS_AT_ONCE)),
            limits: Arc::default(),
            seen: None,
        }
    }

    /// Creates the cluster's account at an authority. Returns false if it must be tried again.
    async fn make_account(&self, acme: &Acme) -> bool {
        let is_wanted = |state: &State| {
            let authority = &state.certificates().authority;
            matches!(authority, Some(Authority::Acme(now)) if now == acme)
        };
        if !self.context.read(is_wanted) {
            return true;
        }
        let (credentials, thumbprint) = match self.create_account(acme).await {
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
        let account = Account { credentials: self.context.sealer.seal(ACCOUNT, &credentials), thumbprint };
        let directory = acme.directory.clone();
        let command = Command::RecordAccount(RecordAccount { directory, account });
        if let Err(rejection) = self.propose(command).await {
            tracing::debug!(%rejection, "dropped a new account: the cluster now uses another authority");
        }
        true
    }

    async fn create_account(&self, acme: &Acme) -> Result<(String, String), String> {
        let external = acme.customer.as_ref();
        let key = external.map(|external| sealed::open_eab_key(&self.context.sealer, external));
        let key = key.transpose().map_err(|error| error_chain(&error))?;
        let created = acme::create_account(acme, key.as_ref()).await;
        created.map_err(|error| error_chain(&error))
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
