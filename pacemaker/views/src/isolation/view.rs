//! Shows the isolation, and reports where it differs from what an administrator has chosen.

use common::api::isolation::{ApplicationIsolation, IsolationView};
use common::application::image::Capability;
use common::isolation::Confinement;
use pacemaker_core::State;
use pacemaker_core::isolation::change::{is_restarting_for_isolation, runs_without};
use pacemaker_core::lookups::confinement::{self, confinement_if_on};
use pacemaker_core::records::applications::{Application, Version, VersionGoal};

/// The isolation setting, its exceptions and its problems.
pub fn isolation_view(state: &State) -> IsolationView {
    let isolation = &state.network().isolation;
    IsolationView {
        is_on: confinement::is_isolated(state),
        opened: isolation.opened.iter().copied().collect(),
        applications: state
            .applications()
            .values()
            .filter_map(|application| isolation_of(state, application))
            .collect(),
        is_restarting: !isolation.waiting.is_empty() || is_restarting_for_isolation(state),
        problems: isolation_problems(state),
    }
}

fn isolation_of(state: &State, application: &Application) -> Option<ApplicationIsolation> {
    let (name, workspace) = state.application_name(application.id)?;
    let wanted = application.current_version().map(|version| confinement_if_on(state, application, version));
    let view = ApplicationIsolation {
        workspace: workspace.clone(),
        name: name.clone(),
        exempt: confinement::exemption(state, application.id),
        restarts_if_on: runs_without(state, application, wanted.unwrap_or_default()),
        restarts_if_off: runs_without(state, application, Confinement::NONE),
    };

    (view.restarts_if_on || view.restarts_if_off || view.exempt != Confinement::NONE).then_some(view)
}

/// The problems, one sentence each.
pub fn isolation_problems(state: &State) -> Vec<String> {
    let Some(is_on) = state.network().isolation.is_on else {
        return undecided_isolation(state).into_iter().collect();
    };

    let node_problems = state.node_records().values().filter(|node| node.lacks_isolation).map(|node| {
        format!(
            "No new processes start on {}, because it cannot isolate them: it needs {}.",
            state.describe_node(node.node.id),
            Capability::Isolation.needs()
        )
    });

    let idle_applications = state.applications().values().filter(|application| {
        application.serves.is_none()
            && application.job.is_none()
            && !state.network().isolation.waiting.contains(&application.id)
    });
    let application_problems = idle_applications.filter_map(|application| {
        let version =
            application.versions.values().rev().find(|version| deviates_from_isolation(state, application, version))?;

        let argument = state.application_argument(application.id);
        let number = version.number;
        let remedy = if !version.has_sandbox {
            "it is older than sandboxes, so deploy it again".to_owned()
        } else if application.current == Some(number) {
            format!("`pm restart {argument}` changes that, or says why it cannot")
        } else {
            format!("`pm release stop {argument} {number}` stops it")
        };
        let problem = if is_on { "does not run with the chosen isolation" } else { "is still isolated" };
        Some(format!("Release {number} of `{argument}` {problem}: {remedy}."))
    });

    node_problems.chain(application_problems).collect()
}

/// True if a release has instances that do not follow the setting. Warm and retired releases are about to stop.
fn deviates_from_isolation(state: &State, application: &Application, version: &Version) -> bool {
    if application.is_air_gapped {
        return false;
    }

    let wanted = if confinement::is_isolated(state) {
        Confinement::FULL.without(confinement::exemption(state, application.id))
    } else {
        Confinement::NONE
    };
    let is_warm = application.warm.as_ref().is_some_and(|warm| warm.version == version.number);
    version.goal == VersionGoal::Running
        && !is_warm
        && state.instances_of(version).any(|instance| instance.wants_process() && instance.confinement != wanted)
}

/// The reminder for a real cluster whose administrator has not chosen yet.
fn undecided_isolation(state: &State) -> Option<String> {
    let is_real_cluster = state.node_records().values().any(|node| !node.node.description.address.is_loopback());
    is_real_cluster.then(|| {
        "Applications are not isolated: they can reach each other past the passwords at the routers, and the \
         cloud's metadata. `pm cluster isolate` separates them; \
         if they all trust each other, `pm cluster isolate --off` ends this message."
            .to_owned()
    })
}

/// True if the processes of some other application are in a machine's network, where they reach all instances.
pub(crate) fn has_open_neighbors(state: &State, application: &Application) -> bool {
    !confinement::is_isolated(state)
        || state
            .network()
            .isolation
            .exempt
            .iter()
            .any(|(id, from)| from.network && *id != application.id && state.applications().contains_key(id))
}
