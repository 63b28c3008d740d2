//! An index of due runs, which avoids searching all of them.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, NodeId, RunId};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::crons::{CronRun, RunPhase};

/// An index of due runs, which avoids searching all of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CronIndex {
    /// The number of crons in all applications.
    pub crons: u64,
    /// Runs whose next attempt must be claimed, by due time.
    pub claims: BTreeMap<ApplicationId, BTreeSet<(Timestamp, RunId)>>,
    /// Running attempts, by the time at which a report is overdue.
    pub deadlines: BTreeSet<(Timestamp, RunId)>,
    /// The number of running attempts of each application.
    pub running: BTreeMap<ApplicationId, u64>,
    /// Running attempts, by the pacemaker that makes them.
    pub runners: BTreeMap<NodeId, BTreeSet<RunId>>,
    /// Running attempts whose command was assigned, by the node that runs it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commands: BTreeMap<NodeId, BTreeSet<RunId>>,
    /// The number of runs that wait, back off or are running.
    pub live: u64,
}

impl CronIndex {
    /// Adds a run to the index.
    pub(crate) fn insert(&mut self, run: &CronRun) {
        if run.phase.is_final() {
            return;
        }

        self.live = self.live.saturating_add(1);
        if let Some(due) = claim_time(run) {
            self.claims.entry(run.application).or_default().insert((due, run.id));
            return;
        }

        self.deadlines.insert((run.deadline(), run.id));
        let running = self.running.entry(run.application).or_default();
        *running = running.saturating_add(1);
        if let Some(runner) = run.runner {
            self.runners.entry(runner).or_default().insert(run.id);
        }
        if let Some(command) = &run.command {
            self.commands.entry(command.node).or_default().insert(run.id);
        }
    }

    /// Removes a run from the index.
    pub(crate) fn remove(&mut self, run: &CronRun) {
        if run.phase.is_final() {
            return;
        }

        self.live = self.live.saturating_sub(1);
        if let Some(due) = claim_time(run) {
            if let Some(claims) = self.claims.get_mut(&run.application) {
                claims.remove(&(due, run.id));
                if claims.is_empty() {
                    self.claims.remove(&run.application);
                }
            }
            return;
        }

        self.deadlines.remove(&(run.deadline(), run.id));
        if let Some(running) = self.running.get_mut(&run.application) {
            *running = running.saturating_sub(1);
            if *running == 0 {
                self.running.remove(&run.application);
            }
        }

        if let Some(runner) = run.runner {
            remove_from_node(&mut self.runners, runner, run.id);
        }
        if let Some(command) = &run.command {
            remove_from_node(&mut self.commands, command.node, run.id);
        }
    }
}

fn remove_from_node(runs_by_node: &mut BTreeMap<NodeId, BTreeSet<RunId>>, node: NodeId, run: RunId) {
    if let Some(runs) = runs_by_node.get_mut(&node) {
        runs.remove(&run);
        if runs.is_empty() {
            runs_by_node.remove(&node);
        }
    }
}

/// When the next attempt of an idle run is due. Manual runs are due immediately.
fn claim_time(run: &CronRun) -> Option<Timestamp> {
    if run.phase == RunPhase::Waiting {
        return Some(Timestamp(0));
    }
    run.due()
}
