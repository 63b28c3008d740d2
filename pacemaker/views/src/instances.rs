//! Instances: where they should run, what their nodes are told, and how they are explained.
//!
//! To read how an instance starts, read `placement`, which plans its next action on a node that `candidates` chooses.
//! Then `assignment` tells the node what to run, and `observe` turns the node's reports into actions.

pub mod assignment;
pub(crate) mod candidates;
pub mod explain;
pub mod grace;
pub mod network_faults;
pub(crate) mod observe;
pub mod one_off;
pub(crate) mod placement;
pub mod problems;
pub mod reveal;
pub mod spread;
pub mod task;

use pacemaker_core::State;
use pacemaker_core::instances::leases;
use pacemaker_core::records::instances::Instance;

/// True for an instance of a type that only one version may run at a time.
pub(crate) fn is_exclusive(state: &State, instance: &Instance) -> bool {
    leases::type_of(state, instance).is_some_and(|(_, spec)| spec.exclusive)
}
