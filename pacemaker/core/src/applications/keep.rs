//! Kept paths (`application.keep`, `pm keep`), and how an application begins to keep a path.
//!
//! ```text
//! a new version is about to use a new path ─► all versions keep it ─► their instances stop ─► they may start again
//! ```
//! The heart carries the files over before the next process starts, whichever version that process belongs to. So
//! release commands, a failed deployment and a rollback all find the same data.

pub(crate) mod found;

use std::collections::BTreeSet;

use common::application::image::VOLUMES;
use common::application::keep::{self, AssignedKeep, Inheritance, KeepError, KeptPath};
use common::assignment::with_provider;
use common::id::{ApplicationId, ApplicationName, InstanceId, NodeId, WorkspaceStub};
use common::instance::InstanceGoal;
use common::manifest::service::directory_credentials;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::check_idle;
use crate::instances::{has_no_process, is_silent};
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::applications::{Application, CarryOver, Version, VersionTarget};
use crate::records::instances::Exposure;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::updates::UpdateStage;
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
    fn needs(&self) -> Option<Feature> {
        let field_needs = [
            Some(Feature::KeptPaths),
            self.from.is_some().then_some(Feature::FoundData),
            self.node.is_some().then_some(Feature::KeptPathNode),
            (!self.instead_of.is_empty()).then_some(Feature::ReplacedPaths),
        ];
        Feature::newest(field_needs.into_iter().chain(self.paths.iter().map(|path| Some(path.feature()))))
    }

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
        change.state.check_data(&application, &version)?;
        change.state.bind_to_written_files(&mut application, &mut version, self.node)?;

        let summary = format!("keeps {}", self.describe());
        let outcome = change.begin_renewal(self.application, version, summary)?;
        change.bind_versions_to_node(self.application, application.data_node);
        Ok(outcome)
    }
}

fn refusal(error: &KeepError) -> Rejection {
    RejectionCode::Invalid.with(error.to_string())
}

impl Version {
    fn keeps_all(&self, paths: &[KeptPath]) -> bool {
        paths.iter().all(|path| path.is_in(&self.spec.keep))
    }

    /// Makes a deployed version keep more paths. Returns false, and changes nothing, if the paths conflict with the
    /// version.
    fn add_kept_paths(&mut self, paths: &[KeptPath]) -> bool {
        let mut spec = self.spec.clone();
        if spec.add_kept_paths(paths).is_err() {
            return false;
        }

        // The version's instances stop for the carry-over, and routers hold requests only for exclusive types.
        for instance_type in &mut spec.instance_types {
            instance_type.exclusive |= instance_type.overlap.is_some();
        }

        // If the version has no services yet, all of its services are created before the version starts.
        let has_services = self.credentials.is_some() || !self.instances.is_empty();
        if has_services {
            for service in spec.services.iter().skip(self.spec.services.len()) {
                let mut credentials = self.service_credentials();
                credentials.extend([with_provider(service, directory_credentials(&service.name))]);
                self.credentials = Some(credentials);
            }
        }

        self.spec = spec;
        true
    }
}

impl Application {
    /// The kept paths of a version's processes.
    pub(crate) fn assigned_keep(&self, version: &Version) -> Option<AssignedKeep> {
        let all_paths = &version.spec.keep;
        // Hearts get the paths of images as volumes.
        let paths: Vec<KeptPath> = all_paths.iter().filter(|path| !path.is_in_image()).cloned().collect();
        let store = if paths.is_empty() { VOLUMES } else { keep::SERVICE };
        let service = version.directories().find(|service| service.name.as_str() == store)?;

        let inheritance = self.inheritance(version);
        if all_paths.is_empty() && inheritance.is_none() {
            return None;
        }

        let (volumes, carried): (Vec<_>, Vec<_>) =
            self.carry_over.paths.iter().filter(|path| path.is_in(all_paths)).cloned().partition(KeptPath::is_in_image);
        Some(AssignedKeep {
            directory: self.directory(&service.name),
            paths,
            carried,
            carried_volumes: volumes.iter().map(|volume| volume.path().display().to_string()).collect(),
            writers: self.carry_over.writers.clone(),
            preferred: self.carry_over.preferred.map(|(_, instance)| instance),
            inheritance,
        })
    }

    /// The kept directories that the volumes of `version` start with, while an update to that version is in progress.
    fn inheritance(&self, version: &Version) -> Option<Inheritance> {
        let update = self.update.filter(|update| update.version == version.number)?;
        let has_stopped = update.stage >= UpdateStage::Migrating;
        if !has_stopped {
            return None;
        }

        let current = self.current_version()?;
        let paths = version.spec.inherited_paths(&current.spec.keep);
        let service = current.directories().find(|service| service.name.as_str() == keep::SERVICE)?;
        (!paths.is_empty()).then(|| Inheritance { directory: self.directory(&service.name), paths })
    }

    /// True while a version has instances that were started before it kept a path.
    pub(crate) fn must_stop(&self, version: &Version) -> bool {
        !self.carry_over.stopping.is_disjoint(&version.instances)
    }

    /// Refuses a new version whose paths the current version could not keep too.
    pub(super) fn check_keep(&self, version: &Version) -> Result<(), Rejection> {
        let Some(current) = self.current_version() else { return Ok(()) };
        if current.keeps_all(&version.spec.keep) {
            return Ok(());
        }

        current.spec.clone().add_kept_paths(&version.spec.keep).map_err(|error| {
            let reason = format!("could not carry over the files of the current release: {error}");
            RejectionCode::Invalid.with(reason)
        })
    }
}

impl State {
    /// The application that a deployment is for, if it exists.
    pub fn deployed_to(&self, workspace: &WorkspaceStub, name: &ApplicationName) -> Option<&Application> {
        self.application_by_name(self.workspace_by_stub(workspace)?.id, name)
    }

    /// The command that keeps the databases that the current instances have created, and the paths that they use
    /// instead of the `guessed` paths. None if there is nothing to keep.
    pub fn created_paths(
        &self,
        id: ApplicationId,
        guessed: &BTreeSet<String>,
        reports: &NodeReports,
    ) -> Option<KeepPaths> {
        let version = self.current_version_of(id)?;

        let mut found_paths = BTreeSet::new();
        let mut instead_of = Vec::new();
        let mut node = None;
        for instance in self.instances_of(version) {
            if let Some(usage) = reports.usage_of(instance.id, instance.node) {
                found_paths.extend(usage.new_databases.iter().cloned());
                let misplaced =
                    usage.misplaced.iter().filter(|(kept_path, _)| guessed.contains(kept_path.trim_end_matches('/')));
                for (kept_path, actual) in misplaced {
                    found_paths.insert(actual.clone());
                    // A directory may be empty only because nothing has been uploaded yet.
                    let unused = version.spec.parse_kept_path(kept_path).ok().filter(KeptPath::is_database);
                    instead_of.extend(unused.filter(|path| !instead_of.contains(path)));
                }
            }
            if node.is_none() && !found_paths.is_empty() {
                node = Some(instance.node);
            }
        }

        let paths = version.spec.unkept_among(&found_paths);
        (!paths.is_empty()).then_some(KeepPaths { application: id, paths, remove: false, node, from: None, instead_of })
    }

    /// True if every node of an application's current instances has reported to this leader, or is silent.
    pub fn has_reports_of(&self, id: ApplicationId, reports: &NodeReports) -> bool {
        let Some(version) = self.current_version_of(id) else { return true };
        self.instances_of(version)
            .all(|instance| reports.hearts.contains_key(&instance.node) || is_silent(self, instance))
    }

    /// The cost of the newest release's kept paths, with the command that changes it.
    pub fn cost_of_keeping(&self, id: ApplicationId) -> Option<String> {
        let spec = &self.versions_of(id).next_back()?.spec;
        let argument = self.application_argument(id);
        let offer = if !self.supports(Feature::Overlap) || spec.overlaps_on_uploads() {
            String::new()
        } else if spec.starts_at_handover() {
            format!("; if the files contain no database, `pm set {argument} exclusive=false` avoids the wait")
        } else {
            format!("; `pm set {argument} exclusive=off` stops the old release first")
        };

        Some(format!("from now on, {}{offer}", spec.cost_notice()))
    }

    /// Refuses new kept paths on a node where none of the instances runs whose files would be carried over.
    pub(super) fn check_writers(
        &self,
        application: &Application,
        version: &Version,
        node: NodeId,
    ) -> Result<(), Rejection> {
        let Some(current) = application.current_version() else { return Ok(()) };
        if current.keeps_all(&version.spec.keep) {
            return Ok(());
        }

        let writer_nodes: Vec<NodeId> =
            self.instances_of(current).filter(|instance| instance.assigned).map(|instance| instance.node).collect();
        let Some(writer_node) = writer_nodes.first() else { return Ok(()) };
        if writer_nodes.contains(&node) {
            return Ok(());
        }

        let reason = format!(
            "the kept paths would be on {}, so the files that `{}` has written on {} would be lost: \
             copy them with `pm app exec`, scale the application to 0, and try again",
            self.describe_node(node),
            application.name,
            self.describe_node(*writer_node),
        );
        Err(RejectionCode::Invalid.with(reason))
    }

    /// The nodes on which the current version runs. The node of the first type's oldest instance comes first.
    pub fn nodes_of_writers(&self, application: &Application) -> Vec<NodeId> {
        let Some(version) = application.current_version() else {
            return Vec::new();
        };

        let mut nodes = Vec::new();
        for spec in &version.spec.instance_types {
            for instance in self.instances_of(version) {
                let node = self.nodes.get(&instance.node);
                if instance.assigned
                    && instance.instance_type == spec.name
                    && node.is_some_and(|node| node.takes_instances())
                    && !nodes.contains(&instance.node)
                {
                    nodes.push(instance.node);
                }
            }
        }

        nodes
    }
}

impl Transition<'_> {
    /// Binds all versions with directories to a node.
    fn bind_versions_to_node(&mut self, id: ApplicationId, node: Option<NodeId>) {
        let key = node.and_then(|node| self.state.nodes.get(&node)).map(|record| record.node.description.key.clone());
        if let Some(application) = self.application(id)
            && key.is_some()
        {
            application.data_node = node;
            for version in application.versions.values_mut() {
                version.pin_to_data_node(key.as_deref());
            }
        }
    }

    /// Makes all versions keep the new paths of a version that is about to use them, and stops their instances.
    pub(crate) fn begin_carry_over(&mut self, target: VersionTarget) {
        let Some(application) = self.application(target.application) else {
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
            self.carry_over(target, paths);
        }
    }

    fn carry_over(&mut self, target: VersionTarget, paths: Vec<KeptPath>) {
        let Some(application) = self.application(target.application) else {
            return;
        };

        let mut carry_over = CarryOver {
            writers: application.current_version().into_iter().flat_map(|current| current.instances.clone()).collect(),
            preferred: application.carry_over.preferred.filter(|(version, _)| *version == target.version),
            stopping: std::mem::take(&mut application.carry_over.stopping),
            paths,
        };
        for version in application.versions.values_mut() {
            if !version.keeps_all(&carry_over.paths) && version.add_kept_paths(&carry_over.paths) {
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
        self.bind_versions_to_node(target.application, node);
    }

    /// Lets versions run again whose instances have stopped. Instances that are not on the node with the files are
    /// replaced.
    pub(crate) fn record_stopped_writers(&mut self, id: ApplicationId) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };

        let data_node = application.data_node;
        let stopping: Vec<InstanceId> = application.carry_over.stopping.iter().copied().collect();
        for instance_id in stopping {
            if let Some(instance) = self.state.instances.get(&instance_id) {
                let is_elsewhere = Some(instance.node) != data_node;
                let has_stopped = !instance.wants_process() && has_no_process(instance.seen.state);
                let is_given_up = is_elsewhere && is_silent(self.state, instance);
                if !has_stopped && !is_given_up {
                    continue;
                }
                if is_elsewhere && instance.assigned {
                    self.set_exposure(instance_id, Exposure::Out);
                    self.set_goal(instance_id, InstanceGoal::Registered, false);
                }
            }

            if let Some(application) = self.application(id) {
                application.carry_over.stopping.remove(&instance_id);
            }
        }
    }
}
