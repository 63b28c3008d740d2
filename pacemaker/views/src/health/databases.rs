//! Explains why the managed server of a database is down.

use common::api::data_copies::DataCopy;
use common::id::ServiceName;
use pacemaker_core::State;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::takeovers;
use pacemaker_core::records::applications::Application;

use crate::health::condition;

/// One line for each database whose managed server is down: the cause, and the commands that help.
pub(crate) fn describe_dead_databases(state: &State, application: &Application) -> Vec<String> {
    condition::dead_databases(state, application)
        .filter(|(_, server)| server.lost.is_empty())
        .map(|(service, server)| describe_dead_database(state, application, service, server))
        .collect()
}

fn describe_dead_database(
    state: &State,
    application: &Application,
    service: &ServiceName,
    server: &Application,
) -> String {
    if let Some(advice) =
        server.directory_names().find_map(|directory| takeovers::silent_machine(state, server, directory))
    {
        return advice;
    }

    let best = copies_of(state, application, service).into_iter().find(DataCopy::is_stored);
    let advice = best.map(|copy| {
        let name = state.application_argument(application.id);
        let source = copy.dated_name();
        let flag = copy.backup.map_or_else(|| "--to latest".to_owned(), |number| format!("--backup {number}"));
        format!("; if its files are damaged, `pm service restore {name} {service} {flag}` restores {source}")
    });

    format!(
        "the server of `{service}` is not running: `pm why {}` has the reason{}",
        state.application_argument(server.id),
        advice.unwrap_or_default()
    )
}
