//! The position of one drain in each instance's log, and the lines that come next.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use common::assignment::{AssignedInstance, Assignment};
use common::id::{ApplicationId, ApplicationName, InstanceId, InstanceTypeName, NodeId, VersionNumber, WorkspaceStub};
use common::log_drain::{AssignedLogDrain, LogDrainStatus};
use common::secret::{MASK, Secret};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::blocking;
use crate::machine::directories::Directories;
use crate::process::shim::Secrets;
use crate::process::shim::log::{self, Line, Lines};

/// The output after which a batch is full. With its metadata, a batch stays below the megabyte that nginx accepts.
const BATCH_BYTES: usize = 128 << 10;
/// The most lines in a batch, which is also the limit of several providers.
const BATCH_LINES: usize = 1_000;

/// The state of one drain on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) application: ApplicationId,
    pub(super) status: LogDrainStatus,
    /// The assigned instances, and the removed ones whose lines are still waiting.
    cursors: BTreeMap<InstanceId, Cursor>,
    /// The next batch starts after this instance, so that a busy one cannot starve the others.
    last_read: InstanceId,
}

/// A position in an instance's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    source: LineSource,
    is_assigned: bool,
    /// The first byte that has not been sent.
    offset: u64,
    /// The length of the log when it was last measured.
    end: u64,
    /// The strings to mask, longest first. The shim of an instance that an older `pm` has started masks only declared
    /// secrets. None until this heart has seen the instance in an assignment, because secrets are never saved.
    #[serde(skip)]
    secrets: Option<Vec<Secret>>,
}

/// The instance that has written a line. These are also the fields of a JSON line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LineSource {
    pub(super) application: ApplicationName,
    pub(super) workspace: WorkspaceStub,
    #[serde(rename = "type")]
    pub(super) instance_type: InstanceTypeName,
    pub(super) version: VersionNumber,
    pub(super) instance: InstanceId,
    pub(super) node: NodeId,
}

/// Consecutive lines of one instance.
#[derive(Debug)]
pub(super) struct Excerpt {
    pub(super) source: LineSource,
    pub(super) lines: Vec<Line>,
    next_offset: u64,
}

/// The progress that a drain's sender shares with the task that saves it.
#[derive(Clone, Debug)]
pub(super) struct SharedProgress {
    progress: Arc<Mutex<Progress>>,
    directories: Directories,
}

impl SharedProgress {
    pub(super) fn new(progress: Progress, directories: Directories) -> Self {
        Self { progress: Arc::new(Mutex::new(progress)), directories }
    }

    /// Changes the progress on a thread that may read files.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Progress, &Directories) -> T + Send + 'static,
    ) -> T {
        let mut progress = Arc::clone(&self.progress).lock_owned().await;
        let directories = self.directories.clone();
        blocking(move || work(&mut progress, &directories)).await
    }
}

impl Progress {
    pub(super) fn new(drain: &AssignedLogDrain) -> Self {
        Self {
            application: drain.application,
            status: LogDrainStatus::default(),
            cursors: BTreeMap::new(),
            last_read: InstanceId(0),
        }
    }

    /// Adds the application's new instances, and measures what is waiting. A drain does not get the output from
    /// before it was added.
    pub(super) fn follow(&mut self, assignment: &Assignment, drain: &AssignedLogDrain, directories: &Directories) {
        for cursor in self.cursors.values_mut() {
            cursor.is_assigned = false;
        }

        for instance in
            assignment.all_instances().filter(|instance| instance.subject.application_id == self.application)
        {
            let cursor = self.cursors.entry(instance.id).or_insert_with(|| {
                let mut cursor = Cursor::new(instance, assignment.node);
                if instance.id <= drain.newest_instance {
                    let live = directories.instance(instance.id).log();
                    let start = logs::offset_since(&live, drain.added).and_then(|start| log::line_start(&live, start));
                    // The sender reports a log that cannot be read.
                    cursor.offset = start.unwrap_or_default();
                }
                cursor
            });
            cursor.is_assigned = true;
            cursor.secrets.get_or_insert_with(|| recognized_secrets(instance));
        }

        self.status.waiting_bytes = 0;
        for cursor in self.cursors.values_mut() {
            if let Ok(Some(end)) = cursor.length(directories) {
                cursor.end = end;
            }
            self.status.waiting_bytes += cursor.end.saturating_sub(cursor.offset);
        }
    }

    /// Reads the next lines to send, and counts what was deleted before them.
    pub(super) fn next_batch(&mut self, directories: &Directories) -> io::Result<Vec<Excerpt>> {
        let mut instances: Vec<InstanceId> = self.cursors.keys().copied().collect();
        instances.sort_by_key(|instance| *instance <= self.last_read);

        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut lines_left = BATCH_LINES;
        let mut read_error = None;
        for instance in instances {
            if bytes >= BATCH_BYTES || lines_left == 0 {
                break;
            }
            let mut excerpt = match self.next_excerpt(instance, directories) {
                Ok(Some(excerpt)) => excerpt,
                Ok(None) => continue,
                // An unreadable log must not hold back the others.
                Err(error) => {
                    read_error = Some(error);
                    continue;
                }
            };

            if let Some(first_omitted) = excerpt.lines.get(lines_left) {
                excerpt.next_offset = first_omitted.offset;
                excerpt.lines.truncate(lines_left);
            }

            lines_left -= excerpt.lines.len();
            bytes += excerpt.lines.iter().map(|line| line.text.len()).sum::<usize>();
            self.last_read = instance;
            batch.push(excerpt);
        }

        if self.cursors.is_empty() {
            // This node will never send again, so its failures must not count any longer.
            self.status.failures = 0;
        }

        match read_error {
            Some(error) if batch.is_empty() => Err(error),
            _ => Ok(batch),
        }
    }

    /// Reads an instance's next lines. Forgets an instance that is gone and has no lines left.
    fn next_excerpt(&mut self, instance: InstanceId, directories: &Directories) -> io::Result<Option<Excerpt>> {
        let Some(cursor) = self.cursors.get_mut(&instance) else {
            return Ok(None);
        };
        // A sender that continues with saved progress can start before the secrets are known.
        if cursor.is_assigned && cursor.secrets.is_none() {
            return Ok(None);
        }

        let read = cursor.read(directories, |path, location| match location {
            LogLocation::Live => log::read_lines(path, cursor.offset, BATCH_BYTES),
            LogLocation::Removed => log::read_rest(path, cursor.offset, BATCH_BYTES),
        })?;

        // A log whose segments were all deleted seems to start again.
        if let Some(Lines { mut lines, next_offset, skipped_bytes }) = read.filter(|read| read.next_offset > 0) {
            self.status.lost_bytes += skipped_bytes;
            cursor.offset = lines.first().map_or(next_offset, |line| line.offset);
            if !lines.is_empty() {
                cursor.mask(&mut lines);
                let source = cursor.source.clone();
                return Ok(Some(Excerpt { source, lines, next_offset }));
            }
        }

        if !cursor.is_assigned && !directories.instance(instance).root().exists() {
            // The log may have moved since it was read, together with more lines.
            let length = cursor.length(directories)?;
            if length.is_none_or(|length| length <= cursor.offset) {
                self.status.lost_bytes += length.unwrap_or(cursor.end).saturating_sub(cursor.offset);
                self.cursors.remove(&instance);
            }
        }
        Ok(None)
    }

    /// Moves past the lines of a batch, and returns how many bytes of the logs they took.
    pub(super) fn advance(&mut self, batch: &[Excerpt]) -> u64 {
        let mut bytes = 0;
        for excerpt in batch {
            if let Some(cursor) = self.cursors.get_mut(&excerpt.source.instance) {
                bytes += excerpt.next_offset.saturating_sub(cursor.offset);
                cursor.offset = excerpt.next_offset;
            }
        }
        bytes
    }
}

/// The strings to mask for the variables that are secrets by their name or value, longest first.
fn recognized_secrets(instance: &AssignedInstance) -> Vec<Secret> {
    let mut secrets = Secrets::default();
    secrets.mask_recognized(&instance.env);

    let mut texts: Vec<Secret> = secrets.masked().iter().cloned().map(Secret::new).collect();
    texts.sort_by_key(|text| Reverse(text.reveal().len()));
    texts
}

/// The place in which an instance's log was found.
#[derive(Clone, Copy)]
enum LogLocation {
    /// In the instance's directory, where it may still grow.
    Live,
    /// Among the logs of removed instances.
    Removed,
}

impl Cursor {
    fn new(instance: &AssignedInstance, node: NodeId) -> Self {
        let source = LineSource {
            application: instance.subject.application.clone(),
            workspace: instance.subject.workspace_stub.clone(),
            instance_type: instance.instance_type.clone(),
            version: instance.subject.version,
            instance: instance.id,
            node,
        };
        Self { source, is_assigned: true, offset: 0, end: 0, secrets: None }
    }

    fn mask(&self, lines: &mut [Line]) {
        for secret in self.secrets.iter().flatten() {
            for line in lines.iter_mut().filter(|line| line.text.contains(secret.reveal())) {
                line.text = line.text.replace(secret.reveal(), MASK);
            }
        }
    }

    /// The length of the log. None if nothing is left of it.
    fn length(&self, directories: &Directories) -> io::Result<Option<u64>> {
        let length = self.read(directories, |path, _| log::length(path))?;
        Ok(length.filter(|length| *length > 0))
    }

    /// Calls `read` with the log's directory. None if there is no log yet, or if it was deleted.
    fn read<T>(
        &self,
        directories: &Directories,
        read: impl Fn(&Path, LogLocation) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let live = directories.instance(self.source.instance).log();
        if live.is_dir() {
            let result = read(&live, LogLocation::Live);
            // A log that moves or is deleted while it is read seems empty.
            if live.is_dir() {
                return result.map(Some);
            }
        }

        if self.is_assigned {
            return Ok(None);
        }
        let Some(kept_log) = directories.kept_logs().find(self.source.instance) else {
            return Ok(None);
        };

        let result = read(&kept_log, LogLocation::Removed);
        if kept_log.is_dir() { result.map(Some) } else { Ok(None) }
    }
}

#[cfg(test)]
mod tests;
