//! The process that starts a managed PostgreSQL, and that fences it and gives it a role if it has a standby.
//!
//! ```text
//! clients, the standby ──► gate, on the allocated port ──► PostgreSQL, on a loopback address
//! leader, other server ──► gate ──► control ──► role ──► `primary` or `standby`, which open and close the gate
//! ```
//! Until a standby is wanted, PostgreSQL has the allocated port itself. To read on: `direct`, `member`, `gate`,
//! `control`, `primary`, `standby`, `settings`.
//!
//! **Invariant:** once a standby is promoted, no client gets another response from the old primary. The gate checks the
//! lease after it has read a response and before it passes it on, so this also holds for a machine that was frozen. A
//! paired primary gets its lease only from its standby, counted from before it asked. The standby counts from the time
//! that it was asked, and is not promoted before that lease has expired.

mod choice;
mod collation;
mod control;
mod copy;
pub(crate) mod direct;
mod disk;
pub(super) mod force;
mod former;
mod gate;
mod log_filter;
mod member;
mod primary;
mod process;
pub(super) mod settings;
mod standby;

use std::io;
use std::sync::Arc;

use common::replication::{SLOT_VARIABLE, STANDBY_SLOT, START_EMPTY_FILE, ServerDuty};
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use self::member::Member;
use self::process::Postgres;
use super::postgres::{PROGRAMS, RUNTIME, create_data, remove_partial_copies};
use super::{ServerKind, ServerSettings};

/// PostgreSQL, which runs in the major version that created the data.
pub(super) const POSTGRES: ServerKind = ServerKind {
    runtime: RUNTIME,
    programs: PROGRAMS,
    run,
    stop_signal: Signal::INT,
    is_loading: None,
    last_change: None,
};

/// Runs the server until it is told to stop, or a primary's PostgreSQL ends.
fn run(settings: ServerSettings) -> io::Result<()> {
    remove_partial_copies(&settings.data)?;
    let slot = std::env::var(SLOT_VARIABLE).ok();
    let is_joining = slot.as_deref() == Some(STANDBY_SLOT);
    let member = Arc::new(Member::load(settings, is_joining)?);

    let permission = member.settings.data.join(START_EMPTY_FILE);
    if (slot.is_none() || permission.exists()) && member.duty() == Some(ServerDuty::Single) {
        create_data(&member.settings)?;
        host::remove_if_present(&permission)?;
    }

    let runtime = host::single_threaded_runtime()?;
    let outcome = runtime.block_on(supervise(&member));
    // A thread may be waiting for a disk that hangs.
    runtime.shutdown_background();
    outcome
}

async fn supervise(member: &Arc<Member>) -> io::Result<()> {
    let mut stop = signal(SignalKind::interrupt())?;
    let mut postgres = Postgres::default();
    let mut roles = member.role.subscribe();

    let had_clients = loop {
        tokio::select! {
            biased;
            _ = stop.recv() => {
                postgres.stop(None).await;
                return Ok(());
            }
            served = direct::serve(member, &mut postgres) => match served {
                Ok(had_clients) => break had_clients,
                Err(error) => recover(member, &mut postgres, error)?,
            },
            () = settings::until_restart_is_due(member) => begin_restart(member, &mut postgres),
        }
    };

    let mut gate = std::pin::pin!(async {
        if had_clients { gate::serve(member).await } else { gate::serve_when_ready(member).await }
    });
    host::spawn(disk::watch(Arc::clone(member)));

    loop {
        roles.mark_unchanged();
        // A new role comes first, so that the work of the old role does not continue for even one step.
        tokio::select! {
            biased;
            _ = stop.recv() => break,
            _ = roles.changed() => {}
            Err(error) = &mut gate => return Err(error),
            Err(error) = run_role(member, &mut postgres) => recover(member, &mut postgres, error)?,
            () = settings::until_restart_is_due(member) => begin_restart(member, &mut postgres),
        }
    }

    // Connections stay open meanwhile, so the standby gets the end of the log.
    postgres.stop(None).await;
    Ok(())
}

/// Stops PostgreSQL. The work of the role then begins again, and starts it.
fn begin_restart(member: &Member, postgres: &mut Postgres) {
    member.close_for_restart();
    postgres.begin_stop();
}

/// Restarts PostgreSQL with its previous settings if new settings have ended it. Otherwise, returns the error.
fn recover(member: &Member, postgres: &mut Postgres, error: io::Error) -> io::Result<()> {
    if !settings::go_back(member, &error) {
        return Err(error);
    }
    begin_restart(member, postgres);
    Ok(())
}

async fn run_role(member: &Arc<Member>, postgres: &mut Postgres) -> io::Result<!> {
    match member.duty() {
        None => std::future::pending().await,
        Some(ServerDuty::Standby(primary)) => standby::follow(member, postgres, primary).await,
        Some(ServerDuty::Retired(primary)) => standby::retire(member, postgres, primary).await,
        Some(ServerDuty::Halted) => standby::halt(member, postgres).await,
        Some(duty) => primary::serve(member, postgres, duty).await,
    }
}
