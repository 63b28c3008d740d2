//! The leader's plans for jobs, and the explanations of jobs.
//!
//! `build`, `run` and `switch` plan the actions that depend on reports, and `silence` gives up on silent nodes.
//! `explain`, `waits` and `story` describe a job to users. `pacemaker_core::jobs` has the life cycle of a job.

pub(crate) mod build;
pub mod explain;
pub(crate) mod run;
pub(crate) mod silence;
pub(crate) mod story;
pub(crate) mod switch;
mod waits;
