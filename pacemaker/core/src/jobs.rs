//! Jobs: work that the cluster owns, and continues even if the client disconnects.
//!
//! `lifecycle` begins and ends jobs, and `sequences` lists their steps. What each step does is in `job_steps`.
//!
//! ```text
//! Running ──every step succeeded──► Succeeded
//!    ├──a step failed─────────────► Failed    what it started is undone
//!    └──a user aborted────────────► Aborted   what it started is undone
//! ```
//! A job can be undone until its version becomes current (`job_steps::handover`, in the step `promote`). After that it
//! can only continue. Undoing only changes goals: the planner then withdraws, stops and removes what the job had
//! started, while the current version serves as before. One-off commands (`run`) are jobs too, and run alongside.

pub mod build;
pub(crate) mod failure;
pub mod lifecycle;
pub(crate) mod retention;
pub mod run;
pub(crate) mod sequences;
pub mod story;
