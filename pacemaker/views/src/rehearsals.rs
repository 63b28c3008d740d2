//! The leader's decisions in a rehearsal, whose stages are in `pacemaker_core::procedures::rehearsing`.
//!
//! - `data`: the backups that the copy gets.
//! - `pages`: the pages to request, and the comparison of their responses.
//! - `evidence`: what the pages show, given production's responses.
//! - `schema`: the comparison of the databases before and after the migration.
//! - `statements`: the time from which production's statements are those of its current code.
//! - `room`: whether the copy fits, and when it must give way.
//! - `verdict`: the problems, and what was not tried.
//!
//! `pacemaker/src/rehearsals.rs` sends the requests, and proposes the results.

mod data;
pub mod evidence;
pub mod pages;
pub mod room;
pub mod schema;
pub mod statements;
pub mod verdict;

use common::api::logs::LogLine;
use common::api::rehearsals::Rehearsal;
use common::id::{ApplicationId, InstanceId, JobId};
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode, StartRun};
use pacemaker_core::lookups::previews::roles::original_of_template;
use pacemaker_core::lookups::rehearsals::{rehearsal_with_copy, running_rehearsal, running_rehearsals};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::procedures::rehearsing::checks::check_possible;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::rehearsals::{RehearsalStage, RunningRehearsal};

use crate::instances::one_off::one_off;

/// The running rehearsal of an application, and the results that it keeps, newest first.
///
/// # Errors
/// If there is no such application.
pub fn list(state: &State, id: ApplicationId) -> Result<Vec<Rehearsal>, Rejection> {
    let application = state.find_application(id)?;
    let running = running_rehearsal(state, id).map(|work| &work.report);
    Ok(running.into_iter().chain(application.rehearsals.iter().rev()).cloned().collect())
}

/// The rehearsals that the leader must still work on, or watch.
pub fn due_rehearsals(state: &State) -> Vec<JobId> {
    let due = running_rehearsals(state).filter(|work| work.stage != RehearsalStage::Deleting);
    due.map(|work| work.report.job).collect()
}

/// True for the oldest rehearsal that waits to make its copy, once no other has a copy. Pull requests come last.
pub fn is_next(state: &State, job: JobId) -> bool {
    let waiting = running_rehearsals(state).filter(|work| work.stage == RehearsalStage::Planning);
    let first = waiting.min_by_key(|work| room::is_for_pull_request(state, work));
    rehearsal_with_copy(state).is_none() && first.is_some_and(|work| work.report.job == job)
}

/// The report with the data and the pages that the rehearsal will use. `requests` are from the original's access log.
///
/// # Errors
/// If the application can no longer be rehearsed, or no node has room for its copy.
pub fn plan(
    state: &State,
    reports: &NodeReports,
    work: &RunningRehearsal,
    requests: &[LogLine],
) -> Result<Rehearsal, Rejection> {
    let original = state.find_application(work.original)?;
    check_possible(state, original)?;
    let current =
        original.current_version().ok_or_else(|| RejectionCode::VersionState.with("no release is current"))?;

    let data = data::choose_data(state, original, current);
    room::check_room(state, reports, original, &data)?;
    let data_time = data.iter().filter_map(|service| service.at).min();

    Ok(Rehearsal {
        // Production may have changed while the release was built.
        current: current.number,
        migrates_first: data::lacks_migrations(original, &data),
        pages: pages::choose_pages(
            state,
            current,
            &work.order.paths,
            &pages::popular_pages(current, requests, data_time),
        ),
        data,
        ..work.report.clone()
    })
}

/// The release whose recorded statements are tried. For a pull request, that is production's, and not the template's.
pub fn release_with_statements(state: &State, work: &RunningRehearsal) -> VersionTarget {
    let template = state.applications().get(&work.original);
    let production = template.and_then(|template| original_of_template(state, template));
    let live = production.and_then(|production| Some(VersionTarget::new(production.id, production.current?)));
    live.unwrap_or_else(|| VersionTarget::new(work.original, work.report.current))
}

/// The one-off command that runs the user's command in the copy's current release.
///
/// # Errors
/// If no node can run it.
pub fn place_command(state: &State, work: &RunningRehearsal) -> Result<StartRun, Rejection> {
    let (Some(copy), Some(command)) = (work.copy_id(), &work.order.command) else {
        return Err(RejectionCode::Invalid.with("the rehearsal has no command to run"));
    };

    // Only the node and the type of this instance are used: the job gives the command its own number.
    let (node, assigned) = one_off(state, (copy, None), None, InstanceId::default(), &[])?;
    Ok(StartRun {
        target: VersionTarget::new(copy, assigned.subject.version),
        instance_type: assigned.instance_type,
        node,
        command_line: None,
        program: command.program.clone(),
        command: Some(command.words.clone()),
    })
}
