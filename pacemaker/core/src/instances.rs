//! Instances: placing, starting, observing, withdrawing, stopping and removing them.
//!
//! Every action on an instance is fenced by the instance's generation and checked against its goal, so a late plan
//! cannot stop an instance that serves requests.

mod assignment;
mod candidates;
mod desired_state;
mod explain;
mod goals;
pub(crate) mod moving;
mod network_faults;
mod observe;
mod one_off;
mod placement;
mod placing;
mod problems;
mod progress;
mod ranking;
mod spread;
mod task;

pub(crate) use self::candidates::Candidates;
pub(crate) use self::explain::quote_output;
pub use self::moving::MoveProgress;
pub(crate) use self::observe::{plan_observations, truncate_failure};
pub use self::one_off::ClientPurpose;
pub(crate) use self::placement::{placement_deadlines, plan_placement};
pub(crate) use self::progress::{Level, has_reached, is_silent, is_type_settled};
pub use self::spread::TypeKey;
pub(crate) use desired_state::{DesiredInstance, has_no_process, keeps_failing};
