//! What an earlier heart left behind: processes to adopt, records to read, debris to remove.
//!
//! Runs once, before anything else. A process is adopted only if its shim is provably the recorded one (PID, start
//! time and boot ID, verified through a pidfd). An unrelated process that has this PID today is neither adopted nor
//! signalled. Instances that are not in the journal are killed and removed. If a record is damaged, their files are
//! set aside instead of deleted.
//!
//! What cannot be removed, perhaps because an administrator mounted something there, is logged and skipped: at most,
//! its own instance fails.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use common::id::{ApplicationId, InstanceId};
use common::instance::{Failure, FailureCode};
use common::time::Timestamp;
use host::{error_chain, remove_if_present};

use super::keep::record::KeepRecord;
use super::keep::retained::set_aside_damaged;
use super::local::journal::JournalContent;
use super::local::{Condition, Entry, KILL_MARGIN, LocalInstance, Resumption, StopReason, delay_before_restart};
use crate::failure::failure;
use crate::machine::clock::Moment;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::machine::processes::{ProcessIdentity, sleep};
use crate::machine::removal::discard;
use crate::process::ending::End;
use crate::process::kind::NO_INSTANCE;
use crate::process::runs;
use crate::process::shim::{self, ExitRecord, ProcessRecord, StopRecord, StoredSpecification};
use crate::records;

/// How long to wait for the record of a shim that a killed heart had just started. It normally takes a millisecond.
const SHIM_START_TIMEOUT: Duration = Duration::from_millis(500);

/// Could not read an earlier heart's directory.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Could not read a directory or a record.
    #[error("could not read what an earlier heart left in {}", path.display())]
    Read {
        /// The path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Could not protect the files of an instance whose journal entry is damaged.
    #[error("could not mark {}, whose journal entry is damaged: free disk space, or move it elsewhere", path.display())]
    Mark {
        /// The directory of the instance.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Could not end a process that belongs to no instance.
    #[error("could not end what is left of a run in {}", path.display())]
    Kill {
        /// The directory of the run.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// The state of a run that an earlier heart started.
pub(super) enum EarlierRun {
    /// There was no run.
    Nothing,
    /// The run's process is still running.
    Alive(ProcessRecord),
    /// The run's records are unreadable, and its processes may still be running.
    Unclear(ProcessRecord),
    /// The run has ended. There is an exit record, unless its shim was killed.
    Ended,
}

/// Says whether an instance's package is unpacked in a way that the node can use with its current configuration.
type CanUse<'a> = &'a dyn Fn(&WorkDirectory, ApplicationId) -> bool;

/// Examines everything on disk, and returns the instances of this node.
///
/// # Errors
/// If a directory cannot be read or marked as damaged, or a process without an instance cannot be ended.
pub(crate) fn adopt(
    directories: &Directories,
    journal: JournalContent,
    boot_id: &str,
    can_use: CanUse<'_>,
) -> Result<BTreeMap<InstanceId, LocalInstance>, Error> {
    remove_strays(directories, &journal)?;
    mark_damaged(directories, &journal.unreadable)?;
    remove_builds(directories)?;

    let mut instances = BTreeMap::new();
    for (id, entry) in journal.entries {
        let instance = adopt_instance(directories, id, entry, boot_id, can_use)?;
        instances.insert(id, instance);
    }
    Ok(instances)
}

fn adopt_instance(
    directories: &Directories,
    id: InstanceId,
    mut entry: Entry,
    boot_id: &str,
    can_use: CanUse<'_>,
) -> Result<LocalInstance, Error> {
    let directory = directories.instance(id);
    if entry.boot_id != boot_id {
        // No process survives a reboot, and its records may be incomplete on disk.
        for path in directory.runs() {
            try_remove(&path);
        }
    }
    end_run(&directory.keep_run(), id);
    end_run(&directory.startup(), id);

    let earlier_run = find_run(&directory.run(), id).unwrap_or_else(|error| {
        // An instance with unreadable records must not prevent the adoption of others.
        tracing::error!(instance = %id, error = error_chain(&error), "could not adopt an instance");
        handle_unknown_run(&directory.run(), id)
    });
    let has_passed = runs::has_passed(&directory.run());

    let is_lost = entry.boot_id != boot_id && !entry.is_synced;
    let is_complete = can_use(&directory, entry.application);
    entry.is_laid_out = entry.is_laid_out && !is_lost && is_complete;
    if entry.is_laid_out {
        boot_id.clone_into(&mut entry.boot_id);
    } else if !matches!(earlier_run, EarlierRun::Alive(_) | EarlierRun::Unclear(_)) {
        reset(&directory, &mut entry, boot_id);
    }

    let stop_deadline = if matches!(earlier_run, EarlierRun::Alive(_)) { stop_deadline(&directory) } else { None };
    let (condition, failure) = match earlier_run {
        EarlierRun::Alive(process) if was_moved(&directory) => (stop_moved(process, id, &entry), None),
        EarlierRun::Alive(process) if stop_deadline.is_some() => (stopping(process, &entry), None),
        EarlierRun::Alive(process) => {
            tracing::info!(instance = %id, pid = process.application.pid, "adopted a process");
            let condition = if has_passed {
                Condition::Running { process, since: Moment(0) }
            } else {
                Condition::Starting(process)
            };
            (condition, None)
        }
        EarlierRun::Unclear(process) => (kill_unclear(process), None),
        EarlierRun::Ended => {
            let end = End::read(&directory.run());
            entry.needs_startup |= end.stop_requested && !entry.is_asleep;
            entry.has_succeeded = end.has_succeeded;
            (Condition::Idle, record_missed_exit(end, &entry))
        }
        EarlierRun::Nothing => (Condition::Idle, None),
    };

    let has_ended = condition == Condition::Idle;
    let mut local = LocalInstance::idle(entry);
    local.condition = condition;
    local.stop_deadline = stop_deadline;
    if failure.is_some() {
        local.entry.failure = failure;
    }

    if has_ended && local.entry.failure.is_some() {
        let delay = delay_before_restart(local.entry.restarts, has_passed);
        local.retry_at = Some(Moment(0).after(delay));
    }

    let was_interrupted = has_ended && local.entry.runs > 0 && local.entry.failure.is_none() && !local.entry.is_asleep;
    local.resumption = was_interrupted.then_some(Resumption::Due);

    Ok(local)
}

/// True if the instance's process was started in another directory, which was then moved or copied here.
fn was_moved(directory: &WorkDirectory) -> bool {
    // The old path may still lead here, through a link or a mount.
    let identity = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    records::read_with(&directory.run(), StoredSpecification::read).is_ok_and(|stored| {
        let original = stored.specification.log_directory.parent();
        original.and_then(identity) != identity(directory.root())
    })
}

/// Stops a process that still uses the old place of the data directory. It starts again here, and has not crashed.
fn stop_moved(process: ProcessRecord, id: InstanceId, entry: &Entry) -> Condition {
    tracing::warn!(
        instance = %id,
        "restarting an instance, because the data directory has moved and its process still uses the old path"
    );
    runs::request_stop(&process);
    stopping(process, entry)
}

/// The end of the grace period, if the instance's process has already been told to stop.
fn stop_deadline(directory: &WorkDirectory) -> Option<Timestamp> {
    let record = records::read_with(&directory.run(), StopRecord::read).ok()??;
    Some(record.deadline)
}

/// The condition of a process whose records are unreadable: it is killed at once.
fn kill_unclear(process: ProcessRecord) -> Condition {
    let text = "could not read the records of the process: ending it";
    Condition::Stopping { process, kill_at: Moment(0), reason: StopReason::Failed(failure(FailureCode::Exited, text)) }
}

/// The condition of a process that has been told to stop. Its shim observes the deadline, so the heart can allow a
/// whole grace period before it steps in.
fn stopping(process: ProcessRecord, entry: &Entry) -> Condition {
    Condition::Stopping {
        process,
        kill_at: Moment(0).after(entry.grace).after(KILL_MARGIN),
        reason: StopReason::NotWanted,
    }
}

/// The failure of a run that ended without being asked to, after adding it to the log. None if the heart that saw the
/// end has recorded it in the journal, or if the shim was killed too: in a power cut, nothing has crashed.
fn record_missed_exit(end: End, entry: &Entry) -> Option<Failure> {
    if end.is_logged && entry.failure.is_some() {
        return None;
    }

    // An earlier version of the heart noticed ends without adding them to the log.
    let may_be_known = end.stop_requested || entry.failure.is_some();
    let suffix = if may_be_known { "" } else { ", while the agent was not running" };
    let message = format!("the process {}{suffix}", end.description);
    end.append_to_log(&message);

    let mut failure = failure(FailureCode::Exited, message);
    failure.output_tail = end.output_tail;
    let has_crashed = !end.stop_requested && !end.was_lost;
    has_crashed.then_some(failure)
}

/// What to do with a run whose records are unreadable or that could not be ended: nothing may start while it may still
/// be running.
fn handle_unknown_run(run_directory: &Path, id: InstanceId) -> EarlierRun {
    let record = ProcessRecord::read(run_directory).ok().flatten();
    if let Some(process) = record
        && is_from_this_boot(&process.shim)
    {
        return EarlierRun::Unclear(process);
    }

    if let Err(error) = kill(run_directory, id) {
        tracing::error!(instance = %id, error = error_chain(&error), "could not end a run whose records are unreadable");
    }
    EarlierRun::Ended
}

/// Removes the instance's files, which may be incomplete.
fn reset(directory: &WorkDirectory, entry: &mut Entry, boot_id: &str) {
    // A marked directory is set aside when the instance is laid out or removed.
    if !directory.damage_marker().exists() {
        for path in directory.files() {
            try_remove(&path);
        }
    }

    entry.is_laid_out = false;
    entry.is_synced = false;
    entry.needs_startup = true;
    boot_id.clone_into(&mut entry.boot_id);
}

/// Removes debris, or logs why it cannot.
fn try_remove(path: &Path) {
    if let Err(error) = remove_if_present(path) {
        tracing::error!(path = %path.display(), %error, "could not remove a file or directory of an earlier run");
    }
}

/// Sets a directory with a damaged record aside, or logs why it cannot.
fn try_set_aside(directories: &Directories, directory: &WorkDirectory) {
    if let Err(error) = set_aside_damaged(directories, directory) {
        tracing::error!(path = %directory.root().display(), %error, "could not set aside files with a damaged record");
    }
}

/// Ends and removes instances that are not in the journal.
fn remove_strays(directories: &Directories, journal: &JournalContent) -> Result<(), Error> {
    for path in list(&directories.instances())? {
        let id: Option<InstanceId> = path.file_name().and_then(|name| name.to_str()?.parse().ok());
        if id.is_some_and(|id| journal.entries.contains_key(&id)) {
            continue;
        }
        // The command of a cron has its own record, and `commands` follows it.
        if id.is_some_and(|id| directories.command_record(id).exists()) {
            continue;
        }

        let directory = WorkDirectory::at(path.clone());
        if let Some(id) = id
            && !directory.runs().map(|run| end_run(&run, id)).iter().all(|has_ended| *has_ended)
        {
            // The instance's records are the only trace of its remaining processes, so the next heart needs them to try
            // again.
            continue;
        }

        let is_marked = directory.damage_marker().exists();
        if is_marked || id.is_some_and(|id| journal.unreadable.contains(&id) || KeepRecord::is_damaged(&directory)) {
            try_set_aside(directories, &directory);
            continue;
        }

        tracing::info!(directory = %path.display(), "removing an instance that is not in the journal");
        try_remove(&path);
    }
    Ok(())
}

/// Marks the directories that could not be set aside, because the journal is about to forget their damaged entries.
fn mark_damaged(directories: &Directories, unreadable: &[InstanceId]) -> Result<(), Error> {
    for id in unreadable {
        let directory = directories.instance(*id);
        if directory.root().is_dir() {
            host::write_private(&directory.damage_marker(), b"")
                .map_err(|source| Error::Mark { path: directory.root().to_owned(), source })?;
        }
    }
    Ok(())
}

/// Ends and removes all builds. Builds that are still assigned start over.
fn remove_builds(directories: &Directories) -> Result<(), Error> {
    for path in list(&directories.builds())? {
        let directory = WorkDirectory::at(path.clone());
        if !end_run(&directory.run(), NO_INSTANCE) {
            continue;
        }
        if KeepRecord::is_damaged(&directory) {
            try_set_aside(directories, &directory);
        } else if let Err(error) = discard(&path) {
            tracing::error!(path = %path.display(), %error, "could not remove a build of an earlier heart");
        }
    }
    Ok(())
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let read = |source| Error::Read { path: directory.to_owned(), source };
    fs::create_dir_all(directory).map_err(read)?;
    fs::read_dir(directory).map_err(read)?.map(|entry| entry.map(|entry| entry.path()).map_err(read)).collect()
}

/// Ends what is left of a run. If that fails, logs it and returns false, because the heart must start anyway.
pub(super) fn end_run(run_directory: &Path, id: InstanceId) -> bool {
    let ended = find_run(run_directory, id).and_then(|earlier_run| match earlier_run {
        EarlierRun::Alive(_) | EarlierRun::Unclear(_) => kill(run_directory, id),
        EarlierRun::Nothing | EarlierRun::Ended => Ok(()),
    });
    if let Err(error) = ended {
        tracing::error!(instance = %id, error = error_chain(&error), "could not end what is left of a run");
        return false;
    }
    true
}

pub(super) fn find_run(run_directory: &Path, id: InstanceId) -> Result<EarlierRun, Error> {
    let read = |source| Error::Read { path: run_directory.to_owned(), source };
    let started = Instant::now();
    loop {
        let process = ProcessRecord::read(run_directory).map_err(read)?;
        let exit = ExitRecord::read(run_directory).map_err(read)?;
        match (process, exit) {
            (_, Some(_)) => return Ok(EarlierRun::Ended),
            (Some(process), None) if process.shim.is_alive() => {
                return Ok(EarlierRun::Alive(process));
            }
            (Some(process), None) => return lost_shim(run_directory, id, &process),
            (None, None) => {}
        }

        // Either nothing was started, or a shim is about to write its record.
        let specification = run_directory.join("specification.json");
        if !specification.exists() {
            return Ok(EarlierRun::Nothing);
        }
        if started.elapsed() > SHIM_START_TIMEOUT {
            // If the shim starts later after all, it ends its process.
            shim::cancel(run_directory, id).map_err(|source| Error::Kill { path: run_directory.to_owned(), source })?;
            return Ok(EarlierRun::Nothing);
        }
        sleep();
    }
}

/// The state of a run whose shim disappeared without an exit record.
fn lost_shim(run_directory: &Path, id: InstanceId, process: &ProcessRecord) -> Result<EarlierRun, Error> {
    // The shim may have ended normally since the last check.
    let exit =
        ExitRecord::read(run_directory).map_err(|source| Error::Read { path: run_directory.to_owned(), source })?;
    if exit.is_none() && is_from_this_boot(&process.shim) {
        kill(run_directory, id)?;
    }
    Ok(EarlierRun::Ended)
}

fn is_from_this_boot(shim: &ProcessIdentity) -> bool {
    ProcessIdentity::current().is_ok_and(|identity| identity.boot_id == shim.boot_id)
}

fn kill(run_directory: &Path, id: InstanceId) -> Result<(), Error> {
    shim::kill_tree(run_directory, id).map_err(|source| Error::Kill { path: run_directory.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    const INSTANCE: InstanceId = InstanceId(1);

    fn journal(entries: BTreeMap<InstanceId, Entry>) -> JournalContent {
        JournalContent { entries, unreadable: Vec::new() }
    }

    fn has_code(directory: &WorkDirectory, _: ApplicationId) -> bool {
        directory.code().is_dir()
    }

    /// A directory with one laid-out instance of the given boot, with unreadable records.
    fn adopted(boot_id: &str, is_synced: bool) -> (LocalInstance, WorkDirectory, tempfile::TempDir) {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        let directory = directories.instance(INSTANCE);
        fs::create_dir_all(directory.code()).unwrap();
        fs::create_dir_all(directory.run()).unwrap();
        for record in ["specification.json", "process.json"] {
            fs::write(directory.run().join(record), "").unwrap();
        }

        let mut entry = Entry::new(&samples::instance(1), boot_id);
        entry.is_laid_out = true;
        entry.is_synced = is_synced;
        entry.port = Some(20_000);
        let entries = BTreeMap::from([(INSTANCE, entry)]);

        let mut instances = adopt(&directories, journal(entries), "this boot", &has_code).unwrap();

        (instances.remove(&INSTANCE).unwrap(), directory, root)
    }

    #[test]
    fn only_synced_files_are_used_after_a_power_cut() {
        let (instance, directory, _root) = adopted("another boot", false);
        assert!(!instance.entry.is_laid_out);
        assert!(!directory.code().exists());

        let (instance, directory, _root) = adopted("another boot", true);
        assert!(instance.entry.is_laid_out);
        assert!(directory.code().exists());
        assert_eq!(instance.entry.boot_id, "this boot");
        assert_eq!(instance.entry.port, Some(20_000));
        assert_eq!((instance.condition, instance.entry.failure), (Condition::Idle, None));
    }

    #[test]
    fn process_whose_records_were_lost_does_not_count_as_crashed() {
        let (instance, _, _root) = adopted("this boot", false);

        assert_eq!((instance.condition, instance.entry.failure), (Condition::Idle, None));
        assert!(instance.entry.is_laid_out);
    }

    #[test]
    fn journaled_exit_is_not_reported_as_unobserved() {
        let run = tempfile::tempdir().unwrap();
        let exit = r#"{"kind": "exited", "code": 1, "at": 1766252453000, "output_lost": 0}"#;
        fs::write(run.path().join("exit.json"), exit).unwrap();
        let mut entry = Entry::new(&samples::instance(1), "this boot");
        let message = |entry: &Entry| record_missed_exit(End::read(run.path()), entry).unwrap().message;
        assert!(message(&entry).ends_with("while the agent was not running"));

        entry.failure = Some(failure(FailureCode::Exited, "the process exited"));

        assert!(!message(&entry).contains("not running"));
    }

    #[test]
    fn process_with_unclear_records_is_stopped_before_anything_starts() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        let directory = directories.instance(INSTANCE);
        fs::create_dir_all(directory.run()).unwrap();

        let identity = ProcessIdentity::current().unwrap();
        let process = ProcessRecord {
            shim: identity.clone(),
            application: identity.clone(),
            output_pipe: 0,
            watches_data_lease: false,
            protocol: None,
        };
        let text = serde_json::to_vec(&process).unwrap();
        fs::write(directory.run().join("process.json"), text).unwrap();
        fs::write(directory.run().join("exit.json"), "").unwrap();

        let entry = Entry::new(&samples::instance(1), &identity.boot_id);

        let entries = BTreeMap::from([(INSTANCE, entry)]);
        let instances = adopt(&directories, journal(entries), &identity.boot_id, &has_code).unwrap();

        let condition = &instances[&INSTANCE].condition;
        assert!(matches!(condition, Condition::Stopping { process: stopped, .. } if *stopped == process));
    }

    #[test]
    fn unremovable_leftovers_do_not_block_startup() {
        testing::require(&[testing::need::ROOT]);
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        let stray = directories.instance(InstanceId(2)).code();
        let build = directories.build(common::id::JobId(3)).root().to_owned();
        let _mounts = [&stray, &build].map(|path| {
            fs::create_dir_all(path).unwrap();
            testing::SmallDisk::mount(path, 64 << 10)
        });

        let mut entry = Entry::new(&samples::instance(1), "this boot");
        entry.is_laid_out = true;
        fs::create_dir_all(directories.instance(INSTANCE).code()).unwrap();

        let instances =
            adopt(&directories, journal(BTreeMap::from([(INSTANCE, entry)])), "this boot", &has_code).unwrap();

        assert!(instances[&INSTANCE].entry.is_laid_out);
        assert!(stray.exists() && build.exists());
    }

    #[test]
    fn records_are_kept_for_processes_that_could_not_be_killed() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        let runs = [directories.instance(INSTANCE).run(), directories.build(common::id::JobId(2)).run()];
        for run in &runs {
            fs::create_dir_all(run).unwrap();
            fs::write(run.join("process.json"), "").unwrap();
        }

        adopt(&directories, journal(BTreeMap::new()), "this boot", &has_code).unwrap();

        assert!(runs.iter().all(|run| run.join("process.json").exists()));
    }

    #[test]
    fn files_with_a_damaged_record_or_journal_entry_are_set_aside() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        let [unreadable, damaged, stray] = [1, 2, 3].map(|id| directories.instance(InstanceId(id)));
        let job = directories.build(common::id::JobId(4));
        for (directory, text) in [(&unreadable, "1"), (&damaged, "2"), (&stray, "3"), (&job, "4")] {
            host::write_private(&directory.code().join("note"), text.as_bytes()).unwrap();
        }
        fs::write(damaged.keep_record(), "{").unwrap();
        fs::write(job.keep_record(), "{").unwrap();
        let journal = JournalContent { entries: BTreeMap::new(), unreadable: vec![InstanceId(1)] };

        adopt(&directories, journal, "this boot", &has_code).unwrap();

        let read_note = |path| fs::read_to_string(WorkDirectory::at(path).code().join("note")).unwrap();
        let mut notes: Vec<String> = list(&directories.damaged()).unwrap().into_iter().map(read_note).collect();
        notes.sort();
        assert_eq!(notes, ["1", "2", "4"]);
        assert!(list(&directories.instances()).unwrap().is_empty());
    }

    #[test]
    fn files_that_could_not_be_set_aside_survive_later_starts() {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::new(root.path().to_owned());
        host::write_private(&directories.instance(INSTANCE).code().join("note"), b"1").unwrap();
        fs::write(directories.damaged(), "a file is in the way").unwrap();
        let damaged = JournalContent { entries: BTreeMap::new(), unreadable: vec![INSTANCE] };
        let assigned_again = BTreeMap::from([(INSTANCE, Entry::new(&samples::instance(1), "this boot"))]);

        for content in [damaged, journal(BTreeMap::new()), journal(assigned_again)] {
            adopt(&directories, content, "this boot", &has_code).unwrap();
        }
        fs::remove_file(directories.damaged()).unwrap();
        adopt(&directories, journal(BTreeMap::new()), "this boot", &has_code).unwrap();

        let moved = WorkDirectory::at(list(&directories.damaged()).unwrap().remove(0));
        assert!(moved.code().join("note").exists());
    }
}
