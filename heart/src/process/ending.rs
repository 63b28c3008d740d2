//! How a run ended: exit code, time and last output, from the files that its shim left on disk.
//!
//! Any heart can read these files, whatever the release of the shim. The same sentence goes into the report, where `pm
//! deploy`, `pm why` and `pm status` show it, and into the log of the instance.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use common::assignment::DeadlineKill;
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use node::tls::wall_clock;

use super::last_output;
use super::runs::{EVICTED_MARKER, LOGGED_MARKER};
use super::shim::{Ending, ExitRecord, LogLimits, ProcessRecord, Specification, StoredSpecification, diagnosis, log};
use crate::machine::directories::{Directories, WorkDirectory, run_directories};
use crate::records;
use crate::sandbox::{LimitEvents, Sandbox};

/// The exit codes of a shell whose command cannot be executed or does not exist; `env` uses them too.
const NOT_EXECUTED: [i32; 2] = [126, 127];

/// A shell whose command was ended by a signal exits with this code plus the signal's number.
const SHELL_SIGNALS: i32 = 128;

/// The exit code of Laravel's worker when it has reached its `--memory`.
const LARAVEL_MEMORY_CODE: i32 = 12;

/// Keywords in the errors that programs print if they cannot change an owner or switch users. `gosu` prints "switching
/// to".
const USER_SWITCHES: [&str; 10] = [
    "chown",
    "ownership",
    "setuid",
    "setgid",
    "setresuid",
    "setresgid",
    "setgroups",
    "initgroups",
    "set groups",
    "switching to",
];

/// The kernel's errors for an ID that does not exist, and for `setgroups` without root.
const REFUSAL_MESSAGES: [&str; 2] = ["invalid argument", "operation not permitted"];

/// How a run ended.
#[derive(Debug)]
pub(crate) struct End {
    /// Completes "the process …": "exited with code 1 after 0.2 s, and printed nothing".
    pub(crate) description: String,
    /// The end of its output.
    pub(crate) output_tail: String,
    /// When the run ended. If the shim recorded nothing, this is the time when the records were read.
    at: Timestamp,
    /// True if it was asked to end.
    pub(crate) stop_requested: bool,
    /// The kill at the end of its grace period, if there was one and users can change the grace period.
    pub(crate) deadline_kill: Option<DeadlineKill>,
    /// True if it exited with code 0 by itself.
    pub(crate) has_succeeded: bool,
    /// True if it ended by itself in the way of a worker that expects to be started again.
    pub(crate) expects_restart: bool,
    /// True if the shim ended the run because its lease had expired.
    pub(crate) was_cut_off: bool,
    /// True if its shim was killed too, as in a power cut: the process did not crash.
    pub(crate) was_lost: bool,
    /// True if the agent ended the run because its application used the most memory.
    pub(crate) was_evicted: bool,
    /// True if the end is already in the instance's log.
    pub(crate) is_logged: bool,
    run_directory: PathBuf,
}

impl End {
    /// Reads how the run in this directory ended. Its shim must have exited. Blocks.
    pub(crate) fn read(run_directory: &Path) -> Self {
        let record = ExitRecord::read(run_directory).unwrap_or_else(|error| {
            let directory = run_directory.display();
            tracing::warn!(%directory, %error, "could not read how a process ended");
            None
        });
        let record = record.as_ref();
        let stored = records::read_with(run_directory, StoredSpecification::read).ok();
        let output_tail = stored.as_ref().map_or_else(String::new, |stored| final_output_of(run_directory, stored));
        let stop_requested = record.is_some_and(|record| record.stop_requested);
        let eviction = eviction(run_directory);
        let was_evicted = eviction.is_some();

        let mut description = describe(record.map(|record| &record.ending));
        if let Some(duration) = record.and_then(|record| uptime(run_directory, record.at)) {
            description.push_str(&format!(" after {}", duration.rounded()));
        }
        let mut deadline_kill = None;
        if let Some(record) = record
            && let Some(StoredSpecification { specification, .. }) = &stored
            && record.exceeded_grace
        {
            let grace = record.grace.unwrap_or(specification.grace);
            let kill = DeadlineKill { at: record.at, grace, shortened: record.shortened };
            description.push_str(&describe_deadline_kill(kill, &record.ending, specification));
            deadline_kill = (!specification.is_managed_server()).then_some(kill);
        } else if stop_requested {
            description.push_str(", as requested");
        } else {
            if output_tail.is_empty() && stored.is_some() {
                description.push_str(", and printed nothing");
            }

            let cause = eviction.or_else(|| cause(record?, stored.as_ref()?));
            let sandbox = stored.as_ref().and_then(|stored| stored.specification.sandbox.as_ref());
            let has_failed = record.is_some_and(|record| matches!(record.ending, Ending::Exited { code } if code != 0));
            let users_cause = if has_failed { missing_users(sandbox, &output_tail) } else { None };
            if let Some(cause) = users_cause.map(str::to_owned).or(cause) {
                description.push_str(&format!(": {cause}"));
            }
        }

        let expects_restart = match (record, &stored) {
            (Some(record), Some(stored)) if !stop_requested && !was_evicted && limit(record, stored).is_none() => {
                is_planned_end(&record.ending, &stored.specification.arguments)
            }
            _ => false,
        };

        Self {
            description,
            expects_restart,
            output_tail,
            at: record.map_or_else(wall_clock, |record| record.at),
            stop_requested,
            deadline_kill,
            has_succeeded: !stop_requested && record.is_some_and(|record| record.ending == Ending::Exited { code: 0 }),
            was_cut_off: record.is_some_and(|record| record.cut_off),
            was_lost: record.is_none(),
            was_evicted,
            is_logged: run_directory.join(LOGGED_MARKER).exists(),
            run_directory: run_directory.to_owned(),
        }
    }

    /// Adds a sentence about the end to the instance's log, unless a heart has already done so. Blocks.
    ///
    /// If the disk refuses the sentence, only a warning is logged, because the report contains the same sentence.
    pub(crate) fn append_to_log(&self, message: &str) {
        if self.run_directory.join(LOGGED_MARKER).exists() {
            return;
        }

        let logged = StoredSpecification::read(&self.run_directory).and_then(|stored| {
            let specification = &stored.specification;
            let line = line(self.at, message);
            log::append_line(&log_of(&self.run_directory), specification.log_limits, &line)?;
            std::fs::write(self.run_directory.join(LOGGED_MARKER), "")
        });
        if let Err(error) = logged {
            let directory = self.run_directory.display();
            tracing::warn!(%directory, %error, "could not add the end of a process to the instance's log");
        }
    }
}

/// True if the process of an instance has ended, and the heart has not yet added that to the instance's log.
pub fn has_unlogged_end(data_dir: &Path) -> bool {
    let instances = Directories::new(data_dir.to_owned()).instances();
    run_directories(data_dir)
        .into_iter()
        .filter(|run| run.starts_with(&instances) && *run == WorkDirectory::from_run(run).run())
        .any(|run| matches!(ExitRecord::read(&run), Ok(Some(_))) && !run.join(LOGGED_MARKER).exists())
}

/// Adds to an instance's log why its process could not be started.
pub(crate) fn log_failed_start(directory: &WorkDirectory, message: &str) {
    let line = line(wall_clock(), message);
    let logged = log::append_line(&directory.log(), LogLimits::default(), &line).and_then(|()| {
        std::fs::create_dir_all(directory.run())?;
        std::fs::write(directory.run().join(LOGGED_MARKER), "")
    });
    if let Err(error) = logged {
        let directory = directory.root().display();
        tracing::warn!(%directory, %error, "could not add to an instance's log why it did not start");
    }
}

/// A line of the platform in the log of an application, recognizable by its prefix.
fn line(at: Timestamp, message: &str) -> String {
    format!("paasmaker: {at}: {}", message.replace('\n', " "))
}

/// The end of what the run in this directory has printed so far. Blocks.
pub(crate) fn final_output(run_directory: &Path) -> String {
    match records::read_with(run_directory, StoredSpecification::read) {
        Ok(stored) => final_output_of(run_directory, &stored),
        Err(_) => String::new(),
    }
}

fn final_output_of(run_directory: &Path, stored: &StoredSpecification) -> String {
    last_output::since(&log_of(run_directory), stored.log_start)
}

/// The log of a run. The path in its specification is wrong once the data directory has been moved.
fn log_of(run_directory: &Path) -> PathBuf {
    WorkDirectory::from_run(run_directory).log()
}

/// How long a run lasted, from the time of the shim's first record to the end.
fn uptime(run_directory: &Path, ended: Timestamp) -> Option<Span> {
    let started = ProcessRecord::written(run_directory).ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(ended.since(Timestamp(u64::try_from(started.as_millis()).ok()?)))
}

/// How a run ended, in words: "exited with code 1".
pub(crate) fn describe(ending: Option<&Ending>) -> String {
    match ending {
        Some(Ending::Exited { code }) => format!("exited with code {code}"),
        Some(Ending::Signalled { signal }) => match signal_name(*signal) {
            Some(name) => format!("was killed by {name} (signal {signal})"),
            None => format!("was killed by signal {signal}"),
        },
        Some(Ending::LaunchFailed { message }) => format!("could not be started: {message}"),
        None => "was lost: its shim was killed".to_owned(),
    }
}

/// Continues the description of a run that exceeded its grace period, with the remedy.
fn describe_deadline_kill(kill: DeadlineKill, ending: &Ending, specification: &Specification) -> String {
    let grace = kill.grace;
    let reason = match ending {
        Ending::Signalled { signal: libc::SIGKILL } => {
            format!(", because it did not stop within its grace period of {grace}")
        }
        _ => format!(", but its grace period of {grace} ran out, so its remaining child processes were ended"),
    };

    match (specification.owner(), specification.environment.get("PM_INSTANCE_TYPE")) {
        (Some(owner), Some(instance_type)) if !specification.is_managed_server() => {
            format!("{reason}: {}", kill.advice(&owner.argument(), instance_type))
        }
        _ => reason,
    }
}

fn signal_name(signal: i32) -> Option<&'static str> {
    nix::sys::signal::Signal::try_from(signal).ok().map(nix::sys::signal::Signal::as_str)
}

/// The cause that the agent recorded, if it has ended the run to free memory.
fn eviction(run_directory: &Path) -> Option<String> {
    std::fs::read_to_string(run_directory.join(EVICTED_MARKER)).ok()
}

/// The lack of memory or the limit that ended a script. Blocks.
pub(super) fn resource_cause(run_directory: &Path, record: Option<&ExitRecord>) -> Option<String> {
    eviction(run_directory)
        .or_else(|| limit(record?, &records::read_with(run_directory, StoredSpecification::read).ok()?))
}

/// The likely cause of an end that was not requested.
fn cause(record: &ExitRecord, stored: &StoredSpecification) -> Option<String> {
    if let Some(limit) = limit(record, stored) {
        return Some(limit);
    }

    match &record.ending {
        Ending::Exited { code: 0 } => {
            let image = stored.specification.sandbox.as_ref().and_then(|sandbox| sandbox.image.as_ref());
            let may_exit = image.is_some_and(|image| image.may_exit);
            (!may_exit).then(|| "the command must stay in the foreground".to_owned())
        }
        Ending::Exited { code } if NOT_EXECUTED.contains(code) => diagnosis::explain(&stored.specification),
        Ending::Exited { code } => {
            let signal = signal_name(code.checked_sub(SHELL_SIGNALS)?)?;
            Some(format!("this exit code usually means that {signal} killed the command"))
        }
        Ending::Signalled { signal } if *signal == libc::SIGKILL => {
            Some("another program sent the signal, or the machine ran out of memory".to_owned())
        }
        Ending::Signalled { .. } | Ending::LaunchFailed { .. } => None,
    }
}

/// True if a worker with this command ends in this way by design, such as after a number of jobs.
///
/// Laravel's worker also ends when it has used its memory, and kills itself when a job exceeds its timeout.
fn is_planned_end(ending: &Ending, arguments: &[String]) -> bool {
    let is_laravel_worker = arguments.iter().any(|argument| argument.contains("queue:work"));
    match ending {
        Ending::Exited { code: 0 } => true,
        Ending::Exited { code } => {
            is_laravel_worker && [LARAVEL_MEMORY_CODE, SHELL_SIGNALS + libc::SIGKILL].contains(code)
        }
        Ending::Signalled { signal } => is_laravel_worker && *signal == libc::SIGKILL,
        Ending::LaunchFailed { .. } => false,
    }
}

/// The cause and the remedy, if the output of a failed image shows that it needs more users than its sandbox has.
pub(super) fn missing_users(sandbox: Option<&Sandbox>, output: &str) -> Option<&'static str> {
    let has_one_user = sandbox?.users.as_ref()?.on_node.is_none();
    (has_one_user && shows_user_switch(output)).then_some(
        "the image changes owners or switches users, but it has only one user, because the agent does not run as \
         root: run the agent as root (`sudo pm dev`), or use an image that runs as one unprivileged user",
    )
}

fn shows_user_switch(output: &str) -> bool {
    output.to_lowercase().lines().any(|line| {
        let is_in_line = |word: &&str| line.contains(word);
        USER_SWITCHES.iter().any(is_in_line) && REFUSAL_MESSAGES.iter().any(is_in_line)
    })
}

/// The limit that the application exceeded, or the machine's lack of memory.
fn limit(record: &ExitRecord, stored: &StoredSpecification) -> Option<String> {
    let limits = stored.specification.sandbox.as_ref()?.limits;
    let LimitEvents { memory, machine_memory, pids } = record.refused;

    // The limit may have been reached long ago, so it explains only an end that fits.
    let was_killed = match record.ending {
        Ending::Signalled { signal } => signal == libc::SIGKILL,
        Ending::Exited { code } => code == SHELL_SIGNALS + libc::SIGKILL,
        Ending::LaunchFailed { .. } => false,
    };

    if memory > 0
        && was_killed
        && let Some(allowed) = limits.memory
    {
        let allowed = ByteSize(allowed).to_string();
        return Some(format!("it used more than its {allowed} of memory"));
    }
    if machine_memory > 0 && was_killed {
        return Some("the machine ran out of memory".to_owned());
    }

    let has_failed = matches!(record.ending, Ending::Exited { code } if code != 0);
    if pids > 0
        && has_failed
        && let Some(allowed) = limits.pids
    {
        return Some(format!("it needed more than its {allowed} processes and threads"));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::fs;

    /// The records that a shim of the first release leaves.
    const SPECIFICATION: &str = r#"{"marker": "00", "specification": {"instance": 1, "arguments": ["sh"],
        "environment": {}, "directory": "/", "stop_signal": "TERM", "grace": 5000, "log_directory": "LOG",
        "log_limits": {"segment_bytes": 100, "segments": 4}}}"#;
    const EXIT: &str = r#"{"kind": "exited", "code": 1, "at": 1766252453000, "output_lost": 0}"#;

    #[test]
    fn only_the_documented_ends_of_a_worker_are_planned() {
        let laravel = "exec php artisan queue:work";

        for (command, ending, is_planned) in [
            ("node worker.js", Ending::Exited { code: 0 }, true),
            ("node worker.js", Ending::Exited { code: 12 }, false),
            ("node worker.js", Ending::Signalled { signal: libc::SIGKILL }, false),
            (laravel, Ending::Exited { code: 12 }, true),
            (laravel, Ending::Exited { code: 137 }, true),
            (laravel, Ending::Signalled { signal: libc::SIGKILL }, true),
            (laravel, Ending::Exited { code: 255 }, false),
            (laravel, Ending::Signalled { signal: libc::SIGSEGV }, false),
        ] {
            assert_eq!(is_planned_end(&ending, &[command.to_owned()]), is_planned, "{command}: {ending:?}");
        }
    }

    #[test]
    fn run_records_in_the_oldest_shim_format_are_readable() {
        let temp_dir = tempfile::tempdir().unwrap();
        let log = temp_dir.path().join("log");
        let run = temp_dir.path().join("run");
        fs::create_dir(&log).unwrap();
        fs::create_dir(&run).unwrap();
        fs::write(log::segment_path(&log, 0), "no database").unwrap();
        let specification = SPECIFICATION.replace("LOG", log.to_str().unwrap());
        fs::write(run.join("specification.json"), specification).unwrap();
        fs::write(run.join("exit.json"), EXIT).unwrap();

        let end = End::read(&run);
        end.append_to_log("the process ended");
        end.append_to_log("twice is once, for the heart that comes after");
        End::read(&run).append_to_log("twice is once");

        assert_eq!(end.description, "exited with code 1");
        assert_eq!(end.output_tail, "no database\n");
        let text = log::read(&log, 0, 1000).unwrap().bytes;
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "no database\npaasmaker: 2025-12-20T17:40:53Z: the process ended\n"
        );
    }

    #[test]
    fn failed_changes_of_owners_and_users_are_recognized() {
        for output in [
            "starting\nchown: /srv: Invalid argument",
            "nginx: [emerg] chown(\"/var/cache/nginx/client_temp\", 101) failed (22: Invalid argument)",
            "tar: ./index.php: Cannot change ownership to uid 33, gid 33: Invalid argument",
            "error: failed switching to \"postgres\": operation not permitted",
            "su-exec: setgroups(999): Operation not permitted",
        ] {
            assert!(shows_user_switch(output), "{output}");
        }
        assert!(!shows_user_switch("+ chown app /srv\nlisten: Invalid argument"));
    }

    #[test]
    fn durations_are_formatted_with_one_unit() {
        for (milliseconds, description) in [
            (0, "0ms"),
            (234, "234ms"),
            (9_999, "9.9s"),
            (10_000, "10s"),
            (200_000, "3m"),
            (7_200_000, "2h"),
            (864_000_000, "10d"),
        ] {
            assert_eq!(Span(milliseconds).rounded(), description);
        }
    }
}
