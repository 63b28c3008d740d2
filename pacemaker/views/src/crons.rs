//! Web crons: the leader's decisions, the calls, and the views of them.
//!
//! ```text
//! State ──CronPlanner::plan(wall)──► DecideCrons ──► the log ──► granted runs
//!   ▲                                                              │ cron_call, cron_targets
//!   └──────────── ReportCronRuns ◄── the request ◄─────────────────┘
//! ```
//!
//! Crons have their own planner, `CronPlanner`, because they follow another time: the leader's wall clock, which may
//! be set forward and back, instead of the log's, which only grows.
//!
//! - Each slot is decided once. `DecideCrons` is committed before a request is sent, and
//!   each decision names the time up to which the cron's slots were decided. If that has changed, the decision is
//!   stale. So two leaders cannot both fire a slot, and a deposed leader fires nothing.
//! - If several slots are due together, only the newest may run. The earlier ones were missed, and share one record.
//!   So no pause or clock change causes more than one request of a cron.
//! - Fired slots are kept as spans (`CronRecord::fired`). If the clock is set back, the slots ahead are open again,
//!   except those in a span: the schedule continues, and no slot fires twice.
//! - An attempt ends with the report of the pacemaker that made it, deposed or not. It is lost if that pacemaker is
//!   gone or has restarted, or if this leader has seen it overdue for as long as it may take. A late report corrects
//!   that. `overlap: forbid` holds until a lost request must have ended.
//! - `apply` never evaluates a schedule, because two versions of the program may have different time zone data, and
//!   must not disagree.
//! - A run changes nothing that the planner of instances, routers or hearts depend on.

pub mod calls;
pub(crate) mod explain;
pub mod planner;
mod slots;
pub mod views;
