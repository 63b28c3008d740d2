//! Services that a restore of the cluster would need, but that have no copy in the bucket yet.
//!
//! The status reports them, and the leader backs them up. `pm cluster backup --check` misses the same services: those
//! that are backed up with the cluster (`backups::is_backed_up_with_cluster`), and have no usable copy.

use common::api::services::OrderView;
use common::id::{ApplicationId, ServiceName};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::{backups, data_owners, takeovers};
use pacemaker_core::records::applications::Application;

use crate::data::backups::cluster::paused_until;
use crate::data::backups::nightly::age_of;
use crate::data::copies::copies_of_cluster;

/// The delay after a backup that has failed, or whose test has failed. Each attempt reads all the application's data.
const RETRY_DELAY: Span = Span::seconds(3_600);

/// The applications whose services should be backed up now, because one of them has no copy in the bucket.
pub fn due_first_backups(state: &State, now: Timestamp) -> Vec<ApplicationId> {
    let backups = state.cluster_backups();
    // An ordered backup of the cluster takes care of the services itself.
    if !is_scheduled(state) || backups.order.is_some() || paused_until(state, now).is_some() {
        return Vec::new();
    }

    state
        .applications()
        .values()
        .filter(|application| application.busy_with().is_none() && application.orders().next().is_none())
        .filter(|application| {
            needed_services(state, application).any(|service| {
                !is_in_bucket(state, application, service) && can_try_backup(state, application, service, now)
            })
        })
        .map(|application| application.id)
        .collect()
}

/// One sentence for each service that a restore of the cluster would not bring back.
pub(crate) fn problems_of_unsaved_services(state: &State, now: Timestamp) -> Vec<String> {
    if !is_scheduled(state) {
        return Vec::new();
    }
    let state_age = copies_of_cluster(state).iter().find_map(|copy| copy.at).map(|at| now.since(at));

    let mut problems = Vec::new();
    for application in state.applications().values() {
        for service in needed_services(state, application) {
            let is_missing = !is_in_bucket(state, application, service);
            let remedy = if is_missing {
                format!("`pm service backup {} {service}`", state.application_argument(application.id))
            } else if state_age.is_none_or(|age| age > age_of(application, service, now)) {
                "`pm cluster backup --bucket`".to_owned()
            } else {
                continue;
            };
            let outlook = if is_missing && was_just_tried(application, service, now) {
                "tries again within an hour"
            } else {
                "backs it up within minutes"
            };

            problems.push(format!(
                "A restore of the cluster would not bring back `{service}` of `{}`, because it is not in the bucket \
                 yet. The cluster {outlook}, or {remedy} does so now.",
                application.name
            ));
        }
    }
    problems
}

/// True if the cluster backs itself up into a bucket, with its services.
fn is_scheduled(state: &State) -> bool {
    state.cluster_backups().every.is_some() && state.buckets().current.is_some()
}

fn needed_services<'a>(state: &'a State, application: &'a Application) -> impl Iterator<Item = &'a ServiceName> {
    application
        .services
        .iter()
        .map(|service| &service.name)
        .filter(move |service| backups::is_backed_up_with_cluster(state, application, service))
}

fn is_in_bucket(state: &State, application: &Application, service: &ServiceName) -> bool {
    let emptied_at = application.backups.get(service).and_then(|backups| backups.emptied_at);

    copies_of(state, application, service)
        .iter()
        .filter(|copy| copy.at >= emptied_at)
        .any(|copy| copy.is_stored() && copy.nodes.is_empty() && copy.is_proven != Some(false))
}

/// False if a backup would have to wait, or if the last attempt is too recent.
fn can_try_backup(state: &State, application: &Application, service: &ServiceName, now: Timestamp) -> bool {
    !was_just_tried(application, service, now)
        && !data_owners::is_moving(state, application, service)
        && takeovers::silent_machine(state, application, service).is_none()
}

fn was_just_tried(application: &Application, service: &ServiceName, now: Timestamp) -> bool {
    let Some(backups) = application.backups.get(service) else { return false };
    let Some(ended) = &backups.ended else { return false };

    let has_current_data = Some(ended.at) >= backups.emptied_at;
    ended.task == Some(OrderView::BackUp) && has_current_data && now.since(ended.at) < RETRY_DELAY
}
