//! Changing the number of instances.

use std::collections::BTreeMap;

use common::id::{ApplicationId, InstanceTypeName};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use common::version_checks::check_quantity;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_instances, wanted_instances};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::rehearsals::running_rehearsal;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::releases::weights;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// Changes the number of instances of the current version, and of a version that is about to replace it.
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
        self.scale(change, self)
    }
}

impl Scale {
    /// Applies all quantities of a definition. Those that it has not changed do not override a pending version's.
    pub(crate) fn apply_definition(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let current = change.state.current_version_of(self.application);
        let mut changed = self.clone();
        changed.quantities.retain(|name, quantity| current.is_none_or(|version| version.quantity(name) != *quantity));
        self.scale(change, &changed)
    }

    fn scale(&self, change: &mut Transition<'_>, for_pending: &Self) -> Result<Outcome, Rejection> {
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
        let pending = for_pending.scaled_pending_versions(change.state, application, added)?;

        self.record_for_rollbacks(change);
        if let Some(version) = change.version(self.application, number) {
            version.quantities.extend(self.quantities.clone());
        }
        for scaled in pending {
            if let Some(version) = change.version(self.application, scaled.number) {
                version.quantities = scaled.quantities;
            }
        }
        weights::scale_canary(change, self.application, &self.quantities);
        Ok(Outcome::Done)
    }

    /// The pending versions with the new quantities. `added` counts the instances that the current version gains.
    fn scaled_pending_versions(
        &self,
        state: &State,
        application: &Application,
        mut added: u32,
    ) -> Result<Vec<Version>, Rejection> {
        if !state.supports(Feature::ScaledPendingReleases) {
            return Ok(Vec::new());
        }

        let mut versions = Vec::new();
        for (version, placement) in pending_versions(state, application) {
            let mut scaled = version.clone();
            for spec in version.types() {
                if let Some(&quantity) = self.quantities.get(&spec.name) {
                    let quantity = spec.scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity));
                    scaled.quantities.insert(spec.name.clone(), quantity);
                }
            }

            added = added.saturating_add(wanted_instances(&scaled).saturating_sub(wanted_instances(version)));
            check_instances(state, added)?;
            check_quota(state, application, &scaled, placement)?;
            versions.push(scaled);
        }

        Ok(versions)
    }

    /// Records the quantities that this command changes, so that a rollback can tell them from those of a manifest.
    fn record_for_rollbacks(&self, change: &mut Transition<'_>) {
        if !change.state.follows(ReplayRule::ScaledRollbacks) {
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

/// The versions that are being deployed or rehearsed, each with the place in which it will run.
fn pending_versions<'a>(state: &State, application: &'a Application) -> Vec<(&'a Version, VersionPlacement)> {
    let mut pending = BTreeMap::new();

    if let Some(number) = running_rehearsal(state, application.id).and_then(|rehearsal| rehearsal.report.release) {
        pending.insert(number, VersionPlacement::Current);
    }
    if let Some(job) = state.running_job(application).map(|record| &record.job) {
        if job.steps.iter().any(|step| step.name == StepName::Promote) {
            pending.insert(job.version_number, VersionPlacement::Current);
        } else if job.kind == JobKind::Deploy {
            pending.entry(job.version_number).or_insert(VersionPlacement::Beside);
        }
    }

    pending
        .into_iter()
        .filter(|(number, _)| application.current != Some(*number))
        .filter_map(|(number, placement)| Some((application.versions.get(&number)?, placement)))
        .collect()
}
