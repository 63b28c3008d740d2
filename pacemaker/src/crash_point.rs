//! Places where a pacemaker under test kills itself, as if by `kill -9` at the worst moment.
//!
//! Only [`Config::crash_at`](crate::Config::crash_at) activates a crash point, and only tests set it.

/// A step before or after which the process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// A slot is due, but the log has nothing about it.
    BeforeCronRecord,
    /// An attempt has been recorded and the connection is open, but nothing has been sent.
    BeforeCronRequest,
    /// The answer has arrived, but has not been reported.
    AfterCronAnswer,
}

/// The active crash point, if any.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Crash(pub(crate) Option<CrashPoint>);

impl Crash {
    /// Kills this process if `point` is active.
    pub(crate) fn at(self, point: CrashPoint) {
        if self.0 == Some(point) {
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL)
                .expect("a process may always kill itself");
        }
    }
}
