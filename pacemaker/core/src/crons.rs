//! Web crons: users' commands (`added`, `commands`), the leader's decisions (`decide`), and their results (`reports`).
//!
//! The planner and the calls are in `pacemaker_views::crons`. These rules apply to what they record:
//!
//! - Each slot is decided once. [`DecideCrons`](crate::command::DecideCrons) is committed before a request is sent, and
//!   each decision names the time up to which the cron's slots were decided. If that has changed, the decision is
//!   stale. So two leaders cannot both fire a slot, and a deposed leader fires nothing.
//! - Fired slots are kept as spans (`CronRecord::fired`). If the clock is set back, the slots ahead are open again,
//!   except those in a span: the schedule continues, and no slot fires twice.
//! - An attempt ends with the report of the pacemaker that made it, deposed or not. A late report corrects an
//!   attempt that was recorded as lost.
//! - `apply` never evaluates a schedule, because two versions of the program may have different time zone data, and
//!   must not disagree.
//! - A command is [`assigned`] to a node. From then on, it depends on no pacemaker: whichever leads reports its end.
//! - A run changes nothing that the planner of instances or routers depend on.

pub mod added;
pub mod assigned;
pub mod commands;
pub mod decide;
pub mod reports;
pub mod runs;
pub mod specs;
pub(crate) mod versions;
