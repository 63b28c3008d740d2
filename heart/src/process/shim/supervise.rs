//! A single run: start the application, log its output, wait, stop, clean up, and record the end.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use common::application::StopSignal;
use nix::sys::signalfd::SignalFd;
use node::tls::wall_clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions};

use super::init::InitProcess;
use super::launch::{LaunchedProcess, launch};
use super::lease::LeaseWatcher;
use super::log::{Step, Writer};
use super::record::{Ending, ExitRecord, ProcessRecord, Started, StopRecord, read_shortening};
use super::specification::{Specification, StoredSpecification, is_cancelled};
use super::start_request::LaunchRequest;
use super::stop::{self, Stop};
use super::streams::Streams;
use super::{prepare, tree};
use crate::sandbox::LimitEvents;

/// The delay after a failed write of output or of the record.
const DISK_RETRY: Duration = Duration::from_secs(1);

/// The life of a shim: starts the application of a run, and supervises it until all its processes have ended. Writes
/// the result of the start to `response_pipe`.
///
/// A canceled run ends without a record as soon as the shim notices.
///
/// # Errors
/// If no record could be written. Nothing is running then.
pub(super) fn run(request: &LaunchRequest, streams: Option<Streams>, response_pipe: File) -> io::Result<()> {
    let (signals, mut stored) = match set_up(request) {
        Ok(prepared) => prepared,
        Err(message) => return reply(response_pipe, &Started::Failed { message }),
    };

    let run_directory = &request.run_directory;
    stored.specification.streams = streams;
    let launched = launch(&stored);
    // Close our copies: otherwise, the caller would never see the end of the output.
    stored.specification.streams = None;
    let launched = match launched {
        Ok(launched) => launched,
        Err(message) => {
            let failure = Ending::LaunchFailed { message: message.clone() };
            let written =
                if is_cancelled(request) { Ok(()) } else { exit_record(failure, false, 0).write(run_directory) };
            return reply(response_pipe, &Started::Failed { message }).and(written);
        }
    };

    let mut supervision = Supervision::new(request, stored.specification, launched, signals)?;
    supervision.write_record();
    let started = Started::Running(supervision.record.clone());
    // This fails if the heart was killed meanwhile. The next heart finds the record.
    reply(response_pipe, &started).ok();
    // Without the privilege, as on a developer's machine, the score stays ordinary.
    fs::write("/proc/self/oom_score_adj", prepare::SHIM_OUT_OF_MEMORY_SCORE).ok();

    let ending = supervision.wait();
    supervision.clean_up();
    if supervision.is_cancelled || is_cancelled(request) {
        return supervision.record.remove(run_directory);
    }

    let lost_bytes = supervision.drain_output();
    let mut record = exit_record(supervision.final_ending(ending), supervision.stop.is_some(), lost_bytes);
    record.exceeded_grace = supervision.has_exceeded_grace();
    record.grace = supervision.stop.as_ref().map(Stop::grace);
    record.shortened = supervision.stop.as_ref().and_then(|stop| stop.shortened);
    record.cut_off = supervision.is_cut_off;
    record.refused = supervision.refused;
    record.write(run_directory)
}

/// Sets up the process as a shim, and reads what to run. An error is a sentence for the user.
fn set_up(request: &LaunchRequest) -> Result<(SignalFd, StoredSpecification), String> {
    let signals =
        prepare::become_shim().map_err(|error| format!("could not set up the application's supervisor: {error}"))?;
    let stored = StoredSpecification::for_request(request)
        .map_err(|error| format!("could not read the specification: {error}"))?;
    Ok((signals, stored))
}

/// Sends the result of a start to the spawner. The response ends when the file is closed.
pub(super) fn reply(mut response_pipe: File, started: &Started) -> io::Result<()> {
    response_pipe.write_all(&serde_json::to_vec(started)?)
}

/// A running application under supervision.
struct Supervision<'a> {
    request: &'a LaunchRequest,
    specification: Specification,
    application: Pid,
    record: ProcessRecord,
    /// False until the record has been written to disk.
    is_recorded: bool,
    /// True once the specification is gone or belongs to another run.
    is_cancelled: bool,
    /// The read end of the application's output; none once all writers have closed it.
    output: Option<OwnedFd>,
    /// The log, which is opened for the first output.
    writer: Option<Writer>,
    signals: SignalFd,
    /// How the main process ended, once it has been reaped.
    ending: Option<Ending>,
    /// True while this process has children.
    has_children: bool,
    /// The stop, once it has been requested or the lease has expired.
    stop: Option<Stop>,
    /// True if processes were still running at the end of the grace period.
    is_overdue: bool,
    /// When to try again after a failed write.
    disk_retry: Option<Instant>,
    /// The valid lease of an exclusive instance.
    lease: Option<LeaseWatcher>,
    /// The valid lease of the application's data.
    data_lease: Option<LeaseWatcher>,
    /// True once a lease has expired.
    is_cut_off: bool,
    /// The keeper of the PID namespace, if there is a sandbox.
    init_process: Option<InitProcess>,
    /// How often limits stopped the processes in the sandbox.
    refused: LimitEvents,
}

impl<'a> Supervision<'a> {
    fn new(
        request: &'a LaunchRequest,
        specification: Specification,
        launched: LaunchedProcess,
        signals: SignalFd,
    ) -> io::Result<Self> {
        let LaunchedProcess { record, output, lease, data_lease, init } = launched;
        let application =
            i32::try_from(record.application.pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self {
            request,
            specification,
            application,
            record,
            is_recorded: false,
            is_cancelled: false,
            output: Some(output),
            writer: None,
            signals,
            ending: None,
            has_children: true,
            stop: None,
            is_overdue: false,
            disk_retry: None,
            lease,
            data_lease,
            is_cut_off: false,
            init_process: init,
            refused: LimitEvents::default(),
        })
    }

    /// Writes the record of the processes, or schedules another attempt.
    ///
    /// Checks the specification before, to avoid overwriting the record of another run, and after, because canceling a
    /// run first removes the specification and then looks for the record.
    fn write_record(&mut self) {
        self.is_cancelled = is_cancelled(self.request);
        if self.is_cancelled {
            return;
        }

        match self.record.write(&self.request.run_directory) {
            Ok(()) => self.is_recorded = true,
            Err(_) => self.disk_retry = Some(Instant::now() + DISK_RETRY),
        }
        self.is_cancelled = is_cancelled(self.request);

        // The heart signals only the shims that have a record, so this shim may have missed a first lease.
        self.check_leases();
    }

    /// Waits until the main process has ended, or until the grace period of a stop is over.
    fn wait(&mut self) -> Ending {
        loop {
            self.reap();
            if self.is_cancelled {
                return Ending::Signalled { signal: Signal::KILL.as_raw() };
            }
            if let Some(stop) = &mut self.stop {
                // If the request is unreadable, the heart kills the run at the shortened deadline.
                if stop.shortened.is_none()
                    && let Ok(Some(reason)) = read_shortening(&self.request.run_directory)
                {
                    stop.shorten_for(reason);
                }
                stop.advance();
            }

            if let Some(ending) = &self.ending
                && !self.are_others_stopping()
            {
                return ending.clone();
            }
            if self.stop.as_ref().is_some_and(|stop| stop.deadline() <= Instant::now()) {
                self.is_overdue = true;
                return Ending::Signalled { signal: Signal::KILL.as_raw() };
            }
            self.handle_events();
        }
    }

    /// During a stop, the rest of the grace period is for the programs that handle the signal, and for the other
    /// processes in the main process's group.
    fn are_others_stopping(&self) -> bool {
        let Some(stop) = &self.stop else { return false };
        stop.is_finishing() || (self.has_children && rustix::process::test_kill_process_group(self.application).is_ok())
    }

    /// How the main process ended; `expected` if it has not been reaped.
    fn final_ending(&self, expected: Ending) -> Ending {
        // The kill only stood in for the stop signal, which would have ended any other process.
        if self.stop.as_ref().is_some_and(|stop| stop.has_killed_init) {
            return Ending::Signalled { signal: stop_signal(self.specification.stop_signal).as_raw() };
        }
        self.ending.clone().unwrap_or(expected)
    }

    /// True if work was interrupted that a longer grace period would have let continue.
    fn has_exceeded_grace(&self) -> bool {
        let Some(stop) = &self.stop else { return false };
        let has_grace = self.specification.stop_signal != StopSignal::Kill && self.specification.grace.0 > 0;
        has_grace && !self.is_cut_off && (self.is_overdue || stop.has_interrupted_work)
    }

    /// Waits for the next event, and handles it.
    fn handle_events(&mut self) {
        let now = Instant::now();
        if self.disk_retry.is_some_and(|retry| retry <= now) {
            self.disk_retry = None;
            if !self.is_recorded {
                self.write_record();
                if self.is_cancelled {
                    return;
                }
            }
        }

        let next_poll = self.stop.as_ref().map(|stop| stop.deadline().min(now + stop::POLL_INTERVAL));
        let timeout = [self.disk_retry, next_poll]
            .into_iter()
            .flatten()
            .min()
            .map(|wake| timespec(wake.saturating_duration_since(now)));

        let signals = PollFd::new(&self.signals, PollFlags::IN);
        let [lease, data_lease] = [&self.lease, &self.data_lease]
            .map(|lease| lease.as_ref().map_or_else(|| signals.clone(), |lease| PollFd::new(lease, PollFlags::IN)));
        let output = match &self.output {
            Some(output) if self.disk_retry.is_none() => Some(PollFd::new(output, PollFlags::IN)),
            Some(_) | None => None,
        };
        let polls_output = output.is_some();
        // Missing descriptors are replaced by the descriptor of signals, which is polled anyway.
        let mut events = [signals.clone(), lease, data_lease, output.unwrap_or(signals)];
        if poll(&mut events, timeout.as_ref()).is_err() {
            return;
        }

        let [is_signalled, is_lease_due, is_data_lease_due, is_readable] =
            events.each_ref().map(|event| !event.revents().is_empty());
        let has_output = is_readable && polls_output;
        if is_signalled {
            self.handle_signals();
        }
        if is_signalled || is_lease_due || is_data_lease_due {
            self.check_leases();
        }
        if has_output {
            self.handle_output();
        }
    }

    fn handle_signals(&mut self) {
        while let Ok(Some(signal)) = self.signals.read_signal() {
            if signal.ssi_signo == libc::SIGTERM.unsigned_abs() && self.stop.is_none() {
                self.begin_stop().advance();
                let longest_grace = self.specification.task_grace.unwrap_or(self.specification.grace);
                let record = StopRecord { deadline: wall_clock().after(longest_grace) };
                // Without the record, the next heart asks for the stop again, which changes nothing.
                record.write(&self.request.run_directory).ok();
            }
        }
    }

    /// Starts the stop, unless it is already in progress.
    fn begin_stop(&mut self) -> &mut Stop {
        let signal = stop_signal(self.specification.stop_signal);
        self.stop.get_or_insert_with(|| Stop::begin(&self.specification, &self.record.application, signal))
    }

    /// Unless its leases have been extended, stops the application within their grace period.
    fn check_leases(&mut self) {
        let expired = [&mut self.lease, &mut self.data_lease]
            .map(|watcher| watcher.take_if(|lease| !lease.is_valid().unwrap_or(false)));

        for lease in expired.into_iter().flatten() {
            let limit = Instant::now() + lease.grace_left();
            self.is_cut_off = true;
            self.begin_stop().shorten(limit);
        }
    }

    fn handle_output(&mut self) {
        match self.move_output() {
            Ok(Step::Moved | Step::Empty) => {}
            Ok(Step::Ended) => self.output = None,
            Err(_) => self.disk_retry = Some(Instant::now() + DISK_RETRY),
        }
    }

    /// Moves output from the pipe to the log once. Opens the log if necessary.
    fn move_output(&mut self) -> io::Result<Step> {
        let Some(output) = &self.output else {
            return Ok(Step::Ended);
        };

        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                let specification = &self.specification;
                let writer = Writer::open(&specification.log_directory, specification.log_limits)?;
                self.writer.insert(writer.masking(&specification.secrets.masked))
            }
        };
        writer.read_from(output.as_fd())
    }

    /// Reaps all children that have ended, including adopted orphans.
    fn reap(&mut self) {
        loop {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.application => {
                    self.ending = Some(ending_of(ExitStatus::from_raw(status.as_raw())));
                }
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => {
                    self.has_children = true;
                    return;
                }
                Err(_) => {
                    self.has_children = false;
                    return;
                }
            }
        }
    }

    /// Kills and reaps everything that is left, and removes the sandbox.
    fn clean_up(&mut self) {
        if let Some(init_process) = &self.init_process {
            init_process.end();
        }
        tree::kill_descendants(|| {
            self.reap();
            self.has_children
        })
        // A process that does not end is in uninterruptible sleep. It has been killed, and dies when it wakes up.
        .ok();
        if let Some(sandbox) = &self.specification.sandbox {
            self.refused = sandbox.refused();
            sandbox.clean_up();
        }
    }

    /// Moves the rest of the output to the log. Returns how many bytes could not be written.
    fn drain_output(&mut self) -> u64 {
        loop {
            match self.move_output() {
                Ok(Step::Moved) => {}
                Ok(Step::Empty | Step::Ended) => return 0,
                Err(_) => {
                    let remaining = self.output.as_ref().map(rustix::io::ioctl_fionread);
                    return remaining.and_then(Result::ok).unwrap_or(0);
                }
            }
        }
    }
}

fn exit_record(ending: Ending, stop_requested: bool, output_lost: u64) -> ExitRecord {
    ExitRecord {
        ending,
        at: wall_clock(),
        stop_requested,
        exceeded_grace: false,
        grace: None,
        shortened: None,
        cut_off: false,
        refused: LimitEvents::default(),
        output_lost,
    }
}

fn ending_of(status: ExitStatus) -> Ending {
    match (status.code(), status.signal()) {
        (Some(code), _) => Ending::Exited { code },
        (None, signal) => Ending::Signalled { signal: signal.unwrap_or_default() },
    }
}

fn stop_signal(signal: StopSignal) -> Signal {
    match signal {
        StopSignal::Term => Signal::TERM,
        StopSignal::Int => Signal::INT,
        StopSignal::Quit => Signal::QUIT,
        StopSignal::Hup => Signal::HUP,
        StopSignal::Usr1 => Signal::USR1,
        StopSignal::Usr2 => Signal::USR2,
        StopSignal::Winch => Signal::WINCH,
        StopSignal::Kill => Signal::KILL,
    }
}

/// The remaining time, rounded up so that `poll` does not return too early.
fn timespec(duration: Duration) -> Timespec {
    Timespec::try_from(duration).unwrap_or(Timespec { tv_sec: i64::MAX, tv_nsec: 0 })
}
