//! Changing the number of instances.

use std::collections::BTreeMap;

use common::id::{ApplicationId, InstanceTypeName};
use common::protocol::Feature;
use common::version_checks::check_quantity;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_instances;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::releases::weights;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// Changes the number of instances of the current version.
///
/// It lasts until a deployment whose manifest has another number. A rollback keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scale {
    /// The application.
    pub application: ApplicationId,
    /// The new quantity of each type.
    pub quantities: BTreeMap<InstanceTypeName, u32>,
}

impl LogCommand for Scale {
    const NEEDS: Option<Feature> = None;

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let version = state.applications.get(&self.application).and_then(|application| application.current_version());
        let changes: Vec<String> = self
            .quantities
            .iter()
            .map(|(name, quantity)| {
                let before = version.map_or(0, |version| version.quantity(name));
                format!("`{name}` from {before} to {quantity}")
            })
            .collect();

        let text = format!("scaled {}", changes.join(", "));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        application.check_not_managed()?;
        let Some(version) = application.current_version() else {
            return Err(RejectionCode::VersionState
                .with(format!("application `{}` has no current release to scale: promote one", application.name)));
        };

        let number = version.number;
        for (name, quantity) in &self.quantities {
            if version.instance_type(name).is_none() {
                let type_names: Vec<&str> = version.quantities.keys().map(InstanceTypeName::as_str).collect();
                return Err(RejectionCode::InstanceTypeNotFound.with(format!(
                    "release {number} of `{}` has no instance type `{name}`; it has {}",
                    application.name,
                    type_names.join(", ")
                )));
            }
            check_quantity(name, *quantity)?;
        }

        let added = self
            .quantities
            .iter()
            .map(|(name, quantity)| quantity.saturating_sub(version.quantity(name)))
            .fold(0_u32, u32::saturating_add);
        check_instances(change.state, added)?;

        let mut scaled = version.clone();
        scaled.quantities.extend(self.quantities.clone());
        check_quota(change.state, application, &scaled, VersionPlacement::Current)?;

        self.record_for_rollbacks(change);
        if let Some(version) = change.version(self.application, number) {
            version.quantities.extend(self.quantities.clone());
        }
        weights::scale_canary(change, self.application, &self.quantities);
        Ok(Outcome::Done)
    }
}

impl Scale {
    /// Records the quantities that this command changes, so that a rollback can tell them from those of a manifest.
    fn record_for_rollbacks(&self, change: &mut Transition<'_>) {
        if !change.state.supports(Feature::ScaledRollbacks) {
            return;
        }
        let Some(application) = change.application(self.application) else { return };
        let before = application.current_version().map(|version| version.quantities.clone()).unwrap_or_default();

        application.scaled_quantities.retain(|name, _| before.contains_key(name));
        for (name, quantity) in &self.quantities {
            if before.get(name) != Some(quantity) {
                application.scaled_quantities.insert(name.clone(), *quantity);
            }
        }
    }
}
