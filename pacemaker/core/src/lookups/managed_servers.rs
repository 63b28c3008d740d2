//! The state of a service's managed server, how to restart it, and whether any node can run it.

use std::net::IpAddr;

use common::id::{ApplicationId, ServiceName};
use common::instance::InstanceState;
use common::job::StepName;
use common::manifest::service::{Server, runs_in_image};
use common::toolchain::Tool;

use crate::lookups::{jobs, losses, suitable_nodes};
use crate::records::applications::Application;
use crate::replay::ReplayRule;
use crate::state::State;

/// The state of a managed server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// It does not exist.
    Absent,
    /// It accepts connections.
    Running {
        /// The address of its node.
        address: IpAddr,
        /// Its port.
        port: u16,
    },
    /// The server is not running, or not yet. The string is the reason.
    Waiting(String),
    /// It could not be started, and will not be retried. The text says why.
    Failed(String),
}

/// The state of a service's managed server.
pub fn server_state(state: &State, application: ApplicationId, service: &ServiceName) -> ServerState {
    let Some(server) = state.server_of(application, service) else {
        return ServerState::Absent;
    };
    if let Some(reason) = losses::unusable_reason(state, application, service) {
        return ServerState::Waiting(format!("its data is missing: {reason}"));
    }

    let name = &server.name;
    let mut failure = None;
    for instance in server.versions.values().flat_map(|version| state.instances_of(version)) {
        let is_on_data_node = Some(instance.node) == server.data_node;
        let is_up = match &server.replication {
            None => instance.seen.state == InstanceState::Running && (instance.assigned || is_on_data_node),
            // The leader itself watches a server with a standby, so a silent agent means nothing.
            Some(_) => is_on_data_node && matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost),
        };
        if is_up
            && let Some(summary) = state.node_summary(instance.node)
            && let Some(port) = instance.seen.port
        {
            return ServerState::Running { address: summary.address, port };
        }
        failure = failure.or(instance.seen.failure.as_ref());
    }

    if server.job.is_none() && server.current.is_none() {
        let jobs = jobs::jobs(state, Some(server.id), None, 1);
        let failure = jobs.first().and_then(|job| job.failure.as_ref());
        let reason = failure.map_or("the reason is unknown", |failure| &failure.message);
        return ServerState::Failed(format!(
            "its server could not be started: {reason} (`pm logs {name}` has its output)"
        ));
    }

    let download = state.running_job(server).filter(|record| record.step() == Some(StepName::Prepare));
    ServerState::Waiting(match failure {
        Some(failure) => {
            format!("its server is not running: {} (`pm logs {name}` has its output)", failure.message)
        }
        None if let Some(job) = download.map(|record| record.job.id) => format!(
            "the programs of its server `{name}` are being downloaded, which can take minutes: \
             `pm job follow {job}` shows the progress"
        ),
        None => format!("its server `{name}` is starting"),
    })
}

/// The command that replaces the processes of an application's current release, or of a managed server.
pub fn restart_command(state: &State, application: &Application) -> String {
    match &application.serves {
        Some(serves) => {
            format!("pm service restart {} {}", state.application_argument(serves.application), serves.service)
        }
        None => format!("pm restart {}", state.application_argument(application.id)),
    }
}

/// True if some node has the programs of a server, or can fetch them.
pub(crate) fn can_run(state: &State, server: &Server) -> bool {
    if Tool::of_runtime(server.runtime).is_some() && suitable_nodes::has_toolchains(state) {
        return true;
    }

    let is_supported = !runs_in_image(server.shared) || state.follows(ReplayRule::MongoDb);
    is_supported
        && state.nodes.values().any(|node| {
            let runtimes = &node.node.description.runtimes;
            node.takes_instances() && runtimes.keys().any(|name| name.as_str() == server.runtime)
        })
}
