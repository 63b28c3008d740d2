//! Replaces a server's data with a copy of the primary's. The old data stays until the copy is complete.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Stdio;

use common::replication::{CopyStage, Lineage, Partner, ServerStage};
use common::size::ByteSize;
use host::{blocking, free_bytes, sync_directory};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

use super::disk::FREE_MIN_BYTES;
use super::member::{Member, standby_signal};
use super::process::connection_to;
use crate::machine::clock::BootTime;
use crate::runtimes::server::postgres::{LIVE_DIRECTORY, base_backup_program, remove_partial_copies};
use crate::runtimes::server::{PASSWORD_VARIABLE, log};

/// Kills a process group when it is dropped. `pg_basebackup` has a child that would outlive it.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This fails if all its processes have ended.
            kill_process_group(group, Signal::KILL).unwrap_or_default();
        }
    }
}

/// A standby's request for the turn to copy, which lasts until this value is dropped. The leader lets only a few
/// standbys copy at once.
pub(super) struct CopyRequest<'a>(&'a Member);

impl<'a> CopyRequest<'a> {
    pub(super) fn new(member: &'a Member) -> Self {
        member.condition.send_modify(|condition| condition.copy = Some(CopyStage::Wanted));
        Self(member)
    }

    pub(super) fn is_granted(&self) -> bool {
        !self.0.condition.borrow().must_delay_copy
    }

    /// Waits for the turn, and takes it.
    async fn begin(&self) -> io::Result<()> {
        let mut conditions = self.0.condition.subscribe();
        conditions.wait_for(|condition| !condition.must_delay_copy).await.map(drop).map_err(io::Error::other)?;
        self.0.condition.send_modify(|condition| condition.copy = Some(CopyStage::Running));
        Ok(())
    }
}

impl Drop for CopyRequest<'_> {
    fn drop(&mut self) {
        self.0.condition.send_modify(|condition| condition.copy = None);
    }
}

/// Copies the primary's data, and makes it the data of this standby. PostgreSQL must not be running.
pub(super) async fn replace_data(member: &Member, primary: Partner, lineage: &Lineage) -> io::Result<()> {
    let data = &member.settings.data;
    let live = member.live_dir();
    remove_partial(member).await?;
    let needed = lineage.bytes.saturating_add(2 * FREE_MIN_BYTES);
    if free_bytes(data).is_some_and(|free| free < needed) {
        return Err(io::Error::other("its machine does not have enough free disk space for a copy"));
    }

    let request = CopyRequest::new(member);
    request.begin().await?;
    member.set_stage(ServerStage::Copying);
    log(&format!("copying {} from the primary on node {}", ByteSize(lineage.bytes), primary.node));
    let copy = partial_name(member);
    let child = Command::new(base_backup_program()?)
        .args(["--checkpoint=fast", "--no-manifest", "--no-password", "--dbname", &connection_to(primary), "--pgdata"])
        .arg(&copy)
        .env_remove(PASSWORD_VARIABLE)
        .env("PGPASSWORD", member.settings.password.reveal())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()?;

    let mut group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let ended = child.wait_with_output().await?;
    if !ended.status.success() {
        let output = String::from_utf8_lossy(&ended.stderr);
        return Err(io::Error::other(output.lines().next().unwrap_or("pg_basebackup was killed").to_owned()));
    }
    group.0 = None;

    File::create(standby_signal(&copy))?;
    sync_directory(&copy)?;
    let flags = if live.exists() { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
    renameat_with(CWD, &copy, CWD, &live, flags)?;
    sync_directory(data)?;

    member.set_stage(ServerStage::Waiting);
    remove_partial(member).await
}

/// Deletes the data. It is renamed first, so that no remains are ever taken for complete data.
pub(super) async fn delete_data(member: &Member) -> io::Result<()> {
    if member.live_dir().exists() {
        fs::rename(member.live_dir(), partial_name(member))?;
        sync_directory(&member.settings.data)?;
    }
    remove_partial(member).await
}

/// A name that no earlier attempt has used, because its removal may still be in progress.
fn partial_name(member: &Member) -> PathBuf {
    member.settings.data.join(format!("{LIVE_DIRECTORY}.copy-{}.partial", BootTime::now().0))
}

async fn remove_partial(member: &Member) -> io::Result<()> {
    let data = member.settings.data.clone();
    blocking(move || remove_partial_copies(&data)).await
}
