//! Obstacles that waiting does not remove. The leader fetches a missing extension where that is safe, and otherwise
//! fails the job.

use std::io;
use std::time::{Duration, Instant};

use common::manifest::service::Server;
use common::toolchain::tools::FIRST_COMPLETE_VERSION;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RejectionCode, UpgradeServer};
use pacemaker_core::lookups::managed_servers::ServerState;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::toolchains::servers;

use super::servers::ManagedService;
use super::term_proposer::TermProposer;

/// The most failed starts of its new server that a job waits through. The first failure may be that of an earlier job.
const FAILED_STARTS_MAX: u32 = 3;
/// The most times that a busy server may refuse a fetch. Attempts are a second apart, and most backups end sooner.
const BUSY_REFUSALS_MAX: u32 = 300;

/// The time limit for a service that the cluster is not working on. It is long enough to restart a machine.
const WAIT_LIMIT: Duration = Duration::from_mins(10);

/// The time that a job has waited for its services. A new leader counts from the start.
#[derive(Debug, Default)]
pub(super) struct Wait {
    since: Option<Instant>,
}

impl Wait {
    /// Counts a failed attempt. Returns the job's failure once it has waited for too long.
    pub(super) fn count(&mut self, now: Instant, reason: &str) -> Option<String> {
        let since = *self.since.get_or_insert(now);
        let minutes = WAIT_LIMIT.as_secs() / 60;

        (now.duration_since(since) >= WAIT_LIMIT)
            .then(|| format!("{reason}; gave up after {minutes} minutes: repeat your command once that is fixed"))
    }
}

/// An error that fails the job, because another attempt would have the same result.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct PermanentError(pub(super) String);

impl PermanentError {
    pub(super) fn is_in(error: &io::Error) -> bool {
        matches!(error.get_ref(), Some(inner) if inner.is::<Self>())
    }
}

impl From<PermanentError> for io::Error {
    fn from(error: PermanentError) -> Self {
        Self::other(error)
    }
}

/// An extension that the programs of a managed server lack.
#[derive(Debug, thiserror::Error)]
#[error("its server lacks the extension `{name}`")]
pub(super) struct MissingExtension {
    pub(super) name: String,
    /// The server's major version.
    pub(super) major: u32,
    /// The Debian package with the extension.
    pub(super) package: String,
    /// False if the server runs its node's programs.
    pub(super) has_toolchain: bool,
}

/// A job's attempts for the managed server of one service. A new leader tries again from the start.
#[derive(Debug, Default)]
pub(super) struct ServerAttempts {
    failed_starts: u32,
    busy_refusals: u32,
    has_ordered_fetch: bool,
}

impl ServerAttempts {
    /// Returns an error while the server gets its toolchain, and a permanent error if it cannot be started.
    pub(super) fn check(&mut self, managed: &ManagedService<'_>, kind: &Server) -> io::Result<()> {
        if self.has_ordered_fetch && is_upgrading(managed) {
            return Err(fetch_in_progress());
        }

        if let Err(ServerState::Failed(reason)) = managed.running(kind) {
            self.failed_starts += 1;
            if self.failed_starts >= FAILED_STARTS_MAX {
                return Err(PermanentError(reason).into());
            }
        }
        Ok(())
    }

    /// Orders a toolchain with an extension, as `pm service upgrade` does. Returns why the job waits or fails.
    pub(super) async fn fetch(
        &mut self,
        managed: &ManagedService<'_>,
        missing: &MissingExtension,
        proposer: &TermProposer,
    ) -> io::Error {
        let fail = |cause: &str| {
            let advice = managed.replica.read(|state| advice(state, managed, missing));
            io::Error::from(PermanentError(format!("{missing}, and {cause}: {advice}")))
        };

        if is_upgrading(managed) {
            return fetch_in_progress();
        }
        if self.has_ordered_fetch {
            return match managed.replica.read(|state| upgrade_failure(state, managed)) {
                Some(reason) => fail(&format!("could not get a toolchain with it ({reason})")),
                None => fail("its new toolchain lacks it too"),
            };
        }
        let Some(major) = managed.replica.read(|state| safe_major(state, managed, missing)) else {
            return fail("runs the PostgreSQL of its machine");
        };

        let service = managed.service.name.clone();
        let upgrade = UpgradeServer { application: managed.owner, service, undo: false, to: Some(major) };
        match proposer.propose(Command::UpgradeServer(upgrade)).await {
            Ok(Ok(_)) => {
                self.has_ordered_fetch = true;
                fetch_in_progress()
            }
            Ok(Err(rejection)) if rejection.code == RejectionCode::Busy && self.busy_refusals < BUSY_REFUSALS_MAX => {
                self.busy_refusals += 1;
                io::Error::other(format!("{missing}, and cannot get it yet: {}", rejection.message))
            }
            Ok(Err(rejection)) => fail(&format!("could not get a toolchain with it ({})", rejection.message)),
            Err(error) => io::Error::other(error),
        }
    }
}

fn fetch_in_progress() -> io::Error {
    io::Error::other("its server is getting a toolchain with the extensions: it makes a backup, and then restarts")
}

fn is_upgrading(managed: &ManagedService<'_>) -> bool {
    managed.replica.read(|state| {
        state.server_of(managed.owner, &managed.service.name).is_some_and(|server| server.upgrade.is_some())
    })
}

/// Why the last upgrade of a server failed.
fn upgrade_failure(state: &State, managed: &ManagedService<'_>) -> Option<String> {
    let server = state.server_of(managed.owner, &managed.service.name)?;
    server.backups.values().find_map(|backups| backups.ended.as_ref()?.failure.clone())
}

/// The major version that the cluster may fetch without asking. Only the owner takes a database that has served a
/// release away from its node's programs, which may have other extensions and locales.
fn safe_major(state: &State, managed: &ManagedService<'_>, missing: &MissingExtension) -> Option<u32> {
    if missing.has_toolchain {
        return Some(missing.major);
    }

    let owner = state.applications().get(&managed.owner)?;
    let has_run = owner.current.is_some() || owner.previous.is_some();
    let major = missing.major.max(FIRST_COMPLETE_VERSION);
    let is_allowed = managed.service.version.is_none_or(|wanted| wanted == major);
    (!has_run && is_allowed && has_toolchain_with(state, missing)).then_some(major)
}

/// True if the cluster can fetch a toolchain with an extension.
fn has_toolchain_with(state: &State, missing: &MissingExtension) -> bool {
    suitable_nodes::has_toolchains(state)
        && servers::request(std::slice::from_ref(&missing.name), missing.major).is_some()
}

/// The next step for an extension that the cluster did not get.
fn advice(state: &State, managed: &ManagedService<'_>, missing: &MissingExtension) -> String {
    let application = state.application_argument(managed.owner);
    let service = &managed.service.name;
    let install = format!("run `apt-get install {}` on the server's machine", missing.package);

    match (missing.has_toolchain, has_toolchain_with(state, missing)) {
        (true, true) => "repeat your command to fetch it again".to_owned(),
        (true, false) => format!(
            "{install}, and add a new service, which uses that PostgreSQL: \
             `pm service create {application} NAME --plugin postgres --extension {}`",
            missing.name
        ),
        (false, true) => format!(
            "{install}, or `pm service upgrade {application} {service} --to {}`, and try again",
            missing.major.max(FIRST_COMPLETE_VERSION)
        ),
        (false, false) => format!("{install}, and try again"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_at_the_limit_although_its_reason_changes() {
        let start = Instant::now();
        let mut wait = Wait::default();

        let first = wait.count(start, "its server is starting");
        let second = wait.count(start + WAIT_LIMIT / 2, "its server is not running");
        let last = wait.count(start + WAIT_LIMIT, "its server is starting");

        assert_eq!((first, second), (None, None));
        assert_eq!(
            last.unwrap(),
            "its server is starting; gave up after 10 minutes: repeat your command once that is fixed"
        );
    }
}
