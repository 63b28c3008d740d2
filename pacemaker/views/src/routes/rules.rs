//! Shows and explains an application's rules for visitors, such as access and maintenance, and its TCP ports.

use common::api::definitions::Stopped;
use common::api::rules::RulesView;
use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::Rejection;
use pacemaker_core::health::installer::describe_installer;
use pacemaker_core::lookups::previews::roles::pull_request_of;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;
use pacemaker_core::routes::hostnames::type_hostname;

use crate::isolation::view::has_open_neighbors;
use crate::releases::weights;
use crate::routes::table::paths::describe_dead_paths;
use crate::routes::waits::waits_for_routers;

/// The rules of an application, as the API shows them.
///
/// # Errors
/// If the application does not exist.
pub fn rules_view(state: &State, id: ApplicationId) -> Result<RulesView, Rejection> {
    let application = state.find_application(id)?;
    let rules = &application.rules;
    let restricted = application.current_types().filter(|spec| spec.rules.login || !spec.rules.networks.is_empty());

    Ok(RulesView {
        networks: rules.access.networks.clone(),
        users: rules.access.passwords.keys().cloned().collect(),
        login: rules.access.login,
        has_installer: application.has_installer(),
        blocked: rules.access.blocked.clone(),
        open_paths: rules.access.open_paths.clone(),
        preflights: rules.access.preflights,
        restricted_types: restricted.map(|spec| spec.name.to_string()).collect(),
        is_open_to_neighbors: has_open_neighbors(state, application),
        maintenance: rules.maintenance.clone(),
        error_pages: rules.error_pages.keys().copied().collect(),
        is_pending: false,
    })
}

/// True if every live router uses the present routes of an application.
pub fn are_routes_applied(state: &State, id: ApplicationId, reports: &NodeReports) -> bool {
    state.route_changes().get(&id).is_none_or(|changed| waits_for_routers(state, *changed, reports).is_empty())
}

/// The TCP ports, and the reasons why visitors may not get the current release.
pub(crate) fn describe_routing(state: &State, application: &Application) -> Vec<String> {
    let maintenance = application.rules.maintenance.is_some().then(|| {
        format!("maintenance is on: `pm route maintenance off {}` ends it", state.application_argument(application.id))
    });
    let hold = application
        .blocking_hold()
        .is_some()
        .then(|| "nothing of it runs until all its data is back, and its servers are running".to_owned());
    let ports = application.current_types().flat_map(|spec| {
        spec.rules.tcp.iter().filter_map(|service| {
            let hostname = type_hostname(state, application, &spec.name)?;
            Some(format!("`{}` accepts TCP at {hostname}:{}", spec.name, service.port))
        })
    });

    ports
        .chain(maintenance)
        .chain(hold)
        .chain(application.has_installer().then(|| describe_installer(state, application.id)))
        .chain(describe_stopped(state, application))
        .chain(describe_preview_data(state, application))
        .chain(weights::describe_canary(state, application))
        .chain(describe_dead_paths(state, application))
        .collect()
}

/// The origin and the age of a preview's data.
fn describe_preview_data(state: &State, application: &Application) -> Option<String> {
    let (original, number) = pull_request_of(state, application)?;
    let data = original.preview_records.pull_requests.get(&number)?.data?;
    Some(format!("this preview started with {}", data.describe()))
}

/// The TCP ports of an application on which a router cannot listen.
pub(crate) fn describe_closed_ports(state: &State, application: &Application, reports: &NodeReports) -> Vec<String> {
    let mut lines = Vec::new();
    for service in application.current_types().flat_map(|spec| &spec.rules.tcp) {
        let routers = reports.routers.iter().filter(|(_, router)| router.report.closed_ports.contains(&service.port));
        lines.extend(routers.map(|(node, _)| {
            format!(
                "the router of {} cannot listen on port {}: another program has it, or it needs root",
                state.describe_node(*node),
                service.port
            )
        }));
    }
    lines
}

/// The sentence about a stopped application.
pub(crate) fn describe_stopped(state: &State, application: &Application) -> Option<String> {
    let name = state.application_argument(application.id);
    Some(match application.stopped? {
        Stopped::All => format!("the application is stopped: `pm start {name}` starts it"),
        Stopped::Background if application.has_older_queue => format!(
            "its workers and crons are stopped, because the restored queue is older than the database, and finished \
             jobs may run again: `pm start {name}` starts them"
        ),
        Stopped::Background => {
            format!("its workers and crons are stopped: `pm start {name}` starts them")
        }
        other @ (Stopped::Publishing | Stopped::Unscrubbed) => {
            format!("the application is {}", other.describe())
        }
    })
}
