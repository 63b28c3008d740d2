//! The state of this node: all its instances and builds.
//!
//! ```text
//!            LayOut              Launch              passes its check
//!  Idle ─────────────► Idle ─────────────► Starting ─────────────────► Running
//!  (nothing on disk)   (laid out)             │                           │
//!                        ▲                    └────► Stopping ◄───────────┘
//!                        │                              │ ended           │ ended by itself
//!                        └──────────────────────────────┴─────────────────┘
//! ```
//! Normally, an assigned instance is laid out, launched, found listening, and runs until it is stopped. [`Local`] is
//! plain data: [`Local::apply`] applies events, [`plan`](super::plan::plan) decides what to do next, and only the main
//! loop in `sync` owns one. The journal keeps the [`Entry`] of each instance.

mod backoff;
pub(crate) mod journal;
mod sleep;
mod transition;

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{AssignedInstance, BuildState, DeadlineKill, PackageReference};
use common::id::{ApplicationId, InstanceId, JobId};
use common::instance::{Failure, FailureCode};
use common::time::{Span, Timestamp};
use common::toolchain::ToolSpec;
use serde::{Deserialize, Serialize};

use crate::machine::clock::Moment;
use crate::machine::ports::Ports;
use crate::process::kind::ProcessKind;
use crate::process::shim::{EXIT_TIMEOUT, ProcessRecord};

pub use backoff::{BACKOFF_FIRST, BACKOFF_LIMIT, STABLE_AFTER, delay_before_restart};
pub use sleep::WakeState;
pub use transition::Event;

/// How many ports to try if other processes listen on them.
pub const PORT_TRIES: u8 = 3;

/// How many kills at a deadline to remember: enough for a deployment, and little in each report.
const DEADLINE_KILLS_MAX: usize = 20;

/// All instances and builds of this node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Local {
    /// By instance ID.
    pub instances: BTreeMap<InstanceId, LocalInstance>,
    /// By job.
    pub builds: BTreeMap<JobId, LocalBuild>,
    /// The node's free ports.
    pub ports: Ports,
    /// Whether exclusive instances may run here.
    pub fence: Fence,
    /// The applications whose data needs a lease that is not being renewed. None of their instances is started.
    pub lapsing: BTreeSet<ApplicationId>,
    /// The instances that were last killed at the end of their grace period, including removed instances.
    pub deadline_kills: BTreeMap<InstanceId, DeadlineKill>,
    /// The instances that could be launched, but wait for their turn after a reboot.
    pub queued: BTreeSet<InstanceId>,
}

/// Whether exclusive instances may run on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fence {
    /// Pacemakers respond: exclusive instances run.
    #[default]
    Open,
    /// The lease is valid, but pacemakers have not yet confirmed the assignment and acknowledged a report of this
    /// heart: running instances continue, but none is started.
    Unconfirmed,
    /// No pacemaker has responded for longer than the node's TTL: none may run.
    Closed,
}

/// An instance on this node.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalInstance {
    /// The part of the state that the journal keeps.
    pub entry: Entry,
    /// The state of its process.
    pub condition: Condition,
    /// The end of the grace period while its process is stopping, for the report.
    pub stop_deadline: Option<Timestamp>,
    /// The running task, of which there is only one at a time.
    pub work: Option<Work>,
    /// After a failure, when it may be laid out or started again.
    pub retry_at: Option<Moment>,
    /// After a failed removal, when to try again.
    pub retry_removal_at: Option<Moment>,
    /// How many ports in a row were taken by other processes.
    pub ports_lost: u8,
    /// True once the instance has exceeded its disk limit.
    pub is_over_quota: bool,
    /// True if its last run lasted a while, and ended in the way of a worker that expects to be started again.
    pub expects_restart: bool,
    /// The reason to delete the instance's `/tmp` as soon as the instance has no process.
    pub clear_reason: Option<String>,
    /// Tracks the requests for an instance that may sleep.
    pub awake: WakeState,
    /// The progress of its start, if an earlier heart had started it and this heart has found no process.
    pub resumption: Option<Resumption>,
}

/// The progress of an instance's first start after a reboot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// It has not been launched yet.
    Due,
    /// It was launched at this time.
    Begun(Moment),
}

/// The part of an instance's state that the journal keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The package in its directory.
    pub package: PackageReference,
    /// True if its directory is complete.
    pub is_laid_out: bool,
    /// The boot in which it was laid out.
    pub boot_id: String,
    /// True if its directory is certainly on disk, so that it can be used after a reboot.
    pub is_synced: bool,
    /// How long its processes may take to stop.
    pub grace: Span,
    /// The port of the instance, from its first start until its removal.
    pub port: Option<u16>,
    /// How often it has been started.
    pub runs: u64,
    /// True if the startup commands are due before the next start.
    pub needs_startup: bool,
    /// Restarts after failures, since it last ran well.
    pub restarts: u32,
    /// Why it is not running.
    pub failure: Option<Failure>,
    /// The reason for the last restart, which is kept until the instance has run well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<Failure>,
    /// True if the instance has served since it was last told to run. After a restart, it may then run while unhealthy.
    #[serde(default)]
    pub has_served: bool,
    /// True from the decision to let it sleep until its next start has succeeded or failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asleep: bool,
    /// True if its last run exited with code 0 by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_succeeded: bool,
    /// True if its restart policy allows no other run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_finished: bool,
    /// The reason why the instance receives no requests although it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unready: Option<String>,
    /// The instance's application, whose directory keeps its log after its removal; 0 in an entry of the first
    /// release.
    #[serde(default)]
    pub application: ApplicationId,
    /// The binary logarithm of the milliseconds of processor time that it has recently used. This is coarse, so that
    /// the journal is rarely written for it.
    #[serde(default)]
    pub activity: u32,
}

/// The state of an instance's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// There is no process.
    Idle,
    /// The process has not passed its start check yet.
    Starting(ProcessRecord),
    /// The process has passed its start check.
    Running {
        /// The process.
        process: ProcessRecord,
        /// When it passed the start check.
        since: Moment,
    },
    /// The process must be stopped: it failed its start check or stopped listening, or another process listens on its
    /// port.
    Failing {
        /// The process.
        process: ProcessRecord,
        /// The cause of the failure.
        failure: Failure,
    },
    /// The process has been told to end.
    Stopping {
        /// The process.
        process: ProcessRecord,
        /// When to kill everything that is left of it.
        kill_at: Moment,
        /// Why it must end.
        reason: StopReason,
    },
}

impl Condition {
    /// The process, if there is one.
    pub const fn process(&self) -> Option<&ProcessRecord> {
        match self {
            Self::Idle => None,
            Self::Starting(process)
            | Self::Running { process, .. }
            | Self::Failing { process, .. }
            | Self::Stopping { process, .. } => Some(process),
        }
    }
}

/// Why a process is being stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// It should not run any more.
    NotWanted,
    /// The process failed its start check, or another process listens on its port.
    Failed(Failure),
}

/// The task that works on an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Fetching, unpacking and copying the package.
    LayingOut,
    /// Running startup commands, then starting the process.
    Launching,
    /// Ending a canceled [`Work::LayingOut`] or [`Work::Launching`].
    Canceling,
    /// Deleting its directory.
    Removing,
    /// The instance's `/tmp` is being deleted.
    Clearing,
}

/// A build on this node.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalBuild {
    /// Whether the job runs a build, release commands or a one-off command.
    pub kind: ProcessKind,
    /// The state of the build.
    pub state: BuildState,
    /// The tools that it has chosen so far.
    pub tools: Vec<ToolSpec>,
    /// True once it has been canceled.
    pub is_aborted: bool,
}

impl Entry {
    /// The entry of an instance that has nothing on disk yet.
    pub fn new(assigned: &AssignedInstance, boot_id: &str) -> Self {
        Self {
            package: assigned.package.clone(),
            grace: assigned.longest_grace(),
            is_laid_out: false,
            boot_id: boot_id.to_owned(),
            is_synced: false,
            port: None,
            runs: 0,
            needs_startup: true,
            restarts: 0,
            failure: None,
            last_failure: None,
            has_served: false,
            is_asleep: false,
            has_succeeded: false,
            is_finished: false,
            unready: None,
            application: assigned.subject.application_id,
            activity: 0,
        }
    }
}

impl LocalInstance {
    /// An instance without a process or a task.
    pub const fn idle(entry: Entry) -> Self {
        Self {
            entry,
            condition: Condition::Idle,
            stop_deadline: None,
            work: None,
            retry_at: None,
            retry_removal_at: None,
            ports_lost: 0,
            is_over_quota: false,
            expects_restart: false,
            clear_reason: None,
            awake: WakeState { last_request: None, last_work: None, until: None },
            resumption: None,
        }
    }

    /// Why it is not running, or will not be running once its process has been stopped.
    pub const fn failure(&self) -> Option<&Failure> {
        match &self.condition {
            Condition::Failing { failure, .. } | Condition::Stopping { reason: StopReason::Failed(failure), .. } => {
                Some(failure)
            }
            Condition::Idle
            | Condition::Starting(_)
            | Condition::Running { .. }
            | Condition::Stopping { reason: StopReason::NotWanted, .. } => self.entry.failure.as_ref(),
        }
    }

    /// True if its process is being stopped only to start again immediately on another port.
    pub fn tries_another_port(&self) -> bool {
        let is_taken = self.failure().is_some_and(|failure| failure.code == FailureCode::PortTaken);
        is_taken && self.condition != Condition::Idle && self.ports_lost + 1 < PORT_TRIES
    }

    /// True if it may be tried again now.
    pub fn is_due(&self, now: Moment) -> bool {
        self.retry_at.is_none_or(|at| at <= now)
    }

    /// True if its directory may be deleted now.
    pub fn is_removable(&self, now: Moment) -> bool {
        self.retry_removal_at.is_none_or(|at| at <= now)
    }
}

impl Local {
    /// The next time at which the plan may change without an event.
    pub fn next_deadline(&self, now: Moment) -> Option<Moment> {
        self.instances
            .values()
            .filter_map(|instance| match &instance.condition {
                Condition::Idle => earliest(instance.retry_at, instance.retry_removal_at, now),
                Condition::Starting(_) | Condition::Failing { .. } => None,
                Condition::Running { since, .. } => {
                    let stable_at = (instance.entry.restarts > 0).then(|| since.after(STABLE_AFTER));
                    earliest(stable_at, instance.awake.until, now)
                }
                Condition::Stopping { kill_at, .. } => Some(*kill_at),
            })
            .filter(|at| *at > now)
            .min()
    }
}

/// The earlier of two times, among those that are still in the future.
fn earliest(first: Option<Moment>, second: Option<Moment>, now: Moment) -> Option<Moment> {
    [first, second].into_iter().flatten().filter(|at| *at > now).min()
}

/// How long after the grace period the heart itself kills a process. Normally, its shim has already killed it at the
/// end of the grace period, so this margin is for shims that cannot. The margin is longer than the shim waits for the
/// processes that it killed.
pub const KILL_MARGIN: Span = Span::seconds(15);
const _: () = assert!(KILL_MARGIN.duration().as_secs() > EXIT_TIMEOUT.as_secs());

pub use common::fence::FENCE_GRACE;
