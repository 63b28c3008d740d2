//! Instances: placing, starting, observing, withdrawing, stopping and removing them.
//!
//! `desired_state` says what each instance should do. `placing`, `goals` and `observe` apply the planner's actions.
//!
//! Every action on an instance is fenced by the instance's generation and checked against its goal, so a late plan
//! cannot stop an instance that serves requests.

pub mod desired;
pub mod desired_state;
pub(crate) mod goals;
pub mod grace;
pub mod leases;
pub mod moving;
pub mod observe;
pub(crate) mod placing;
pub mod progress;
mod ranking;
