//! Explains the servers of a database: in `pm why`, `pm service show` and the cluster's status.

use common::api::standby::StandbyView;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::lookups::data_owners;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::replication::StandbyPhase;

use crate::data::standbys::files::explain::file_standby_view;

/// The standby of a managed server or of an application's files, if one is wanted or is being removed.
pub(crate) fn standby_view(state: &State, server: &Application) -> Option<StandbyView> {
    standby_view_at(state, server, None)
}

fn standby_view_at(state: &State, server: &Application, now: Option<Timestamp>) -> Option<StandbyView> {
    let Some((record, primary)) = server.replication.as_deref().zip(server.data_node) else {
        return file_standby_view(state, server, now);
    };

    let standby = match (record.standby.map(|node| state.describe_node(node)), record.phase) {
        _ if !record.is_wanted => "its standby is being removed".to_owned(),
        (None, _) => "has no standby yet".to_owned(),
        (Some(node), StandbyPhase::InSync) => format!("its standby on {node} is in sync"),
        (Some(node), StandbyPhase::Joining | StandbyPhase::Pairing) => {
            format!("its standby on {node} is not in sync, so it cannot take over")
        }
    };

    Some(StandbyView {
        primary,
        node: record.standby,
        is_in_sync: record.successor().is_some(),
        at: None,
        awaits_takeover: false,
        automatic: None,
        summary: format!("the primary is on {}, and {standby}", state.describe_node(primary)),
        trouble: record.trouble.clone(),
    })
}

/// The lines of `pm why` about the standbys of an application's databases and files, or of a server.
pub(crate) fn describe_standbys(state: &State, application: &Application, now: Timestamp) -> Vec<String> {
    let servers = application.servers.values().filter_map(|id| state.applications().get(id));
    servers
        .chain([application])
        .filter_map(|server| {
            let StandbyView { summary, trouble, .. } = standby_view_at(state, server, Some(now))?;
            let (_, service) = data_owners::service_with_files(state, server.id)?;
            let problem = trouble.map(|reason| format!("; {reason}")).unwrap_or_default();
            Some(format!("`{service}`: {summary}{problem}"))
        })
        .collect()
}

/// One sentence for each database that would not survive the loss of its primary, although it should.
pub fn problems_of_standbys(state: &State) -> Vec<String> {
    state
        .applications()
        .values()
        .filter_map(|server| {
            let view = standby_view(state, server).filter(|view| !view.is_in_sync || view.trouble.is_some())?;
            server.wanted_standby()?;
            let served = server.serves.as_ref()?;
            let reason = view.trouble.unwrap_or(view.summary);
            Some(format!(
                "The database `{}` of `{}` is at risk: {reason}.",
                served.service,
                state.application_argument(served.application)
            ))
        })
        .collect()
}
