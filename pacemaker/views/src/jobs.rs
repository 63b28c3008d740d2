//! Jobs: work that the cluster owns, and continues even if the client disconnects.
//!
//! ```text
//! Running ──every step succeeded──► Succeeded
//!    ├──a step failed─────────────► Failed    what it started is undone
//!    └──a user aborted────────────► Aborted   what it started is undone
//! ```
//! A job can be undone until its version becomes current (`Transition::hand_over`, in the step `promote`). After that
//! it can only continue. Undoing only changes goals: the planner then withdraws, stops and removes what the job had
//! started, while the current version serves as before. One-off commands (`run`) are jobs too, and run alongside.

pub(crate) mod build;
pub mod explain;
pub(crate) mod run;
pub(crate) mod silence;
pub(crate) mod story;
pub(crate) mod switch;
mod waits;
