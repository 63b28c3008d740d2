//! The invariants of the state, which hold after every command.
//!
//! Tests check them after every command. Each check describes the violated rules.

pub mod crons;

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, Generation, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};
use common::job::{JobKind, JobState};
use common::routing_table::Route;

use crate::data::backups::buckets;
use crate::jobs::retention::JobGroup;
use crate::limits::{JOBS_PER_APPLICATION_MAX, ONCE_KEYS_MAX, VERSIONS_PER_APPLICATION_MAX};
use crate::packages::stored::referenced_packages;
use crate::records::applications::Application;
use crate::records::instances::{Exposure, Instance};
use crate::records::nodes::NodeSummary;
use crate::replay::ReplayRule;
use crate::routes::claims::claims_of;
use crate::routes::table::routes_of;
use crate::state::State;

/// Describes every violated rule. Empty for a valid state.
pub fn invariants(state: &State) -> Vec<String> {
    [
        link_violations(state),
        instance_violations(state),
        job_violations(state),
        application_violations(state),
        derived_violations(state),
        limit_violations(state),
        index_violations(state),
        crons::all_cron_violations(state),
    ]
    .concat()
}

/// Checks that both ends of every reference agree.
fn link_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();

    for instance in state.instances.values() {
        let id = instance.id;
        let node = state.nodes.get(&instance.node);
        if !node.is_some_and(|node| node.instances.contains(&id)) {
            violations.push(format!("instance {id} is not on its node's list"));
        }
        let version = state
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

    for digest in referenced_packages(state) {
        if !state.packages.contains_key(&digest) {
            violations.push(format!("package {digest} is needed, but not in the store"));
        }
    }

    for (number, key) in buckets::own_objects(state) {
        let recorded = state.buckets.objects.get(&number);
        if state.follows(ReplayRule::BucketObjects) && !recorded.is_some_and(|keys| keys.contains(key)) {
            violations.push(format!("backup {key} of bucket {number} is not recorded"));
        }
    }

    let listed: BTreeSet<_> = state
        .nodes
        .values()
        .flat_map(|node| &node.instances)
        .chain(state.all_versions().flat_map(|version| &version.instances))
        .collect();
    for id in listed {
        if !state.instances.contains_key(id) {
            violations.push(format!("instance {id} is listed, but does not exist"));
        }
    }

    for node in state.nodes.values() {
        for job in &node.builds {
            let builder = state.jobs.get(job).and_then(|record| record.builder);
            if builder != Some(node.node.id) {
                violations.push(format!("job {job} is not built where it is listed"));
            }
        }
    }

    violations
}

fn instance_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();
    let mut ports: BTreeMap<(NodeId, u16), u32> = BTreeMap::new();

    for instance in state.instances.values() {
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

fn job_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();

    for record in state.jobs.values() {
        let job = &record.job;
        let owner = state.applications.get(&job.application);
        let is_owned = owner.is_some_and(|owner| {
            owner.job == Some(job.id)
                || state.data_jobs.contains_key(&job.id)
                || (job.kind == JobKind::Run && owner.runs.contains(&job.id))
        });
        if !job.state.is_final() && !is_owned && !state.procedures.contains_key(&job.id) {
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

fn application_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();

    for application in state.applications.values() {
        let id = application.id;
        let warm = application.warm.map(|warm| warm.version);
        let referenced = [application.current, application.previous, application.exclusive_owner, warm];
        for number in referenced.into_iter().flatten() {
            if !application.versions.contains_key(&number) {
                violations.push(format!("application {id} refers to release {number}, which does not exist"));
            }
        }

        if let Some(job) = application.busy_with()
            && state.jobs.get(&job).is_none_or(|record| record.job.state.is_final())
        {
            violations.push(format!("application {id} is busy with job {job}, which has ended"));
        }
        if application.switch.is_some() && application.job.is_none() {
            violations.push(format!("application {id} is switching without a job"));
        }
        if warm.is_some() && warm == application.current {
            violations.push(format!("application {id} keeps its current release warm"));
        }

        for (name, versions) in exclusive_runners(state, application) {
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
fn exclusive_runners(state: &State, application: &Application) -> BTreeMap<InstanceTypeName, BTreeSet<VersionNumber>> {
    let mut runners: BTreeMap<InstanceTypeName, BTreeSet<VersionNumber>> = BTreeMap::new();
    for version in application.versions.values() {
        for id in &version.instances {
            let Some(instance) = state.instances.get(id) else {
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
fn derived_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();

    for application in state.applications.values() {
        let fresh: BTreeMap<String, Route> = routes_of(state, application);
        let cached = state.table.get(&application.id).cloned().unwrap_or_default();
        if fresh != cached {
            violations
                .push(format!("the routes of application {} are {cached:?}, but should be {fresh:?}", application.id));
        }
    }

    let claims: BTreeMap<String, ApplicationId> = state
        .applications
        .values()
        .flat_map(|application| claims_of(state, application).into_iter().map(|name| (name, application.id)))
        .collect();
    if claims != state.claims {
        violations.push("the claims differ from those of the kept releases".to_owned());
    }

    violations
}

/// Checks that the lists of changes and the cached data match the records.
fn index_violations(state: &State) -> Vec<String> {
    let is_touched = |generation: &Generation| *generation > Generation(0);
    let applications: BTreeSet<_> = state
        .applications
        .values()
        .map(|application| (application.changed, application.id))
        .filter(|(changed, _)| is_touched(changed))
        .collect();
    let nodes: BTreeSet<_> = state
        .nodes
        .values()
        .map(|node| (node.changed, node.node.id))
        .filter(|(changed, _)| is_touched(changed))
        .collect();
    let routes: BTreeSet<_> = state.route_changes.iter().map(|(id, changed)| (*changed, *id)).collect();

    let mut violations = Vec::new();
    for (id, summary) in &state.node_summaries {
        if state.nodes.get(id).map(NodeSummary::from) != Some(*summary) {
            violations.push(format!("the cached data of node {id} is outdated"));
        }
    }

    for node in state.nodes.values() {
        if node.starting.is_some_and(|cached| cached != state.count_starting_on(node)) {
            violations.push(format!("node {} has the wrong number of starting instances", node.node.id));
        }
    }

    for (name, is_valid) in [
        ("applications", applications == state.changed_applications),
        ("nodes", nodes == state.changed_nodes),
        ("routes", routes == state.changed_routes),
    ] {
        if !is_valid {
            violations.push(format!("the order of the changes to {name} is wrong"));
        }
    }

    violations
}

fn limit_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();

    let newest = state
        .instances
        .values()
        .map(|instance| instance.generation)
        .chain(state.jobs.values().map(|record| record.generation))
        .chain(state.nodes.values().map(|node| node.assignment_generation))
        .chain([state.routes_generation])
        .max()
        .unwrap_or(Generation(0));
    if newest > state.applied {
        violations.push(format!("generation {newest} is newer than the log"));
    }

    for application in state.applications.values() {
        if application.versions.len() > VERSIONS_PER_APPLICATION_MAX {
            violations.push(format!("application {} keeps too many releases", application.id));
        }

        let jobs = state.jobs.values().map(|record| &record.job).filter(|job| job.application == application.id);
        // Jobs are pruned when a job begins, and several may have ended since.
        let last_pruned = jobs.clone().next_back().map(|job| job.created);
        let prunable = jobs.filter(|job| job.state.is_final() && job.finished < last_pruned);
        let mut groups = Vec::from_iter(prunable.map(|job| JobGroup::of(state, job)));
        groups.sort_unstable();
        if groups.chunk_by(JobGroup::eq).any(|group| group.len() > JOBS_PER_APPLICATION_MAX) {
            violations.push(format!("application {} keeps too many jobs", application.id));
        }
    }

    if state.once.len() > ONCE_KEYS_MAX || state.once.len() != state.once_order.len() {
        violations.push("too many idempotency keys are kept".to_owned());
    }
    violations
}

fn may_be_exposed(instance: &Instance) -> bool {
    let serves = matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost);
    instance.wants_process() && serves
}
