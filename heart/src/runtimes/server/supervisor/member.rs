//! The state that the parts of a supervisor share: its role, its lease and its status.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::replication::{CopyStage, ServerDuty, ServerRole, ServerStage, ServerStatus};
use common::time::Span;
use host::{error_chain, remove_if_present, sync_directory, write_private};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use tokio::sync::watch;
use tokio_postgres::Client;

use super::choice::{PROVEN_FILE, SettingsChoice};
use crate::machine::clock::BootTime;
use crate::runtimes::server::listening::free_address;
use crate::runtimes::server::pause::{self, PAUSE_POLL_INTERVAL};
use crate::runtimes::server::postgres::{self, LIVE_DIRECTORY, major_of_data};
use crate::runtimes::server::{ServerSettings, log};

/// The file with the role, next to the data.
pub(super) const ROLE_FILE: &str = "role.json";
/// The file that makes a primary serve without a lease, until the leader has recorded that it is alone.
pub(super) const FORCED_FILE: &str = "forced";
/// The end of a lease that does not expire.
pub(super) const FOREVER: BootTime = BootTime(u64::MAX);

/// One server of a database.
pub(super) struct Member {
    pub(super) settings: ServerSettings,
    /// The address of its PostgreSQL.
    pub(super) local: SocketAddr,
    /// None while a new standby waits for its first role. Receivers are only notified if the duty changes.
    pub(super) role: watch::Sender<Option<ServerRole>>,
    pub(super) access: watch::Sender<Access>,
    pub(super) condition: watch::Sender<Condition>,
    /// The settings that users have chosen.
    pub(super) choice: Mutex<SettingsChoice>,
}

/// The conditions for letting clients through.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Access {
    pub(super) is_primary: bool,
    /// True once PostgreSQL accepts writes, and its indexes are usable.
    pub(super) is_ready: bool,
    /// The end of the lease.
    pub(super) until: BootTime,
}

/// The facts that the status is made of.
#[derive(Clone, Debug, Default)]
pub(super) struct Condition {
    pub(super) stage: ServerStage,
    /// Why the last attempt to take or carry out the role failed.
    pub(super) failure: Option<String>,
    pub(super) disk_error: Option<String>,
    /// The end of the last lease that this server has granted as a standby.
    pub(super) granted_until: BootTime,
    pub(super) copy: Option<CopyStage>,
    /// True while the leader has not given this server the turn to copy.
    pub(super) must_delay_copy: bool,
}

impl Access {
    pub(super) fn is_open(&self) -> bool {
        self.is_primary && self.is_ready && BootTime::now() < self.until
    }

    /// The same server in a new role, in which it has no lease yet.
    fn in_role(self, role: Option<&ServerRole>) -> Self {
        let is_primary = role.is_some_and(|role| role.duty.is_primary());
        let is_single = role.is_some_and(|role| role.duty == ServerDuty::Single);
        Self { is_primary, is_ready: self.is_ready && is_primary, until: if is_single { FOREVER } else { BootTime(0) } }
    }
}

impl Member {
    /// Reads the stored role. A server that `joins` a primary ignores a role from a time when it was the only server.
    pub(super) fn load(settings: ServerSettings, joins: bool) -> io::Result<Self> {
        let stored: ServerRole = match fs::read(settings.data.join(ROLE_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => ServerRole::default(),
            text => serde_json::from_slice(&text?)?,
        };

        // The last supervisor may have granted a lease a moment ago.
        let granted_until = grant_expiry(stored.lease);
        let is_outdated = joins && stored.duty == ServerDuty::Single;
        let role = if is_outdated { None } else { Some(stored) };

        // Without a readable file, the server goes back to our defaults.
        let proven = fs::read(settings.data.join(PROVEN_FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());

        Ok(Self {
            local: local_address(settings.port)?,
            choice: Mutex::new(SettingsChoice::new(settings.assigned.clone(), proven.unwrap_or_default())),
            settings,
            access: watch::Sender::new(Access::default().in_role(role.as_ref())),
            role: watch::Sender::new(role),
            condition: watch::Sender::new(Condition { granted_until, ..Condition::default() }),
        })
    }

    /// The current role, or the default while there is none.
    pub(super) fn role(&self) -> ServerRole {
        self.role.borrow().clone().unwrap_or_default()
    }

    pub(super) fn duty(&self) -> Option<ServerDuty> {
        self.role.borrow().as_ref().map(|role| role.duty)
    }

    /// Stores a role, and then takes it. This blocks, so nothing else happens in between.
    pub(super) fn take_role(&self, role: ServerRole) -> io::Result<()> {
        let data = &self.settings.data;
        write_private(&data.join(ROLE_FILE), &serde_json::to_vec(&role)?)?;
        let ends_force = matches!(role.duty, ServerDuty::Single | ServerDuty::Alone(_)) && self.is_forced();
        if ends_force {
            remove_if_present(&data.join(FORCED_FILE))?;
        }
        sync_directory(data)?;

        let is_new = ends_force || self.duty() != Some(role.duty);
        if is_new {
            self.access.send_modify(|access| *access = access.in_role(Some(&role)));
            self.set_stage(ServerStage::Starting);
        }
        self.role.send_if_modified(|current| {
            *current = Some(role);
            is_new
        });
        Ok(())
    }

    /// Makes clients wait until PostgreSQL has started again. It then needs a new lease, because a start shows commits
    /// that the standby may lack.
    pub(super) fn close_for_restart(&self) {
        let access = Access::default().in_role(self.role.borrow().as_ref());
        self.access.send_replace(access);
        self.set_stage(ServerStage::Starting);
    }

    /// Makes a checkpoint on a primary, so that its next shutdown has little to write.
    pub(super) async fn shorten_restart(&self) {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.settings.port));
        let checkpoint = async { self.connect_at(address).await?.batch_execute("CHECKPOINT").await };
        if let Err(error) = checkpoint.await {
            log(&format!("could not shorten the restart with a checkpoint: {}", query_failed(error)));
        }
    }

    /// True while a task wants to exchange the data. A server that has a standby to watch does not let it.
    pub(super) fn must_pause(&self) -> io::Result<bool> {
        let is_alone = matches!(self.duty(), Some(ServerDuty::Single | ServerDuty::Alone(None)));
        Ok(is_alone && pause::is_wanted(&self.settings.data)?)
    }

    /// Hands the lock of the data to a task that wants it, and returns with the lock. PostgreSQL must not be running.
    pub(super) async fn wait_during_pause(&self) -> io::Result<()> {
        let Some(lock) = &self.settings.lock else {
            return Ok(());
        };
        while self.must_pause()? {
            flock(lock, FlockOperation::Unlock)?;
            host::delay(PAUSE_POLL_INTERVAL).await;
        }
        while !pause::try_lock(lock, FlockOperation::NonBlockingLockExclusive)? {
            host::delay(PAUSE_POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub(super) fn is_forced(&self) -> bool {
        self.settings.data.join(FORCED_FILE).exists()
    }

    pub(super) fn set_lease(&self, until: BootTime) {
        self.access.send_modify(|access| access.until = until);
    }

    /// Records progress, which ends an earlier failure. A copy may still fail in the same way.
    pub(super) fn set_stage(&self, stage: ServerStage) {
        self.condition.send_modify(|condition| {
            condition.stage = stage;
            if stage != ServerStage::Copying {
                condition.failure = None;
            }
        });
    }

    /// Records a failure, and logs it unless it is a repetition.
    pub(super) fn fail(&self, reason: String) {
        if self.condition.borrow().failure.as_ref() != Some(&reason) {
            log(&reason);
            self.condition.send_modify(|condition| condition.failure = Some(reason));
        }
    }

    pub(super) fn status(&self) -> ServerStatus {
        let condition = self.condition.borrow().clone();
        ServerStatus {
            epoch: self.role().epoch,
            is_primary: self.access.borrow().is_primary,
            stage: condition.stage,
            major: major_of_data(&self.live_dir()).ok(),
            has_granted_lease: BootTime::now() < condition.granted_until,
            trouble: condition.disk_error.or(condition.failure),
            copy: condition.copy,
        }
    }

    /// PostgreSQL's data directory.
    pub(super) fn live_dir(&self) -> PathBuf {
        self.settings.data.join(LIVE_DIRECTORY)
    }

    /// True once PostgreSQL has finished its start.
    pub(super) fn accepts_connections(&self) -> bool {
        // PostgreSQL may not have written the file yet.
        let status = fs::read_to_string(self.live_dir().join("postmaster.pid")).unwrap_or_default();
        status.lines().any(|line| matches!(line.trim(), "ready" | "standby"))
    }

    /// Opens a session of the administrator.
    pub(super) async fn connect(&self) -> Result<Client, tokio_postgres::Error> {
        self.connect_at(self.local).await
    }

    pub(super) async fn connect_at(&self, address: SocketAddr) -> Result<Client, tokio_postgres::Error> {
        postgres::connect(address, &self.settings.password).await
    }
}

/// The time until which a standby that grants a lease now must not take over. The margin is for clocks that run at
/// different speeds.
pub(super) fn grant_expiry(lease: Span) -> BootTime {
    BootTime::now().after(lease).after(Span(lease.0 / 20))
}

/// The file that makes PostgreSQL start as a standby. A promotion removes it.
pub(super) fn standby_signal(data: &Path) -> PathBuf {
    data.join("standby.signal")
}

/// A free address for PostgreSQL. It is derived from the allocated port, so no other managed server has it.
fn local_address(port: u16) -> io::Result<SocketAddr> {
    let [high, low] = port.to_be_bytes();
    free_address(Ipv4Addr::new(127, 3, high, low))
}

#[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
pub(super) fn query_failed(error: tokio_postgres::Error) -> io::Error {
    io::Error::other(error_chain(&error))
}
