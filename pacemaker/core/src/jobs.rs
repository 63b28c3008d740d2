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

pub(crate) mod abort;
mod build;
mod explain;
mod failure;
mod lifecycle;
pub(crate) mod run;
mod silence;
mod steps;
pub(crate) mod story;
mod waits;

pub(crate) use self::build::plan_build;
pub(crate) use self::failure::job_failure;
pub(crate) use self::lifecycle::waiting_step;
pub(crate) use self::run::plan_runs;
pub(crate) use self::silence::command_deadlines;
pub(crate) use self::steps::{
    STARTING_STEPS, plan_step, steps_of_deployment, switch_deadline, switching_steps, with_release_commands,
    with_services,
};
