//! Describes the events in which services have lost data: in the status, in notifications and in `pm service losses`.

use common::api::losses::{LossKind, LossView};
use common::id::ServiceName;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::data::archives::recovery::windows;
use pacemaker_core::data::lost_writes::{awaits_rescue, current_losses, has_number};
use pacemaker_core::limits::RECOVERY_WINDOW;
use pacemaker_core::lookups::automatic_takeovers::whole_application;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::archives::{Archive, Chain};
use pacemaker_core::records::replication::TakeoverLoss;

/// The losses of an application and of its servers, oldest first. A managed server has none of its own.
pub fn losses_of(state: &State, application: &Application, now: Timestamp) -> Vec<LossView> {
    if application.serves.is_some() {
        return Vec::new();
    }

    let mut losses = Vec::new();
    for owner in with_servers(state, application) {
        for loss in current_losses(state, owner) {
            losses.extend(owner.directory_names().map(|directory| takeover_view(state, owner, directory, loss)));
        }
    }
    for (service, backups) in &application.backups {
        losses.extend(gap_view(service, &backups.archive, now));
        losses.extend(damage_views(service, &backups.archive));
    }

    losses.sort_by_key(|loss| loss.at);
    losses
}

/// The losses that nobody has seen, oldest first.
pub(crate) fn unaccepted_losses(state: &State, application: &Application, now: Timestamp) -> Vec<LossView> {
    losses_of(state, application, now).into_iter().filter(|loss| !loss.is_accepted).collect()
}

/// True for the copy with the writes of a loss that nobody has seen. `owner` has that backup.
pub(crate) fn has_unaccepted_writes(state: &State, owner: &Application, backup: &Backup) -> bool {
    // The backups of a server that runs from an image belong to its application.
    with_servers(state, owner)
        .flat_map(|member| &member.file_standby.losses)
        .any(|loss| !loss.is_accepted && has_number(backup, loss.number))
}

/// One text for each application with losses that nobody has seen, and for each rescue that fails.
pub fn problems_of_losses(state: &State, now: Timestamp) -> Vec<String> {
    let mut problems = Vec::new();
    for application in state.applications().values() {
        let argument = state.application_argument(application.id);
        let losses = unaccepted_losses(state, application, now);
        if !losses.is_empty() {
            problems.push(format!("`{argument}`: {} {}", describe_all(&losses), advice(&argument)));
        }
        problems.extend(failed_rescue(state, application));
    }
    problems
}

/// True until the copies of all takeovers of an application are in place.
pub(crate) fn is_being_taken_over(state: &State, application: &Application) -> bool {
    with_servers(state, application)
        .flat_map(Application::orders)
        .filter_map(|order| order.moves())
        .any(|moves| moves.is_takeover && !moves.has_arrived)
}

/// The descriptions of several losses in one text.
pub(crate) fn describe_all(losses: &[LossView]) -> String {
    losses.iter().map(|loss| loss.description.as_str()).collect::<Vec<_>>().join(" ")
}

pub(crate) fn advice(argument: &str) -> String {
    format!("`pm service losses {argument}` shows the details, and with `--accept`, it removes this from the status.")
}

fn with_servers<'a>(state: &'a State, application: &'a Application) -> impl Iterator<Item = &'a Application> {
    application.servers.values().filter_map(|server| state.applications().get(server)).chain([application])
}

pub(crate) fn failed_rescue(state: &State, owner: &Application) -> Option<String> {
    let loss = owner.file_standby.losses.iter().find(|loss| loss.trouble.is_some() && awaits_rescue(owner, loss))?;
    Some(format!(
        "The data that `{}` had before a takeover stays on {}, which cannot get its standby meanwhile: {}. \
         The cluster tries again at least every hour.",
        state.application_argument(owner.id),
        state.describe_node(loss.node),
        loss.trouble.as_deref()?.trim_end_matches('.')
    ))
}

fn takeover_view(state: &State, owner: &Application, directory: &ServiceName, loss: &TakeoverLoss) -> LossView {
    let application = whole_application(state, owner);
    let service = owner.serves.as_ref().map_or(directory, |served| &served.service);
    let backup = [owner.backups.get(directory), application.backups.get(service)]
        .into_iter()
        .flatten()
        .flat_map(|backups| &backups.kept)
        .find(|backup| has_number(backup, loss.number));
    let copy = if owner.serves.is_none() { backup.and_then(|backup| backup.view().copy) } else { None };

    let place = match (&copy, backup) {
        (Some(copy), _) => format!("The copy `{}` has them.", copy.name),
        (None, Some(_)) => {
            let argument = state.application_argument(application.id);
            format!("The earlier files that `pm service show {argument} {service}` lists have them.")
        }
        (None, None) if !awaits_rescue(owner, loss) => "The cluster has no copy of them.".to_owned(),
        (None, None) => "That machine has them, and they become a copy once it is back.".to_owned(),
    };
    let node = state.describe_node(loss.node);
    let TakeoverLoss { since, at, is_accepted, .. } = *loss;

    LossView {
        service: service.clone(),
        kind: LossKind::Takeover,
        at,
        since,
        until: Some(at),
        copy,
        is_accepted,
        description: format!(
            "The standby of `{service}` took over from {node}, without the writes between {since} and {at}. {place}"
        ),
    }
}

/// The last gap of an archive. Once it has left the week that can be recovered, it no longer matters.
fn gap_view(service: &ServiceName, archive: &Archive, now: Timestamp) -> Option<LossView> {
    let at = archive.gap.filter(|at| now.since(*at) < RECOVERY_WINDOW)?;
    let (before, after): (Vec<_>, Vec<_>) = windows(archive).into_iter().partition(|window| window.from < at);
    let since = before.last().map_or(at, |window| window.until);
    Some(archive_loss(service, at, since, after.first().map(|window| window.from)))
}

/// The times that an archive has lost with files of its bucket, unless someone has accepted that.
fn damage_views(service: &ServiceName, archive: &Archive) -> impl Iterator<Item = LossView> {
    archive.chains.iter().filter_map(move |chain| {
        let damage = archive.damage_of(chain).filter(|damage| !damage.is_accepted)?;
        let since = archive.intact_files(chain).last().map_or(damage.chain_since, |file| file.at);
        let until = archive.usable_chains().map(Chain::since).filter(|next| *next > damage.chain_since).min();
        Some(archive_loss(service, damage.at, since, until))
    })
}

fn archive_loss(service: &ServiceName, at: Timestamp, since: Timestamp, until: Option<Timestamp>) -> LossView {
    let end = until.map_or_else(|| "its next base backup".to_owned(), |until| until.to_string());
    LossView {
        service: service.clone(),
        kind: LossKind::ArchiveGap,
        at,
        since,
        until,
        copy: None,
        is_accepted: false,
        description: format!(
            "The archive of `{service}` has a gap, because a part of its log is lost: \
             the times between {since} and {end} cannot be recovered."
        ),
    }
}
