//! Sets up a process for roles: logging, panics, limits and signals.

use std::path::Path;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::level_filters::LevelFilter;

use crate::error::Error;
use crate::telemetry;

/// Sets up this process for roles, and runs `work` in it.
///
/// The roles log to the file `log`, and warnings also go to stderr; with `is_verbose`, everything does.
///
/// # Errors
/// If the log cannot be opened, or `work` fails.
pub fn run<T, E: From<Error>>(log: &Path, is_verbose: bool, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let level = if is_verbose { LevelFilter::INFO } else { LevelFilter::WARN };
    telemetry::start(log, level).map_err(|error| Error::new("open the log of the roles", error))?;
    die_on_panic();
    raise_file_limit();

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::new("start the runtime", error))?;
    let result = runtime.block_on(work);
    // Do not wait for tasks that hang: everything important is on disk.
    runtime.shutdown_background();
    result
}

/// The signal that ended a foreground process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitSignal {
    /// Ctrl-C: `pm dev` also stops the applications.
    Interrupt,
    /// SIGTERM or SIGHUP: the applications keep running.
    Terminate,
}

/// The signals that end a foreground process.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    /// Takes over the signals, which no longer end the process directly.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn listen() -> Result<Self, Error> {
        let listen = |kind| signal(kind).map_err(|error| Error::new("listen for signals", error));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: listen(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> ExitSignal {
        tokio::select! {
            _ = self.interrupt.recv() => ExitSignal::Interrupt,
            _ = self.terminate.recv() => ExitSignal::Terminate,
            _ = self.hangup.recv() => ExitSignal::Terminate,
        }
    }
}

/// Makes a panic end the process with exit code 101, unless it is contained in a request or a duty.
///
/// The process must not continue with a dead part; its supervisor restarts it.
fn die_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        if host::bugs::record(panic) {
            tracing::error!(panic = %panic, "a request or a duty hit a bug, and failed");
            return;
        }
        tracing::error!(panic = %panic, "a task panicked: ending the process");
        end_process(101);
    }));
}

/// Raises the limit on open files as far as possible.
///
/// The usual soft limit of 1024 exists for programs that use `select`, but a router needs two files per request.
/// Applications get the ordinary limit back, and may raise it just as far.
fn raise_file_limit() {
    let raised =
        getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "could not raise the limit on open files");
    }
}

/// Ends the process immediately.
#[expect(clippy::exit, reason = "the whole purpose: tasks that hang must not keep a failed process alive")]
fn end_process(code: i32) -> ! {
    std::process::exit(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_contained_panic_is_reported_and_the_process_continues() {
        die_on_panic();
        let request = host::bugs::contain(async {
            tokio::task::yield_now().await;
            panic!("a defect");
        });

        let outcome: std::io::Result<()> = tokio::spawn(request).await.unwrap();
        drop(std::panic::take_hook());

        assert!(outcome.unwrap_err().to_string().contains("hit a bug"));
        assert!(host::bugs::recent().unwrap().contains("process.rs"));
    }

    #[test]
    fn open_file_limit_is_raised_to_the_system_maximum() {
        raise_file_limit();

        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        assert_eq!(soft, hard);
    }
}
