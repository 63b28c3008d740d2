//! PostgreSQL as a child of the supervisor: its replication settings, its start and its end.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use common::id::NodeId;
use common::manifest::service::ADMINISTRATOR;
use common::replication::Partner;
use host::write_private;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::log_filter::LogFilter;
use super::member::{Member, standby_signal};
use super::settings::{self, CONFIGURATION_FILE};
use crate::runtimes::server::postgres::command;

/// The settings of both servers of a pair. A crash ends PostgreSQL, because its own recovery would show clients commits
/// that the standby may lack.
const REPLICATION_SETTINGS: &str = "\
restart_after_crash = off
wal_keep_size = 64MB
wal_receiver_create_temp_slot = on
wal_retrieve_retry_interval = 500ms
wal_receiver_timeout = 10s
wal_sender_timeout = 10s
";

/// The part of PostgreSQL's settings that depends on the role.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mode {
    /// Listens on the allocated port, without the gate.
    Direct,
    Single,
    /// Commits wait for the standby on this node, if there is one.
    Primary(Option<NodeId>),
    Standby(Partner),
}

/// The main process of PostgreSQL, if it has been started.
#[derive(Debug, Default)]
pub(super) struct Postgres {
    child: Option<Child>,
    log: Option<LogFilter>,
    /// True once PostgreSQL has been told to stop. A new role may interrupt the wait for its end.
    is_stopping: bool,
}

impl Postgres {
    /// Starts PostgreSQL, unless it is running.
    pub(super) async fn start(&mut self, member: &Member, mode: Mode) -> io::Result<Pid> {
        if self.is_stopping {
            self.stop(None).await;
        }

        if self.child.is_none() {
            member.wait_during_pause().await?;
            settings::prepare_start(member)?;
            configure(member, mode)?;
            let (addresses, port) = match mode {
                Mode::Direct if member.settings.is_local => ("127.0.0.1,::1".to_owned(), member.settings.port),
                Mode::Direct => ("*".to_owned(), member.settings.port),
                Mode::Single | Mode::Primary(_) | Mode::Standby(_) => {
                    (member.local.ip().to_string(), member.local.port())
                }
            };
            let mut command = Command::from(command(&member.settings, &addresses, port, &settings_file(member))?);
            if standby_signal(&member.live_dir()).exists() {
                command.env("PGPASSWORD", member.settings.password.reveal());
            }

            let (filter, log) = LogFilter::start()?;
            drop(self.log.replace(filter));
            self.child = Some(command.stderr(log).spawn()?);
            if let Some(process) = self.id() {
                member.choice.lock().record_start(process);
            }
        }

        self.id().ok_or_else(|| io::Error::other("PostgreSQL has ended"))
    }

    fn id(&self) -> Option<Pid> {
        Pid::from_raw(self.child.as_ref()?.id()?.cast_signed())
    }

    /// Resolves when PostgreSQL has ended, with an error that says how.
    pub(super) async fn ended(&mut self) -> io::Error {
        let Some(child) = &mut self.child else {
            return io::Error::other("PostgreSQL is not running");
        };
        let ending = child.wait().await;
        self.child = None;
        match ending {
            Ok(status) => io::Error::other(format!("PostgreSQL ended with {status}")),
            Err(error) => error,
        }
    }

    /// Tells PostgreSQL to shut down cleanly. The next start waits for its end.
    pub(super) fn begin_stop(&mut self) {
        self.is_stopping = true;
        self.signal(Signal::INT);
    }

    /// Shuts PostgreSQL down cleanly. After `limit`, it ends at once, as in a crash.
    pub(super) async fn stop(&mut self, limit: Option<Duration>) {
        self.begin_stop();
        if tokio::time::timeout(limit.unwrap_or(Duration::MAX), self.ended()).await.is_err() {
            self.signal(Signal::QUIT);
            self.ended().await;
        }
        self.is_stopping = false;
    }

    fn signal(&self, signal: Signal) {
        if let Some(process) = self.id() {
            // This fails only if the process has ended, which `ended` reports.
            kill_process(process, signal).unwrap_or_default();
        }
    }
}

/// Gives a running PostgreSQL the settings of a mode.
pub(super) fn reconfigure(member: &Member, process: Pid, mode: Mode) -> io::Result<()> {
    if configure(member, mode)? {
        kill_process(process, Signal::HUP)?;
    }
    Ok(())
}

/// Writes the settings of a mode. Returns true if they have changed.
fn configure(member: &Member, mode: Mode) -> io::Result<bool> {
    let mode_settings = match mode {
        Mode::Direct | Mode::Single => String::new(),
        Mode::Primary(standby) => {
            let name = standby.map(standby_name).unwrap_or_default();
            format!("{REPLICATION_SETTINGS}synchronous_standby_names = '{name}'\n")
        }
        Mode::Standby(primary) => {
            let connection = connection_to(primary);
            let name = standby_name(member.role().node);
            format!("{REPLICATION_SETTINGS}primary_conninfo = '{connection} application_name={name}'\n")
        }
    };

    // The paths are relative to this file.
    let text = format!("include 'postgres/postgresql.conf'\ninclude '{CONFIGURATION_FILE}'\n{mode_settings}");
    let file = settings_file(member);
    if fs::read_to_string(&file).is_ok_and(|current| current == text) {
        return Ok(false);
    }
    write_private(&file, text.as_bytes())?;
    Ok(true)
}

fn settings_file(member: &Member) -> PathBuf {
    member.settings.data.join("role.conf")
}

/// The name of a standby for its primary. Each node has its own name, so a retired standby cannot acknowledge commits.
pub(super) fn standby_name(node: NodeId) -> String {
    format!("standby_{node}")
}

/// The options for a replication connection. It has no TLS, because the primary's gate must recognize it: the tunnel
/// encrypts it instead.
pub(super) fn connection_to(primary: Partner) -> String {
    let host = primary.address.ip();
    let port = primary.address.port();
    format!(
        "host={host} port={port} user={ADMINISTRATOR} sslmode=disable gssencmode=disable connect_timeout=5 \
         keepalives_idle=5 keepalives_interval=2 keepalives_count=3"
    )
}
