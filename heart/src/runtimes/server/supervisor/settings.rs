//! Gives PostgreSQL the settings that users have chosen, with a reload or a restart. Goes back if it does not start.
//!
//! ```text
//! assignment ─► heart ─► a link in /tmp ─► `until_restart_is_due` ─► settings.conf ─► PostgreSQL ◄─ the leader asks
//! ```
//! A standby cannot replay the log of a primary that has a higher `max_connections`. So a primary only restarts once
//! its standby has the new settings, and a standby never runs with less than the value in the log that it has replayed.
//! Thus the standby is first to raise the value, and last to lower it. The second rule also repairs any other order,
//! which a reboot or a failover can cause. So a primary that serves alone need not wait for a standby that is down.

use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{env, fs, io};

use common::assignment::AssignedInstance;
use common::manifest::service::settings::{AssignedSettings, SETTINGS_VARIABLE, SHARED_BUFFERS, SettingsProgress};
use common::replication::{
    CAN_PAUSE_SETTING, FAILURE_SETTING, Partner, REVISION_SETTING, ServerDuty, ServerStatus, SupervisorRequest,
};
use common::size::ByteSize;
use host::{blocking, write_private};
use node::supervisor::call;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;

use super::choice::PROVEN_FILE;
use super::member::{Member, standby_signal};
use crate::machine::directories::WorkDirectory;
use crate::runtimes::server::postgres::{self, CONTROL_FILE, control_field};
use crate::runtimes::server::{KINDS, log, machine_memory, pause, replace_link};

/// The file with the settings in PostgreSQL's notation, next to the data.
pub(super) const CONFIGURATION_FILE: &str = "settings.conf";
/// The link whose target is the assigned settings, as JSON. Unlike a file, a link is safe for the heart to read in a
/// directory that belongs to the server.
const ASSIGNED_LINK: &str = "settings";
/// The line of the control file with the `max_connections` that the replayed log needs.
const CONNECTIONS_LABEL: &str = "max_connections setting:";
/// The time between two looks at the link, and for a task that needs a pause.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The same time while a pause is announced.
const ANNOUNCED_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The shortest time between two reads of a standby's control file, each of which runs a program.
const CONTROL_INTERVAL: Duration = Duration::from_secs(3);
/// The time limit for the standby's response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(2);

/// Passes the assigned settings on to an instance, if it is a managed server. A PostgreSQL's supervisor applies them,
/// and any server that has slept starts with them. The heart calls this.
pub(crate) fn pass_on(assigned: &AssignedInstance, directory: &WorkDirectory) -> io::Result<()> {
    let is_server = KINDS.iter().any(|kind| kind.runtime == assigned.runtime.plugin.as_str());
    let temporary = directory.temporary();
    if !is_server || !temporary.exists() {
        return Ok(());
    }

    replace_link(&temporary.join(ASSIGNED_LINK), assigned.env.get(SETTINGS_VARIABLE).map_or("{}", String::as_str))
}

/// Writes the settings for a start. A standby first reads what its log needs.
pub(super) fn prepare_start(member: &Member) -> io::Result<()> {
    let data = member.live_dir();
    let needed = if standby_signal(&data).exists() { needed_connections(&data) } else { Ok(0) };
    // PostgreSQL reports a damaged control file itself.
    member.choice.lock().needed_connections = needed.unwrap_or_default();
    write_configuration(member)
}

/// Returns to the settings of the last successful start, if PostgreSQL has ended with new settings. Returns false if
/// the settings are not to blame.
pub(super) fn go_back(member: &Member, error: &io::Error) -> bool {
    let went_back = member.choice.lock().go_back("PostgreSQL did not start with them");
    if went_back {
        log(&format!("going back to the previous settings: {error}"));
    }
    went_back
}

/// Applies new settings to the running PostgreSQL. Returns when they need a restart, or a task needs a pause.
pub(super) async fn until_restart_is_due(member: &Member) {
    let mut control_file = ControlFileWatch { modified: None, read_at: Instant::now() };
    let mut last_error = None;
    loop {
        let expects_pause = pause::is_announced(&member.settings.data);
        host::delay(if expects_pause { ANNOUNCED_POLL_INTERVAL } else { POLL_INTERVAL }).await;
        match update(member, &mut control_file).await {
            Ok(true) => return,
            Ok(false) => last_error = None,
            Err(error) => {
                let message = format!("could not change the settings: {error}");
                if last_error.as_ref() != Some(&message) {
                    log(&message);
                }
                last_error = Some(message);
            }
        }
    }
}

/// Takes the assigned settings. Returns true if PostgreSQL must restart.
async fn update(member: &Member, control_file: &mut ControlFileWatch) -> io::Result<bool> {
    if member.choice.lock().process().is_none() || !member.accepts_connections() {
        return Ok(false);
    }
    if member.must_pause()? {
        log("restarting with other data");
        return Ok(true);
    }
    store_proven(member)?;
    control_file.update(member).await?;

    let revision = member.choice.lock().revision();
    if let Some(assigned) = read_assigned()?.filter(|assigned| assigned.revision != revision) {
        take_assigned(member, assigned).await;
    }

    if member.choice.lock().begin_restart() {
        log("restarting for new settings");
        return Ok(true);
    }

    let needs_reload = member.choice.lock().needs_reload;
    let process = member.choice.lock().process();
    if needs_reload && let Some(process) = process {
        reload(member, process)?;
    }
    Ok(false)
}

/// The settings that the heart has passed on. None until it has done so.
pub(in crate::runtimes::server) fn read_assigned() -> io::Result<Option<AssignedSettings>> {
    match fs::read_link(env::temp_dir().join(ASSIGNED_LINK)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        target => Ok(Some(serde_json::from_str(&target?.to_string_lossy())?)),
    }
}

/// Takes new settings or refuses them, unless the standby must get them first.
async fn take_assigned(member: &Member, assigned: AssignedSettings) {
    let needs_restart = member.choice.lock().would_restart(&assigned.values);
    let progress = if needs_restart { check_restart(member, &assigned).await } else { SettingsProgress::Applied };

    match progress {
        SettingsProgress::Pending => {}
        SettingsProgress::Applied => member.choice.lock().take(assigned),
        SettingsProgress::Refused(reason) => {
            log(&format!("refusing the new settings: {reason}"));
            member.choice.lock().refuse(assigned.revision, reason);
        }
    }
}

/// Finds out whether a restart can succeed, and prepares it. `Applied` means that it may begin.
async fn check_restart(member: &Member, assigned: &AssignedSettings) -> SettingsProgress {
    // A kernel that overcommits would let PostgreSQL start, and kill processes later.
    let memory = machine_memory();
    let cache = assigned.values.get(SHARED_BUFFERS).and_then(|value| value.strip_suffix('B')?.parse::<u64>().ok());
    if cache.is_some_and(|bytes| bytes >= memory) {
        let reason = format!("`{SHARED_BUFFERS}` must be less than the memory of its machine, {}", ByteSize(memory));
        return SettingsProgress::Refused(reason);
    }

    let duty = member.duty();
    if let Some(ServerDuty::Paired(standby) | ServerDuty::Alone(Some(standby))) = duty {
        let request = SupervisorRequest::CheckSettings { revision: assigned.revision };
        match call(standby.address, &member.settings.password, &request, RESPONSE_LIMIT).await {
            Ok(SettingsProgress::Applied) => {}
            Ok(SettingsProgress::Refused(reason)) => {
                return SettingsProgress::Refused(format!("on the standby, {reason}"));
            }
            Ok(SettingsProgress::Pending) | Err(_) => {
                // A paired standby may still be promoted. If it is down, the leader soon ends the pairing.
                let is_paired = matches!(duty, Some(ServerDuty::Paired(_)));
                if is_paired || is_working(member, standby).await {
                    return SettingsProgress::Pending;
                }
                log(&format!("not waiting for the standby on node {}, because it is down", standby.node));
            }
        }
    }

    if duty.is_some_and(|duty| duty.is_primary()) {
        member.shorten_restart().await;
    }
    SettingsProgress::Applied
}

/// True if the standby responds, and reports no trouble.
async fn is_working(member: &Member, standby: Partner) -> bool {
    let request = SupervisorRequest::STATUS;
    let status = call::<ServerStatus>(standby.address, &member.settings.password, &request, RESPONSE_LIMIT).await;
    status.is_ok_and(|status| status.trouble.is_none())
}

fn reload(member: &Member, process: Pid) -> io::Result<()> {
    write_configuration(member)?;
    kill_process(process, Signal::HUP)?;
    member.choice.lock().needs_reload = false;
    Ok(())
}

/// Remembers the settings with which PostgreSQL runs, so that it can return to them even after a reboot.
fn store_proven(member: &Member) -> io::Result<()> {
    let mut choice = member.choice.lock();
    if let Some(values) = choice.unproven() {
        write_private(&member.settings.data.join(PROVEN_FILE), &serde_json::to_vec(values)?)?;
    }
    choice.mark_proven();
    Ok(())
}

/// Writes the file that PostgreSQL reads. An unchanged file is left alone, so a server still starts on a full disk.
fn write_configuration(member: &Member) -> io::Result<()> {
    let choice = member.choice.lock();
    let mut values = postgres::default_settings(&member.settings);
    values.extend(choice.effective_values());
    values.insert(REVISION_SETTING.to_owned(), choice.revision().to_string());
    values.insert(CAN_PAUSE_SETTING.to_owned(), "on".to_owned());
    values.insert(FAILURE_SETTING.to_owned(), choice.failure().unwrap_or_default().to_owned());

    let lines: Vec<String> = values.iter().map(|(name, value)| format!("{name} = '{}'\n", escape(value))).collect();
    let text = lines.concat();
    let file = member.settings.data.join(CONFIGURATION_FILE);
    if fs::read_to_string(&file).is_ok_and(|current| current == text) {
        return Ok(());
    }
    write_private(&file, text.as_bytes())
}

fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('\'', "''").replace('\n', " ")
}

fn needed_connections(data: &Path) -> io::Result<u32> {
    control_field(data, CONNECTIONS_LABEL)?.parse().map_err(io::Error::other)
}

/// Follows the `max_connections` that a standby's log needs.
struct ControlFileWatch {
    /// The time of the file that was last read.
    modified: Option<SystemTime>,
    read_at: Instant,
}

impl ControlFileWatch {
    async fn update(&mut self, member: &Member) -> io::Result<()> {
        let data = member.live_dir();
        if !standby_signal(&data).exists() {
            member.choice.lock().needed_connections = 0;
            return Ok(());
        }

        let modified = Some(fs::metadata(data.join(CONTROL_FILE))?.modified()?);
        if modified == self.modified || self.read_at.elapsed() < CONTROL_INTERVAL {
            return Ok(());
        }

        self.read_at = Instant::now();
        let needed = blocking(move || needed_connections(&data)).await?;
        member.choice.lock().needed_connections = needed;
        self.modified = modified;
        Ok(())
    }
}
