//! The nightly and the final backup, which only read kept paths. They get found files by a restart in place.

use std::collections::BTreeSet;
use std::path::Path;

use common::application::keep::{FileVersion, KeptPath};
use common::id::{ApplicationId, InstanceId, NodeId};
use pacemaker_core::State;
use pacemaker_core::data::backups::final_backups::is_being_deleted;
use pacemaker_core::deployment::keep_in_place::is_running;
use pacemaker_core::records::instances::Instance;

use super::{CheckedChange, Danger, WrittenByInstance};

impl<'a> CheckedChange<'a> {
    /// A deletion with final backups. None if the application has no files of its own, or is already being deleted.
    pub fn of_deletion(state: &'a State, id: ApplicationId) -> Option<Self> {
        Self::of_backup(state, id, Danger::Deletion)
    }

    /// None if kept paths would move an instance, or merge the files of several instances of a type.
    pub fn of_nightly_backup(state: &'a State, id: ApplicationId) -> Option<Self> {
        let change = Self::of_backup(state, id, Danger::NightlyBackup)?;
        let current = change.current;

        let nodes: BTreeSet<NodeId> = state.instances_of(current).map(|instance| instance.node).collect();
        let has_single_instances =
            current.types().all(|spec| current.quantity(&spec.name) <= 1 && spec.scale.is_none());
        (nodes.len() == 1 && has_single_instances).then_some(change)
    }

    /// The files of a rehearsal are disposable, and a running deletion has already made its decision.
    fn of_backup(state: &'a State, id: ApplicationId, danger: Danger) -> Option<Self> {
        let change = Self::new(state, id, danger)?;
        let needs_backup = change.application.copy_of.is_none() && !is_being_deleted(state, change.application);
        needs_backup.then_some(change)
    }

    /// The instances on nodes that are down, including those that have been replaced. Their last reports count.
    pub(super) fn unreachable_instances(&self) -> Vec<(InstanceId, NodeId)> {
        let placed = self.state.instances_of_application(self.application).map(|instance| (instance.id, instance.node));
        let gone = self.application.gone.iter().map(|instance| (instance.id, instance.node));
        placed.chain(gone).filter(|(_, node)| self.state.node(*node).is_some() && self.state.is_silent(*node)).collect()
    }

    /// True if a restart would carry the files of an instance over.
    pub(super) fn can_restart(&self, id: InstanceId, node: NodeId) -> bool {
        is_running(self.state, self.current, id) && !self.state.is_silent(node)
    }

    /// The kept paths that a deletion may find empty because no instance has started since they were added, and the
    /// node to ask for the files that it has yet to carry over.
    pub fn pending_carry_over(&self) -> Option<(NodeId, &'a [KeptPath])> {
        let paths = self.application.carry_over.paths.as_slice();
        let has_process = self.state.instances_of(self.current).any(Instance::wants_process);
        if self.danger != Danger::Deletion || has_process || paths.is_empty() {
            return None;
        }
        Some((self.application.data_node?, paths))
    }

    /// Adds the node's answer about a [pending carry-over](Self::pending_carry_over) to the written data.
    pub fn add_uncarried(&self, written: &mut WrittenByInstance, files: &[FileVersion]) {
        for path in &self.application.carry_over.paths {
            if let Some(file) = files.iter().find(|file| Path::new(&file.path).starts_with(path.relative())) {
                written.entry(file.instance).or_default().irreplaceable.push(path.clone());
            }
        }
    }

    /// The kept paths whose files are still with their instances. A heart reports a path until it has carried it over.
    pub(super) fn uncarried_paths(&self, written: &WrittenByInstance) -> Vec<String> {
        written
            .values()
            .flat_map(|data| &data.irreplaceable)
            .filter(|path| path.is_in(&self.application.carry_over.paths))
            .map(KeptPath::to_string)
            .filter(|path| self.current.spec.persists(path) && !self.rule.is_disposable(path))
            .collect()
    }
}
