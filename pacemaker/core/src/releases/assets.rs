//! Records the releases whose hashed files routers still serve. [`common::assets`] has an overview.

use common::assets::SERVED_FOR;
use common::id::{ApplicationId, VersionNumber};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::rules::EarlierAssets;
use crate::state::State;
use crate::transition::Transition;

/// The most records of an application. Each is in every routing table, and a router may search all of them.
const RECORDS_MAX: usize = 200;

/// Stops serving the hashed files of an application's earlier releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeAssets {
    /// The application.
    pub application: ApplicationId,
}

impl LogCommand for PurgeAssets {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::EarlierAssets)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(self.application, "purged the files of earlier releases".to_owned()))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        set_records(change, self.application, Vec::new());
        Ok(Outcome::Done)
    }
}

/// Records the current release, which `next` is about to replace.
pub(crate) fn record_replacement(change: &mut Transition<'_>, id: ApplicationId, next: VersionNumber) {
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else { return };
    let Some((current, next)) = application.current_version().zip(application.versions.get(&next)) else { return };
    if !state.supports(Feature::EarlierAssets) || application.serves.is_some() {
        return;
    }

    let now = change.now();
    let mut records = application.earlier_assets.clone();
    records.retain(|record| record.until > now);
    if has_replaced_secret(current, next) {
        records.clear();
    }

    if current.package != next.package && !may_have_old_secret(application, current, next) {
        for record in assets_of(state, application, current, now.after(SERVED_FOR)) {
            records.retain(|other| (&other.package, &other.instance_type) != (&record.package, &record.instance_type));
            records.push(record);
        }
    }
    records.drain(..records.len().saturating_sub(RECORDS_MAX));
    set_records(change, id, records);
}

/// A record for each type of a release whose instances get requests from visitors.
pub fn assets_of(state: &State, application: &Application, version: &Version, until: Timestamp) -> Vec<EarlierAssets> {
    let mut records: Vec<EarlierAssets> = Vec::new();
    for instance in state.instances_of(version) {
        // An instance that the release has taken over still runs the package with which it started.
        let origin = version.adopted.get(&instance.id).and_then(|number| application.versions.get(number));
        let Some(package) = &origin.unwrap_or(version).package else { continue };
        let spec = version.instance_type(&instance.instance_type);
        if !spec.is_some_and(|spec| spec.is_public() || spec.static_files.is_some()) {
            continue;
        }

        let is_same = |record: &&mut EarlierAssets| {
            record.package == package.digest && record.instance_type == instance.instance_type
        };
        if let Some(record) = records.iter_mut().find(is_same) {
            record.nodes.insert(instance.node);
        } else {
            let instance_type = instance.instance_type.clone();
            let nodes = [instance.node].into();
            records.push(EarlierAssets { instance_type, package: package.digest.clone(), nodes, until });
        }
    }
    records
}

/// True if the files of a release may contain a secret that `next` no longer has.
fn may_have_old_secret(application: &Application, version: &Version, next: &Version) -> bool {
    // Changing a variable repeats a release without a build.
    match application.versions.get(&version.original()) {
        Some(built) => has_replaced_secret(built, next) || has_replaced_secret(version, next),
        None => version.spec.build_runs_commands(),
    }
}

/// True if a build of `version` gets a secret that `next` lacks, or has with another value.
fn has_replaced_secret(version: &Version, next: &Version) -> bool {
    let in_settings = version
        .settings
        .all
        .iter()
        .any(|(name, value)| value.is_secret(name.as_str()) && next.settings.all.get(name) != Some(value));
    let in_workspace =
        version.workspace_secrets.iter().any(|(name, value)| next.workspace_secrets.get(name) != Some(value));

    version.spec.build_runs_commands() && (in_settings || in_workspace)
}

fn set_records(change: &mut Transition<'_>, id: ApplicationId, records: Vec<EarlierAssets>) {
    let has_changed =
        change.state.applications.get(&id).is_some_and(|application| application.earlier_assets != records);
    if has_changed && let Some(application) = change.application(id) {
        application.earlier_assets = records;
        change.state.routes_generation = change.index();
    }
}
