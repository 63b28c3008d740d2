//! Recovery from a copy of the state that may lack the latest changes, because every newer copy is lost.
//!
//! Clients of the cluster may have seen more than the copy contains: routers keep the newest table that they have
//! seen, hearts keep the newest assignment, and running instances have IDs. So the recovery makes the copy newer than
//! all of that, and skips the IDs that may have been assigned since. Version numbers are counted per application, for
//! people. A lost version number may be assigned again, because no running program depends on it.

use common::id::{Generation, NodeId};
use common::node::NodeDescription;
use common::time::Span;

use crate::consequences;
use crate::crons::assigned::lose_commands_on;
use crate::data::backups::cluster::record_cluster_restore;
use crate::nodes::describe::{self, check_description};
use crate::records::cluster::Counters;
use crate::records::outcome::{ApplyContext, Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// How many IDs of nodes, workspaces and applications are skipped: more than anyone creates within a minute. One more
/// is skipped for each minute that has passed. The IDs stay small because people read them.
const SMALL_GAP: u64 = 100;
/// How many IDs of versions, instances, jobs and runs of crons are skipped: more than a large cluster creates in its
/// last moments. One more is skipped for each millisecond that has passed.
const LARGE_GAP: u64 = 1_000_000;
const MINUTE_MS: u64 = 60_000;

/// Makes this copy the newest of all, as of the context's index, which must be after every log entry that any program
/// can have seen. `elapsed` is the time since the last change in this copy. The same copy may be used for several
/// recoveries, and must be newer each time.
///
/// This copy replaces what hearts and routers have: instances that it does not contain are stopped, and routes
/// that it does not contain are removed. Earlier acknowledgments are void.
pub fn supersede(state: &mut State, context: ApplyContext, elapsed: Span) {
    let index = context.index;
    skip_ahead(&mut state.counters, elapsed);
    state.applied = index;
    lose_cron_commands(state, context);

    // Assignments, jobs, instances and switches become newer than anything that a client has seen.
    for node in state.nodes.values_mut() {
        node.assignment_generation = index;
    }
    for job in state.jobs.values_mut() {
        job.generation = index;
    }
    for instance in state.instances.values_mut() {
        instance.goal_generation = index;
        if instance.left > Generation(0) {
            instance.left = index;
        }
    }
    for application in state.applications.values_mut() {
        if let Some(switch) = &mut application.switch {
            switch.generation = index;
        }
    }

    // The routing table also becomes newer, as if the routes of every application had just changed.
    state.routes_generation = index;
    for changed in state.route_changes.values_mut() {
        *changed = index;
    }
    state.changed_routes = state.route_changes.keys().map(|id| (index, *id)).collect();
}

/// Takes the commands of crons out of the assignments. They may have finished long ago, and a heart that has forgotten
/// that would run them again.
fn lose_cron_commands(state: &mut State, context: ApplyContext) {
    let nodes: Vec<NodeId> = state.cron_index.commands.keys().copied().collect();
    for node in nodes {
        let mut change = Transition::new(state, context);
        lose_commands_on(&mut change, node, "the cluster was recovered from a copy of its state");
        consequences::finish(change);
    }
}

/// Adds the machine on which a backup is restored, right after [`supersede`].
///
/// The machine becomes a new node, because it has none of the data of the old nodes. If it took the place of an old
/// node, it would start that node's databases empty.
///
/// # Errors
/// If the description is invalid, or the cluster has no room for a node.
pub fn add_restored_node(
    state: &mut State,
    description: &NodeDescription,
    context: ApplyContext,
) -> Result<Outcome, Rejection> {
    check_description(description)?;

    let mut change = Transition::new(state, context);
    let outcome = describe::insert_node(&mut change, description, None)?;
    let now = change.now();
    consequences::finish(change);

    if let Outcome::Node(node) = &outcome {
        record_cluster_restore(state, *node, now);
    }
    Ok(outcome)
}

fn skip_ahead(counters: &mut Counters, elapsed: Span) {
    let Counters { workspace, node, application, version, instance, job, cron_run, preview_hostname } = counters;
    for counter in [workspace, node, application, preview_hostname] {
        *counter = counter.saturating_add(SMALL_GAP).saturating_add(elapsed.0 / MINUTE_MS);
    }
    for busy_counter in [version, instance, job, cron_run] {
        *busy_counter = busy_counter.saturating_add(LARGE_GAP).saturating_add(elapsed.0);
    }
}
