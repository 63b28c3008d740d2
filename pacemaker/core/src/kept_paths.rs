//! Kept paths (`application.keep`, `pm keep`), and how an application begins to keep a path.
//!
//! ```text
//! a new version is about to use a new path ─► all versions keep it ─► their instances stop ─► they may start again
//! ```
//! The heart carries the files over before the next process starts, whichever version that process belongs to. So
//! release commands, a failed deployment and a rollback all find the same data.

use common::application::keep::{self, KeepError, KeptPath};
use common::assignment::with_provider;
use common::id::{ApplicationId, InstanceId, NodeId};
use common::instance::InstanceGoal;
use common::manifest::service::directory_credentials;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::applications::files::bind_to_written_files;
use crate::instances::desired::{has_no_process, is_silent};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::losses;
use crate::records::applications::{Application, CarryOver, Version, VersionTarget};
use crate::records::instances::Exposure;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::services::renewal::begin_renewal;
use crate::services::service_credentials;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Keeps paths in addition to the paths of the manifest, or stops keeping them.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepPaths {
    /// The application.
    pub application: ApplicationId,
    /// The paths.
    pub paths: Vec<KeptPath>,
    /// True if later deployments no longer keep them.
    pub remove: bool,
    /// The node on which files were written to the paths. It stores them, unless the application has files elsewhere.
    pub node: Option<NodeId>,
    /// Unused paths of the current version, which its new release no longer keeps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instead_of: Vec<KeptPath>,
    /// The instance whose version of a file is used if several have written it.
    pub from: Option<InstanceId>,
}

impl LogCommand for KeepPaths {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let verb = if self.remove { "stopped" } else { "began" };
        let text = format!("{verb} keeping {}", self.describe());
        Some(AuditMessage::application(self.application, text))
    }

    /// Without a current version, the next deployment keeps the paths.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        check_idle(application)?;
        let paths = self.paths_after(application)?;

        let outcome = if !self.remove
            && let Some(version) = application.current_version()
            && !version.keeps_all(&self.paths)
        {
            let application = application.clone();
            let version = version.clone();
            self.begin_keeping_release(change, application, version)?
        } else {
            Outcome::Done
        };

        if let Some(application) = change.application(self.application) {
            application.keep = paths;
            if let (Outcome::Job { version, .. }, Some(from)) = (&outcome, self.from) {
                application.carry_over.preferred = Some((*version, from));
            }
        }
        Ok(outcome)
    }
}

impl KeepPaths {
    fn describe(&self) -> String {
        truncate_message(&keep::describe(&self.paths))
    }

    /// The paths that the application keeps by command afterwards.
    fn paths_after(&self, application: &Application) -> Result<Vec<KeptPath>, Rejection> {
        let mut paths = application.keep.clone();
        for path in &self.paths {
            // The order decides which of two nested paths have their own volumes.
            if !self.remove && path.is_in_image() && paths.contains(path) {
                continue;
            }

            let count = paths.len();
            paths.retain(|kept_path| kept_path.path() != path.path());
            if !self.remove {
                paths.push(path.clone());
            } else if paths.len() == count {
                let reason = format!(
                    "`{path}` was not added with `pm keep`: if it is in the manifest, remove it there (`pm init` \
                     writes one), and deploy"
                );
                return Err(RejectionCode::Invalid.with(reason));
            }
        }

        if paths.len() > keep::PATHS_MAX {
            return Err(refusal(&KeepError::TooMany));
        }
        Ok(paths)
    }

    /// Begins a release of the current version that keeps the paths. `application` is a copy.
    fn begin_keeping_release(
        &self,
        change: &mut Transition<'_>,
        mut application: Application,
        mut version: Version,
    ) -> Result<Outcome, Rejection> {
        let is_hidden = |kept_path: &&KeptPath| self.paths.iter().any(|path| path.hides(kept_path));
        if let Some(file) = version.spec.keep.iter().find(is_hidden) {
            let reason =
                format!("a volume there would hide the kept file `{file}`: keep the directories next to it instead");
            return Err(RejectionCode::Invalid.with(reason));
        }

        for path in &self.instead_of {
            version.spec.remove_kept_path(path);
        }
        version.spec.add_kept_paths(&self.paths).map_err(|error| refusal(&error))?;
        application.check_names(&version.spec.services)?;
        losses::check_data(change.state, &application, &version)?;
        bind_to_written_files(change.state, &mut application, &mut version, self.node)?;

        let summary = format!("keeps {}", self.describe());
        let outcome = begin_renewal(change, self.application, version, summary)?;
        bind_versions_to_node(change, self.application, application.data_node);
        Ok(outcome)
    }
}

fn refusal(error: &KeepError) -> Rejection {
    RejectionCode::Invalid.with(error.to_string())
}

/// Makes a deployed version keep more paths. Returns false, and changes nothing, if the paths conflict with the
/// version.
pub(crate) fn add_kept_paths(version: &mut Version, paths: &[KeptPath]) -> bool {
    let mut spec = version.spec.clone();
    if spec.add_kept_paths(paths).is_err() {
        return false;
    }

    // The version's instances stop for the carry-over, and routers hold requests only for exclusive types.
    for instance_type in &mut spec.instance_types {
        instance_type.exclusive |= instance_type.overlap.is_some();
    }

    // If the version has no services yet, all of its services are created before the version starts.
    let has_services = version.credentials.is_some() || !version.instances.is_empty();
    if has_services {
        for service in spec.services.iter().skip(version.spec.services.len()) {
            let mut credentials = service_credentials(version);
            credentials.extend([with_provider(service, directory_credentials(&service.name))]);
            version.credentials = Some(credentials);
        }
    }

    version.spec = spec;
    true
}

/// The cost of the newest release's kept paths, with the command that changes it.
pub fn cost_of_keeping(state: &State, id: ApplicationId) -> Option<String> {
    let spec = &state.versions_of(id).next_back()?.spec;
    let argument = state.application_argument(id);
    let offer = if !state.follows(ReplayRule::Overlap) || spec.overlaps_on_uploads() {
        String::new()
    } else if spec.starts_at_handover() {
        format!("; if the files contain no database, `pm set {argument} exclusive=false` avoids the wait")
    } else {
        format!("; `pm set {argument} exclusive=off` stops the old release first")
    };

    Some(format!("from now on, {}{offer}", spec.cost_notice()))
}

/// Binds all versions with directories to a node.
pub(crate) fn bind_versions_to_node(change: &mut Transition<'_>, id: ApplicationId, node: Option<NodeId>) {
    let key = node.and_then(|node| change.state.nodes.get(&node)).map(|record| record.node.description.key.clone());
    if let Some(application) = change.application(id)
        && key.is_some()
    {
        application.data_node = node;
        for version in application.versions.values_mut() {
            version.pin_to_data_node(key.as_deref());
        }
    }
}

/// Makes all versions keep the new paths of a version that is about to use them, and stops their instances.
pub(crate) fn begin_carry_over(change: &mut Transition<'_>, target: VersionTarget) {
    let Some(application) = change.application(target.application) else {
        return;
    };
    let Some(incoming) = application.versions.get(&target.version) else { return };
    let Some(current) = application.current_version() else { return };
    if !incoming.is_untried {
        return;
    }

    let paths: Vec<KeptPath> =
        incoming.spec.keep.iter().filter(|path| !path.is_in(&current.spec.keep)).cloned().collect();
    if !paths.is_empty() {
        carry_over(change, target, paths);
    }
}

pub(crate) fn carry_over(change: &mut Transition<'_>, target: VersionTarget, paths: Vec<KeptPath>) {
    let Some(application) = change.application(target.application) else {
        return;
    };

    let mut carry_over = CarryOver {
        writers: application.current_version().into_iter().flat_map(|current| current.instances.clone()).collect(),
        preferred: application.carry_over.preferred.filter(|(version, _)| *version == target.version),
        stopping: std::mem::take(&mut application.carry_over.stopping),
        paths,
    };
    for version in application.versions.values_mut() {
        if !version.keeps_all(&carry_over.paths) && add_kept_paths(version, &carry_over.paths) {
            carry_over.stopping.extend(&version.instances);
        }
    }

    // An earlier carry-over may not have happened yet. Hearts know which paths they have copied.
    let earlier = std::mem::take(&mut application.carry_over);
    if earlier.writers.iter().any(|id| carry_over.writers.contains(id)) {
        carry_over.paths.extend(earlier.paths);
    }

    application.carry_over = carry_over;
    application.handover = true;
    application.has_files = true;
    let node = application.data_node;
    bind_versions_to_node(change, target.application, node);
}

/// Lets versions run again whose instances have stopped. Instances that are not on the node with the files are
/// replaced.
pub(crate) fn record_stopped_writers(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let data_node = application.data_node;
    let stopping: Vec<InstanceId> = application.carry_over.stopping.iter().copied().collect();
    for instance_id in stopping {
        if let Some(instance) = change.state.instances.get(&instance_id) {
            let is_elsewhere = Some(instance.node) != data_node;
            let has_stopped = !instance.wants_process() && has_no_process(instance.seen.state);
            let is_given_up = is_elsewhere && is_silent(change.state, instance);
            if !has_stopped && !is_given_up {
                continue;
            }
            if is_elsewhere && instance.assigned {
                change.set_exposure(instance_id, Exposure::Out);
                change.set_goal(instance_id, InstanceGoal::Registered, false);
            }
        }

        if let Some(application) = change.application(id) {
            application.carry_over.stopping.remove(&instance_id);
        }
    }
}
