//! The applications and managed servers that still run under the supervisor of an older `pm`.
//!
//! Processes outlive upgrades. Nothing restarts them for that, because a restart interrupts a database.

use common::api::outdated::{Outdated, OutdatedKind};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::lookups::managed_servers::restart_command;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version, VersionGoal};
use pacemaker_core::records::instances::Instance;

/// One row for each release that has such instances, with the command that replaces them.
pub(super) fn older_supervisors(state: &State, reports: &NodeReports) -> Vec<Outdated> {
    // Until every pacemaker is upgraded, the command for databases would be refused.
    if !state.supports(Feature::ServerRestarts) {
        return Vec::new();
    }

    let mut rows = Vec::new();
    for application in state.applications().values().filter(|application| application.stopped.is_none()) {
        for version in application.versions.values().filter(|version| keeps_running(application, version)) {
            let count = state.instances_of(version).filter(|instance| is_older(state, reports, instance)).count();
            if count > 0 {
                rows.push(row(state, application, version, count));
            }
        }
    }
    rows
}

/// True if the instances of a release do not end by themselves, as those of a warm release do.
fn keeps_running(application: &Application, version: &Version) -> bool {
    let is_warm = application.warm.is_some_and(|warm| warm.version == version.number);
    version.goal == VersionGoal::Running && !is_warm
}

fn is_older(state: &State, reports: &NodeReports, instance: &Instance) -> bool {
    // The last report of a silent node may be from before a reboot.
    if !instance.wants_process() || state.is_silent(instance.node) {
        return false;
    }

    reports.hearts.get(&instance.node).is_some_and(|heart| heart.report.older_supervisors.contains(&instance.id))
}

fn row(state: &State, application: &Application, version: &Version, count: usize) -> Outdated {
    let number = version.number;
    let processes = match (&application.serves, count) {
        (Some(_), _) => "the server still runs".to_owned(),
        (None, 1) => format!("1 instance of release {number} still runs"),
        (None, _) => format!("{count} instances of release {number} still run"),
    };

    let command = if application.serves.is_some() || application.current == Some(number) {
        restart_command(state, application)
    } else {
        let argument = state.application_argument(application.id);
        format!("pm release stop {argument} {number} && pm release start {argument} {number}")
    };

    Outdated {
        kind: OutdatedKind::Supervisor,
        node: None,
        subject: application.name.to_string(),
        reason: format!("{processes} under the supervisor of an older pm"),
        command,
        script: None,
    }
}
