//! The leader's decisions about the slots and runs of web crons, and the reports that it receives about them.

use common::application::CronKey;
use common::id::{ApplicationId, InstanceId, RunId, VersionNumber};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

/// One decision of a leader. It is checked again when it is applied, and does nothing if it is stale.
///
/// All times are the leader's wall clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CronDecision {
    /// Fires a slot that is due: its run begins, and the leader sends the request once this is committed.
    Fire {
        /// The application.
        application: ApplicationId,
        /// The cron.
        cron: CronKey,
        /// The current version.
        version: VersionNumber,
        /// Fence: the time up to which the cron's slots are decided.
        after: Timestamp,
        /// The slot.
        scheduled: Timestamp,
    },
    /// Skips a slot that is due and must not run.
    Skip {
        /// The application.
        application: ApplicationId,
        /// The cron.
        cron: CronKey,
        /// Fence: the time up to which the cron's slots are decided.
        after: Timestamp,
        /// The slot.
        scheduled: Timestamp,
        /// The reason.
        reason: SkipReason,
    },
    /// Records slots that passed undecided, and are too old to run.
    Miss {
        /// The application.
        application: ApplicationId,
        /// The cron.
        cron: CronKey,
        /// Fence: the time up to which the cron's slots are decided.
        after: Timestamp,
        /// The first slot.
        first: Timestamp,
        /// The last slot.
        last: Timestamp,
        /// The number of slots. `CRON_MISSED_COUNTED` means "at least".
        count: u64,
        /// True if they were noticed in time, and only had to wait for capacity until the next slot was due. Then they
        /// are skipped, not missed.
        #[serde(default)]
        had_no_room: bool,
    },
    /// Begins the next attempt of a run that waits, or whose next attempt is due.
    Claim {
        /// The run.
        run: RunId,
    },
    /// Gives up an attempt whose pacemaker is gone or should have reported long ago, or a waiting run whose next
    /// attempt did not begin in time.
    Lose {
        /// The run.
        run: RunId,
        /// The number of the attempt. For a waiting run, the last one that began.
        attempt: u32,
    },
    /// Corrects the times of a cron that are ahead of the wall clock because the clock was set back, so that nothing
    /// waits for a time that never existed. Fired slots stay fired.
    Rewind {
        /// The application.
        application: ApplicationId,
        /// The cron.
        cron: CronKey,
        /// Fence: the time up to which its slots were decided.
        from: Timestamp,
        /// The wall clock.
        to: Timestamp,
    },
    /// Records that due runs have been waiting for capacity all this time, so that a later leader does not consider
    /// them missed.
    Wait {
        /// The application whose crons wait. None for all applications.
        application: Option<ApplicationId>,
        /// When the wait began.
        since: Timestamp,
    },
}

/// Why a due slot did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipReason {
    /// An earlier run was still active, and the manifest forbids overlaps.
    Overlap,
    /// The application had no current version.
    NoCurrentVersion,
    /// The cron had the maximum of active runs.
    TooMany,
    /// The maximum of requests was running until the next slot was due.
    NoRoom,
    /// The application was asleep, and is a preview or has a cron with `wake: false`.
    Asleep,
}

/// An attempt that a decision begins. The runner makes the attempt only if it is still the latest of its run and still
/// granted to that runner, because the outcome may arrive late, when other pacemakers have continued the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronGrant {
    /// The run.
    pub run: RunId,
    /// The number of the attempt.
    pub attempt: u32,
}

/// The outcome of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronReport {
    /// The run.
    pub run: RunId,
    /// The number of the attempt. A report of any but the latest is stale.
    pub attempt: u32,
    /// The instance that was called.
    pub instance: Option<InstanceId>,
    /// The HTTP status of the response.
    pub status: Option<u16>,
    /// When the attempt ended, by the wall clock of the pacemaker that made it.
    pub ended: Timestamp,
    /// How long it took, by a monotonic clock.
    pub duration: Span,
    /// How it ended.
    pub result: CronResult,
    /// The result in one sentence for people, cut to `MESSAGE_MAX_BYTES`.
    pub words: String,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CronResult {
    /// The response was 2xx.
    Succeeded,
    /// The response was not 2xx, or there was none.
    Failed,
    /// There was no response within the timeout.
    TimedOut,
    /// The outcome is unknown, because the pacemaker that should have made the request is gone.
    Lost,
}
