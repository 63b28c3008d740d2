//! A PostgreSQL without a standby, which listens on the allocated port itself.
//!
//! When a standby is wanted, PostgreSQL restarts behind the gate, which ends all direct connections. Roles arrive
//! through the gate, so the server cannot get a standby before that. Heart and supervisor signal each other with files
//! in the instance's temporary directory.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use common::assignment::AssignedInstance;
use common::replication::{DIRECT_VARIABLE, ServerDuty};
use host::remove_if_present;

use super::member::Member;
use super::primary::take_over;
use super::process::{Mode, Postgres};
use crate::machine::directories::WorkDirectory;
use crate::runtimes::server::{log, postgres};

/// The file by which the heart asks for the gate.
const NEEDS_GATE: &str = "needs-gate";
/// The file that exists while PostgreSQL listens, but still refuses clients.
const STARTING_FILE: &str = "starting";
/// The time between two looks at a PostgreSQL that is starting.
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time between two looks for the heart's file.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

fn signal_file(assigned: &AssignedInstance, directory: &WorkDirectory, name: &str) -> Option<PathBuf> {
    (assigned.runtime.plugin.as_str() == postgres::RUNTIME).then(|| directory.temporary().join(name))
}

/// The file that must be gone before an instance counts as started, if it is a PostgreSQL.
pub(crate) fn starting_file(assigned: &AssignedInstance, directory: &WorkDirectory) -> Option<PathBuf> {
    signal_file(assigned, directory, STARTING_FILE)
}

/// Tells the supervisor of an instance whether a standby is wanted, if it is a PostgreSQL.
pub(crate) fn follow_assignment(assigned: &AssignedInstance, directory: &WorkDirectory) -> io::Result<()> {
    let Some(file) = signal_file(assigned, directory, NEEDS_GATE) else {
        return Ok(());
    };

    let changed = if assigned.env.contains_key(DIRECT_VARIABLE) {
        std::fs::remove_file(file)
    } else {
        File::create_new(file).map(drop)
    };
    match changed {
        Err(error) if matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotFound) => Ok(()),
        changed => changed,
    }
}

/// Serves until the gate is needed. Returns true if clients could connect meanwhile.
pub(super) async fn serve(member: &Member, postgres: &mut Postgres) -> io::Result<bool> {
    let [needs_gate, starting] = [NEEDS_GATE, STARTING_FILE].map(|name| std::env::temp_dir().join(name));
    remove_if_present(&starting)?;
    if std::env::var_os(DIRECT_VARIABLE).is_none() || member.duty() != Some(ServerDuty::Single) {
        return Ok(false);
    }

    // Recovery and outdated indexes come first, at an address that clients do not know.
    postgres.start(member, Mode::Single).await?;
    while_running(postgres, take_over(member)).await?;
    // On a full disk, the gate still works.
    if needs_gate.exists() || File::create(&starting).is_err() {
        return Ok(false);
    }

    postgres.stop(None).await;
    postgres.start(member, Mode::Direct).await?;
    while_running(postgres, wait_until(|| member.accepts_connections(), START_POLL_INTERVAL)).await?;
    remove_if_present(&starting)?;

    while_running(postgres, wait_until(|| needs_gate.exists(), POLL_INTERVAL)).await?;
    log("restarting once, because a standby is wanted");
    member.shorten_restart().await;

    postgres.stop(None).await;
    Ok(true)
}

async fn while_running(postgres: &mut Postgres, work: impl Future<Output = ()>) -> io::Result<()> {
    tokio::select! {
        error = postgres.ended() => Err(error),
        () = work => Ok(()),
    }
}

async fn wait_until(condition: impl Fn() -> bool, interval: Duration) {
    while !condition() {
        host::delay(interval).await;
    }
}
