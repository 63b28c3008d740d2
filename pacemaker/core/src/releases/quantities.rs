//! The quantities of a release that becomes current again.
//!
//! Scaling is an operating decision, so a rollback keeps it. A quantity that a manifest has set is part of the code,
//! and goes back with it.

use common::id::InstanceTypeName;

use crate::applications::checks::{check_instances, wanted_instances};
use crate::records::applications::{Application, Version};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// A version with the quantities that it gets when it becomes current.
pub(super) fn with_scaled_quantities(state: &State, application: &Application, version: &Version) -> Version {
    let mut scaled = version.clone();
    if !state.follows(ReplayRule::ScaledRollbacks) || version.is_untried {
        return scaled;
    }

    for spec in version.types() {
        if let Some(quantity) = scaled_quantity(application, &spec.name) {
            let quantity = spec.scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity));
            scaled.quantities.insert(spec.name.clone(), quantity);
        }
    }

    // Limits must not block the way back, so the version then gets no more instances than it had.
    let fits = check_instances(state, wanted_instances(&scaled)).is_ok()
        && check_quota(state, application, &scaled, VersionPlacement::Current).is_ok();
    if !fits {
        for (name, quantity) in &mut scaled.quantities {
            *quantity = version.quantity(name).min(*quantity);
        }
    }
    scaled
}

/// The current quantity of a type, if it comes from scaling and not from a manifest.
fn scaled_quantity(application: &Application, name: &InstanceTypeName) -> Option<u32> {
    let current = application.current_version()?;
    let quantity = current.quantity(name);

    let is_scaled_since_deployment = quantity != current.instance_type(name)?.quantity;
    let is_last_scaling = application.scaled_quantities.get(name) == Some(&quantity);
    (is_scaled_since_deployment || is_last_scaling).then_some(quantity)
}
