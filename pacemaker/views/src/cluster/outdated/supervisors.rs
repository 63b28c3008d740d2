//! The applications and managed servers that still run under the supervisor of an older `pm`.
//!
//! Processes outlive upgrades. Only static and PHP sites are restarted for that, because their web server is the older
//! `pm`, which may serve files that this one refuses. Restarting anything else could interrupt a database.

use common::api::outdated::{Outdated, OutdatedKind};
use common::application::InstanceTypeSpec;
use common::application::written::WrittenData;
use common::id::{ApplicationId, VersionNumber};
use common::manifest::runtime::{PHP, STATIC};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::applications::checks::check_idle;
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

/// The sites that the leader should restart now, each with its current release.
pub fn due_site_restarts(state: &State, reports: &NodeReports) -> Vec<(ApplicationId, VersionNumber)> {
    state
        .applications()
        .values()
        .filter(|application| needs_site_restart(state, reports, application))
        .filter_map(|application| Some((application.id, application.current?)))
        .collect()
}

fn needs_site_restart(state: &State, reports: &NodeReports, application: &Application) -> bool {
    let Some(version) = application.current_version() else {
        return false;
    };
    let is_serving = application.stopped.is_none() && application.copy_of.is_none();
    if !is_serving || application.running_canary().is_some() || check_idle(application).is_err() {
        return false;
    }

    let has_older_server = state.instances_of(version).any(|instance| {
        version.instance_type(&instance.instance_type).is_some_and(is_site) && is_older(state, reports, instance)
    });
    let may_have_database = version.types().any(|spec| spec.exclusive && !is_site(spec));
    let is_replaceable = state.instances_of(version).all(|instance| has_no_data(reports, version, instance));

    has_older_server && !may_have_database && is_replaceable
}

fn is_site(spec: &InstanceTypeSpec) -> bool {
    [STATIC, PHP].contains(&spec.runtime.plugin.as_str())
}

/// True if an instance is known to have written no data outside of its kept paths, which a restart could drop.
fn has_no_data(reports: &NodeReports, version: &Version, instance: &Instance) -> bool {
    let is_static =
        version.instance_type(&instance.instance_type).is_some_and(|spec| spec.runtime.plugin.as_str() == STATIC);
    if is_static {
        return true;
    }

    let Some(usage) = reports.usage_of(instance.id, instance.node) else {
        return false;
    };
    usage.data_paths.as_ref().is_some_and(Vec::is_empty) && usage.written == WrittenData::default()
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
