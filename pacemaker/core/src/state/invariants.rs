//! The invariants of the state, which hold after every command.
//!
//! Tests check them after every command. Each check describes the violated rules.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, Generation, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};
use common::job::{JobKind, JobState};
use common::protocol::Feature;
use common::routing_table::Route;

use crate::limits::{JOBS_PER_APPLICATION_MAX, ONCE_KEYS_MAX, VERSIONS_PER_APPLICATION_MAX};
use crate::records::applications::Application;
use crate::records::instances::{Exposure, Instance};
use crate::records::nodes::NodeSummary;
use crate::state::State;

impl State {
    /// Describes every violated rule. Empty for a valid state.
    pub fn invariants(&self) -> Vec<String> {
        [
            self.link_violations(),
            self.instance_violations(),
            self.job_violations(),
            self.application_violations(),
            self.derived_violations(),
            self.limit_violations(),
            self.index_violations(),
            self.all_cron_violations(),
        ]
        .concat()
    }

    /// Checks that both ends of every reference agree.
    fn link_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();

        for instance in self.instances.values() {
            let id = instance.id;
            let node = self.nodes.get(&instance.node);
            if !node.is_some_and(|node| node.instances.contains(&id)) {
                violations.push(format!("instance {id} is not on its node's list"));
            }
            let version = self
                .applications
                .get(&instance.application)
                .and_then(|application| application.versions.get(&instance.version));
            if !version.is_some_and(|version| version.instances.contains(&id)) {
                violations.push(format!("instance {id} is not on its release's list"));
            }
            if version.is_none_or(|version| version.package.is_none()) {
                violations.push(format!("instance {id} has no package"));
            }
        }

        for digest in self.referenced_packages() {
            if !self.packages.contains_key(&digest) {
                violations.push(format!("package {digest} is needed, but not in the store"));
            }
        }

        for (number, key) in self.needed_objects() {
            let recorded = self.buckets.objects.get(&number);
            if self.supports(Feature::BucketObjects) && !recorded.is_some_and(|keys| keys.contains(key)) {
                violations.push(format!("backup {key} of bucket {number} is not recorded"));
            }
        }

        let listed: BTreeSet<_> = self
            .nodes
            .values()
            .flat_map(|node| &node.instances)
            .chain(self.all_versions().flat_map(|version| &version.instances))
            .collect();
        for id in listed {
            if !self.instances.contains_key(id) {
                violations.push(format!("instance {id} is listed, but does not exist"));
            }
        }

        for node in self.nodes.values() {
            for job in &node.builds {
                let builder = self.jobs.get(job).and_then(|record| record.builder);
                if builder != Some(node.node.id) {
                    violations.push(format!("job {job} is not built where it is listed"));
                }
            }
        }

        violations
    }

    fn instance_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        let mut ports: BTreeMap<(NodeId, u16), u32> = BTreeMap::new();

        for instance in self.instances.values() {
            if let Some(port) = instance.seen.port {
                let count = ports.entry((instance.node, port)).or_default();
                *count = count.saturating_add(1);
            }
            if instance.exposure == Exposure::In && !may_be_exposed(instance) {
                violations.push(format!("instance {} is in the table, but does not serve: {instance:?}", instance.id));
            }
            if instance.quiet && instance.wants_process() {
                violations.push(format!("instance {} is marked as quiet, but should run", instance.id));
            }
            if !instance.assigned && instance.goal == InstanceGoal::Running {
                violations.push(format!("instance {} is unassigned, but should run", instance.id));
            }
        }

        for ((node, port), count) in ports {
            if count > 1 {
                violations.push(format!("{count} instances share port {port} of node {node}"));
            }
        }

        violations
    }

    fn job_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();

        for record in self.jobs.values() {
            let job = &record.job;
            let owner = self.applications.get(&job.application);
            let is_owned = owner.is_some_and(|owner| {
                owner.job == Some(job.id)
                    || self.data_jobs.contains_key(&job.id)
                    || (job.kind == JobKind::Run && owner.runs.contains(&job.id))
            });
            if !job.state.is_final() && !is_owned && !self.procedures.contains_key(&job.id) {
                violations.push(format!("job {} is running, but its application is idle", job.id));
            }
            if job.state.is_final() && (job.finished.is_none() || record.builder.is_some()) {
                violations.push(format!("job {} is only partly ended", job.id));
            }
            if (job.state == JobState::Failed) != job.failure.is_some() {
                violations.push(format!("job {} has failed without a reason", job.id));
            }

            let mut has_unfinished_step = false;
            for step in &job.steps {
                if has_unfinished_step && step.state == JobState::Succeeded {
                    violations.push(format!("job {} has skipped a step", job.id));
                }
                has_unfinished_step |= step.state != JobState::Succeeded;
            }
        }

        violations
    }

    fn application_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();

        for application in self.applications.values() {
            let id = application.id;
            let warm = application.warm.map(|warm| warm.version);
            let referenced = [application.current, application.previous, application.exclusive_owner, warm];
            for number in referenced.into_iter().flatten() {
                if !application.versions.contains_key(&number) {
                    violations.push(format!("application {id} refers to release {number}, which does not exist"));
                }
            }

            if let Some(job) = application.busy_with()
                && self.jobs.get(&job).is_none_or(|record| record.job.state.is_final())
            {
                violations.push(format!("application {id} is busy with job {job}, which has ended"));
            }
            if application.switch.is_some() && application.job.is_none() {
                violations.push(format!("application {id} is switching without a job"));
            }
            if warm.is_some() && warm == application.current {
                violations.push(format!("application {id} keeps its current release warm"));
            }

            for (name, versions) in self.exclusive_runners(application) {
                // Types that have just become exclusive, because they keep a path, are still stopping.
                if versions.len() > 1 && application.carry_over.stopping.is_empty() {
                    violations.push(format!(
                        "exclusive type `{name}` of application {id} should run in several releases: {versions:?}"
                    ));
                }
            }
        }

        violations
    }

    /// The versions in which instances of each exclusive type should run.
    fn exclusive_runners(&self, application: &Application) -> BTreeMap<InstanceTypeName, BTreeSet<VersionNumber>> {
        let mut runners: BTreeMap<InstanceTypeName, BTreeSet<VersionNumber>> = BTreeMap::new();
        for version in application.versions.values() {
            for id in &version.instances {
                let Some(instance) = self.instances.get(id) else {
                    continue;
                };
                let is_exclusive = version.instance_type(&instance.instance_type).is_some_and(|spec| spec.exclusive);
                if is_exclusive && instance.goal == InstanceGoal::Running {
                    runners.entry(instance.instance_type.clone()).or_default().insert(version.number);
                }
            }
        }

        runners
    }

    /// Checks that derived data equals what would be computed from scratch.
    fn derived_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();

        for application in self.applications.values() {
            let fresh: BTreeMap<String, Route> = self.routes_of(application);
            let cached = self.table.get(&application.id).cloned().unwrap_or_default();
            if fresh != cached {
                violations.push(format!(
                    "the routes of application {} are {cached:?}, but should be {fresh:?}",
                    application.id
                ));
            }
        }

        let claims: BTreeMap<String, ApplicationId> = self
            .applications
            .values()
            .flat_map(|application| self.claims_of(application).into_iter().map(|name| (name, application.id)))
            .collect();
        if claims != self.claims {
            violations.push("the claims differ from those of the kept releases".to_owned());
        }

        violations
    }

    /// Checks that the lists of changes and the cached data match the records.
    fn index_violations(&self) -> Vec<String> {
        let is_touched = |generation: &Generation| *generation > Generation(0);
        let applications: BTreeSet<_> = self
            .applications
            .values()
            .map(|application| (application.changed, application.id))
            .filter(|(changed, _)| is_touched(changed))
            .collect();
        let nodes: BTreeSet<_> = self
            .nodes
            .values()
            .map(|node| (node.changed, node.node.id))
            .filter(|(changed, _)| is_touched(changed))
            .collect();
        let routes: BTreeSet<_> = self.route_changes.iter().map(|(id, changed)| (*changed, *id)).collect();

        let mut violations = Vec::new();
        for (id, summary) in &self.node_summaries {
            if self.nodes.get(id).map(NodeSummary::from) != Some(*summary) {
                violations.push(format!("the cached data of node {id} is outdated"));
            }
        }

        for node in self.nodes.values() {
            if node.starting.is_some_and(|cached| cached != self.count_starting_on(node)) {
                violations.push(format!("node {} has the wrong number of starting instances", node.node.id));
            }
        }

        for (name, is_valid) in [
            ("applications", applications == self.changed_applications),
            ("nodes", nodes == self.changed_nodes),
            ("routes", routes == self.changed_routes),
        ] {
            if !is_valid {
                violations.push(format!("the order of the changes to {name} is wrong"));
            }
        }

        violations
    }

    fn limit_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();

        let newest = self
            .instances
            .values()
            .map(|instance| instance.generation)
            .chain(self.jobs.values().map(|record| record.generation))
            .chain(self.nodes.values().map(|node| node.assignment_generation))
            .chain([self.routes_generation])
            .max()
            .unwrap_or(Generation(0));
        if newest > self.applied {
            violations.push(format!("generation {newest} is newer than the log"));
        }

        for application in self.applications.values() {
            if application.versions.len() > VERSIONS_PER_APPLICATION_MAX {
                violations.push(format!("application {} keeps too many releases", application.id));
            }

            let jobs = self.jobs.values().map(|record| &record.job).filter(|job| job.application == application.id);
            // Jobs are pruned when a job begins, and several may have ended since.
            let last_pruned = jobs.clone().next_back().map(|job| job.created);
            if jobs.filter(|job| job.state.is_final() && job.finished < last_pruned).count() > JOBS_PER_APPLICATION_MAX
            {
                violations.push(format!("application {} keeps too many jobs", application.id));
            }
        }

        if self.once.len() > ONCE_KEYS_MAX || self.once.len() != self.once_order.len() {
            violations.push("too many idempotency keys are kept".to_owned());
        }
        violations
    }
}

fn may_be_exposed(instance: &Instance) -> bool {
    let serves = matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost);
    instance.wants_process() && serves
}
