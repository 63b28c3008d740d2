//! Compares what a transition touched with what was there before, and advances the generations.
//!
//! `consequences::finish` calls these methods at the end of every command.

use std::collections::BTreeSet;

use common::api::changes::JobResult;
use common::id::JobId;
use common::id::{ApplicationId, NodeId};

use crate::records::applications::Version;
use crate::replay::ReplayRule;
use crate::transition::{InstanceBefore, Transition};

impl Transition<'_> {
    /// The applications whose record, instances or crons were touched.
    pub(crate) fn touched_applications(&self) -> Vec<ApplicationId> {
        self.applications.iter().copied().collect()
    }

    /// The applications whose routes may have changed, because their record or their exposed instances have.
    pub(crate) fn take_rerouted(&mut self) -> BTreeSet<ApplicationId> {
        let mut rerouted = std::mem::take(&mut self.rewritten);
        for (id, before) in &self.instances {
            let before = before.as_ref();
            let after = self.state.instances.get(id).map(InstanceBefore::of);
            let backend = |instance: Option<&InstanceBefore>| instance.and_then(|instance| instance.backend);
            if backend(before) != backend(after.as_ref())
                && let Some(instance) = after.as_ref().or(before)
            {
                rerouted.insert(instance.application);
            }
        }

        rerouted
    }

    /// Advances the generation of each touched application.
    pub(crate) fn finish_applications(&mut self) {
        let index = self.ctx.index;
        for id in std::mem::take(&mut self.applications) {
            if let Some(application) = self.state.applications.get_mut(&id) {
                let changed = std::mem::replace(&mut application.changed, index);
                self.state.changed_applications.remove(&(changed, id));
                self.state.changed_applications.insert((index, id));
            }
        }
    }

    /// Advances the generation of each job that has really changed.
    pub(crate) fn finish_jobs(&mut self) {
        let index = self.ctx.index;
        for (id, before) in std::mem::take(&mut self.jobs) {
            if let Some(record) = self.state.jobs.get_mut(&id)
                && before.as_ref() != Some(&record.job)
            {
                record.generation = index;
                self.record_result(id);
            }
        }
    }

    /// Removes a finished job, whose result stays in the audit log.
    pub(crate) fn forget_job(&mut self, id: JobId) {
        // It may have ended in this same command.
        if self.jobs.contains_key(&id) {
            self.record_result(id);
        }
        self.state.jobs.remove(&id);
    }

    /// Copies the result of a finished job to the entries of the audit log that began it.
    fn record_result(&mut self, id: JobId) {
        let Some(job) = self.state.jobs.get(&id).map(|record| &record.job) else {
            return;
        };
        if !job.state.is_final() {
            return;
        }

        // A repeated request can return the job that is already running.
        let recent = self.state.changes.iter_mut().rev().take_while(|change| change.at >= job.created);
        for change in recent.filter(|change| change.jobs.iter().any(|begun| begun.id == id)) {
            for begun in change.jobs.iter_mut().filter(|begun| begun.id == id) {
                *begun = JobResult::of(job);
            }
        }
    }

    /// Marks the packages of changed applications as used.
    pub(crate) fn mark_used_packages(&mut self) {
        let state = &mut *self.state;
        if !state.follows(ReplayRule::PackageCleanup) {
            return;
        }

        for application in self.rewritten.iter().filter_map(|id| state.applications.get(id)) {
            let packages = application.versions.values().flat_map(Version::packages);
            for package in packages.chain(application.backup_contents()) {
                if let Some(record) = state.packages.get_mut(&package.digest) {
                    record.was_used = true;
                }
            }
        }
    }

    /// Removes the routes of a deleted application.
    pub(crate) fn forget_routes(&mut self, id: ApplicationId) {
        let state = &mut *self.state;
        let routes = state.table.remove(&id).unwrap_or_default();
        if !routes.is_empty() {
            state.routes_generation = self.ctx.index;
        }
        if let Some(changed) = state.route_changes.remove(&id) {
            state.changed_routes.remove(&(changed, id));
        }
    }

    /// Updates the numbers of starting instances, for an instance that was starting on `before` and now is on `after`.
    fn count_starting(&mut self, before: Option<NodeId>, after: Option<NodeId>) {
        let mut adjust = |node: Option<NodeId>, operation: fn(u64, u64) -> u64| {
            let node = node.and_then(|node| self.state.nodes.get_mut(&node));
            if let Some(starting) = node.and_then(|node| node.starting.as_mut()) {
                *starting = operation(*starting, 1);
            }
        };

        adjust(before, u64::saturating_sub);
        adjust(after, u64::saturating_add);
    }

    /// Updates an assignment if its instances' goals, its builds or the node itself have changed.
    pub(crate) fn finish_nodes(&mut self) {
        let index = self.ctx.index;
        let mut reassigned: BTreeSet<NodeId> = BTreeSet::new();
        for (id, before) in std::mem::take(&mut self.instances) {
            let after = self.state.instances.get(&id).map(InstanceBefore::of);
            let assigned = |instance: &Option<InstanceBefore>| instance.as_ref()?.assigned;
            if assigned(&before) != assigned(&after) {
                let nodes = assigned(&before).into_iter().chain(assigned(&after));
                reassigned.extend(nodes.map(|(node, _)| node));
            }

            let shortened = |instance: &Option<InstanceBefore>| instance.as_ref()?.shortened;
            if shortened(&before) != shortened(&after) {
                reassigned.extend(shortened(&before).into_iter().chain(shortened(&after)));
            }

            let starting = |instance: &Option<InstanceBefore>| instance.as_ref()?.starting;
            if starting(&before) != starting(&after) {
                self.count_starting(starting(&before), starting(&after));
            }
        }

        let mut uncounted = Vec::new();
        for (id, before) in std::mem::take(&mut self.nodes) {
            if let Some(before) = &before {
                self.state.changed_nodes.remove(&(before.changed, id));
            }
            let Some(node) = self.state.nodes.get_mut(&id) else {
                continue;
            };

            let has_other_builds = before.is_none_or(|before| before.builds != node.builds);
            if has_other_builds || reassigned.contains(&id) {
                node.assignment_generation = index;
            }
            node.changed = index;
            if self.altered.contains(&id) {
                node.altered = index;
            }
            if node.starting.is_none() {
                uncounted.push(id);
            }
            self.state.changed_nodes.insert((index, id));
        }

        for id in uncounted {
            let count = self.state.nodes.get(&id).map(|node| self.state.count_starting_on(node));
            if let Some(node) = self.state.nodes.get_mut(&id) {
                node.starting = count;
            }
        }
    }
}
