//! Finds the problems that notifications announce.
//!
//! The leader finds the alerts again and again, and `pacemaker_core::notifications` records only the differences.
//! `alerts` finds them in the state, `figures` in the statistics, and `held` in repositories. `endings` decides whether
//! a problem is over.

pub(crate) mod alert;
pub mod alerts;
pub mod channels;
pub mod endings;
pub mod figures;
pub mod held;
mod losses;
pub mod reminder;
pub mod set_aside;
