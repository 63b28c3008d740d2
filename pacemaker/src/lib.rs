//! The pacemaker: the IO shell around [`pacemaker_core`], which decides everything.
//!
//! ```text
//!            HTTP ──► Proposer ──► Raft log (journal) ──► apply ──► Replica ──► watches (HTTP)
//!             │                                                    │
//!          reports ───────────────► leader's loop ◄────────────────┘
//!                                        └── plan ──► Proposer
//! ```
//!
//! | task | input | output |
//! |---|---|---|
//! | Raft (openraft's own tasks) | proposals | applied entries in the replica |
//! | `raft-log` thread | appends, votes, purges, in order | flushed frames of `raft/` |
//! | leader's loop (`leader`) | reports, changes, time | `Command::Act` proposals |
//! | leader's `duties` | the state, the time | services, certificates, deployed repositories, backups; their records |
//! | crons (`duties::crons`) | the state, the wall clock | records of due runs; requests to instances; their results |
//! | blobs (`storage::blobs`) | time, the state | intact packages; removal of files that the state does not name |
//! | links to peers (`pacemaker_raft::peer`) | requests to other pacemakers | their responses; which peers are gone |
//! | `watch_peers` (`pacemaker_raft`) | the group, peers that are gone | links, elections |
//! | membership | nodes that are pacemakers | changes of the Raft group, while leading |
//! | founding (`consensus::founding`) | the state as a leader knows it | readiness; the founder's first commands |
//! | HTTP (`http`) | requests | proposals, answers, packages and job logs on disk |
//! | SSH (`ssh`) | connections of users | sessions of `pm` on hearts |
//! | supervision ([`Running::finished`]) | shutdown, a failure of Raft | the role's end |
//!
//! Raft, the connections between pacemakers and `watch_peers` run on a separate thread, `raft`, so that heartbeats
//! never wait for the node's other work. Everything else shares the node's runtime.
//!
//! The data directory contains `identity.json`, `raft/` (the log), `raft.lock`, `snapshots/`, `packages/`, `job-logs/`
//! and `cron-logs/`. Only the process that has the lock uses it.
//!
//! If Raft reports a `Fatal` error (a disk that fails, a panic in `apply`), the role ends: [`Running::finished`]
//! resolves with an error, and the caller must end the process, so that its supervisor restarts it. This loses nothing
//! that was acknowledged.

mod auth;
mod aws;
mod config;
mod consensus;
mod context;
mod crash_point;
mod data;
mod duties;
mod error;
mod expiries;
mod first_start;
mod found_files;
mod hook;
mod http;
mod leader;
mod monitoring;
mod nodes;
mod quota;
mod rehearsals;
mod services;
mod ssh;
mod start;
mod storage;
mod wall_clock;

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub use pacemaker_core::records::cluster::ClusterSettings;

pub use crate::auth::authority::{Authority, AuthorityError};
pub use crate::config::{ClusterIdentity, Config, ConfigError, token_hash};
pub use crate::crash_point::CrashPoint;
pub use crate::data::backups::cluster::{
    ApplicationOutcome, BackupError, ClusterBackup, ClusterFolder, OpenedBackup, ServiceOutcome,
};
pub use crate::error::Error;
pub use crate::http::not_found_page;
pub use crate::start::{Running, start};
pub use crate::storage::blobs::JOB_LOG_MAX_BYTES;
pub use crate::wall_clock::WallClock;
pub use pacemaker_console::Manual;
pub use pacemaker_core::command::JoinTokenRecord;
pub use pacemaker_raft::identity::IdentityError;
pub use pacemaker_raft::{LostMember, OpenError, ProposeError, RecoveryError, Survivor};

/// Starts a pacemaker and serves its API on `listener` until `shutdown`.
///
/// # Errors
/// As [`start()`], and when the role or the listener fails; the process must then end.
pub async fn run(config: Config, listener: TcpListener, shutdown: CancellationToken) -> Result<(), Error> {
    let tls = config.tls.clone();
    let running = start(config, shutdown.clone()).await?;
    let stop = shutdown.clone();
    let serving = http::serve(running.routes, running.metrics, listener, tls, stop);
    let mut finished = running.finished;

    tokio::select! {
        served = serving => {
            shutdown.cancel();
            let ended = finished.await.map_err(Error::Task)?;
            served.map_err(Error::Serve)?;
            ended
        }
        ended = &mut finished => ended.map_err(Error::Task)?,
    }
}
