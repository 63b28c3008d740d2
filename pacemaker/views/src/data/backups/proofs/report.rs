//! The report for an auditor: when each recovery was last proven, how long it took, and what would be lost today.

use common::api::data_copies::{CopyKind, DataCopy};
use common::api::proofs::{ApplicationRecovery, RecoveryReport, ServiceRecovery};
use common::application::ServiceSpec;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::REDIS;
use common::node::Role;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly::schedule_of;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::previews::is_disposable;
use pacemaker_core::lookups::rehearsals::is_copy;
use pacemaker_core::lookups::service_kinds::kind_by_name;
use pacemaker_core::procedures::rehearsing::checks::check_possible;
use pacemaker_core::records::applications::Application;

use super::{MissingProof, ProofHistory, missing_proof};
use crate::data::risks::risk_of_state;

/// The report on these applications. Managed servers count as a part of the application that uses them.
pub fn recovery_report(state: &State, applications: &[ApplicationId], now: Timestamp) -> RecoveryReport {
    let mut rows: Vec<ApplicationRecovery> = applications
        .iter()
        .filter_map(|id| state.applications().get(id))
        .filter(|application| application.serves.is_none() && !is_copy(state, application))
        .filter(|application| !is_disposable(state, application))
        .filter_map(|application| recovery_of(state, application, now))
        .collect();
    rows.sort_by(|left, right| (&left.workspace, &left.name).cmp(&(&right.workspace, &right.name)));

    RecoveryReport {
        cluster: state.cluster().map(|names| names.hostname.to_owned()).unwrap_or_default(),
        at: now,
        applications: rows,
        notes: state.nodes_with_role(Role::Pacemaker).filter_map(|node| risk_of_state(state, node.node.id)).collect(),
    }
}

/// The row of an application; none if it has no current release.
fn recovery_of(state: &State, application: &Application, now: Timestamp) -> Option<ApplicationRecovery> {
    let version = application.current_version()?;
    let (name, workspace) = state.application_name(application.id)?;
    let history = ProofHistory::of(&application.rehearsals);

    let mut notes = Vec::from_iter(describe_status(state, application, now));
    let mut services = Vec::new();
    for ServiceSpec { name: service, .. } in &version.spec.services {
        let copies = copies_of(state, application, service);
        if let Some(reason) = describe_exclusion(state, application, service, &copies) {
            notes.push(format!("`{service}` is not covered: {reason}."));
            continue;
        }

        let copy = surviving_copy(&copies).cloned();
        if copy.is_none() {
            notes.push(format!("`{service}` {}.", describe_lack(&copies)));
        }
        services.push(ServiceRecovery { service: service.clone(), copy });
    }

    Some(ApplicationRecovery {
        id: application.id,
        workspace: workspace.clone(),
        name: name.clone(),
        status: history.status(application, now),
        every: application.proof_schedule.map(|schedule| schedule.every),
        proof: history.proof,
        failed_job: history.failure.map(|(job, _)| job),
        data_loss: data_loss(&services, now),
        services,
        notes,
    })
}

/// The sentence about a proof that has not passed, is overdue, or cannot be made.
fn describe_status(state: &State, application: &Application, now: Timestamp) -> Option<String> {
    Some(match missing_proof(state, application, now) {
        Some(MissingProof { job: Some(job), reason, .. }) => {
            let has_failed = ProofHistory::of(&application.rehearsals).failure.is_some();
            let outcome = if has_failed { "failed" } else { "was inconclusive" };
            format!("The last proof, job {job}, {outcome}: {reason}.")
        }
        Some(MissingProof { job: None, reason, .. }) => format!("The next proof is overdue: {reason}."),
        None => {
            format!("The cluster cannot prove its recovery: {}.", check_possible(state, application).err()?.message)
        }
    })
}

/// The reason why the data of a service is not a part of the application's recovery.
fn describe_exclusion(
    state: &State,
    application: &Application,
    service: &ServiceName,
    copies: &[DataCopy],
) -> Option<&'static str> {
    // A directory that was lost without a backup has no copies either.
    let is_scheduled = schedule_of(state, application, service).is_some();
    if is_scheduled || application.backups.get(service).is_some_and(|backups| backups.is_off) {
        return None;
    }
    if copies.is_empty() {
        return Some("the cluster does not back it up with this application");
    }

    let kind = kind_by_name(state, application, service)?;
    let is_cache = kind.as_str() == REDIS;
    is_cache.then_some("it has no scheduled backups, so it counts as a cache")
}

/// The newest backup or archive that has not failed its test, and is not only on the machine with the live data.
fn surviving_copy(copies: &[DataCopy]) -> Option<&DataCopy> {
    let live = copies.iter().find(|copy| copy.kind == CopyKind::Live);
    let node = live.and_then(|live| live.nodes.first());

    copies.iter().filter(|copy| is_usable(copy)).find(|copy| node.is_none_or(|node| copy.survives(*node)))
}

fn is_usable(copy: &DataCopy) -> bool {
    copy.is_stored() && copy.is_proven != Some(false)
}

/// The reason why a service has no surviving copy, as the rest of a sentence.
fn describe_lack(copies: &[DataCopy]) -> &'static str {
    if copies.iter().any(is_usable) {
        "has backups only on the machine with its data"
    } else if copies.iter().any(DataCopy::is_stored) {
        "has no backup that could be restored in a test"
    } else {
        "has no backup"
    }
}

/// The age of the oldest copy; none if a service has no copy.
fn data_loss(services: &[ServiceRecovery], now: Timestamp) -> Option<Span> {
    let times: Option<Vec<Timestamp>> = services.iter().map(|service| service.copy.as_ref()?.at).collect();
    Some(now.since(times?.into_iter().min()?))
}

#[cfg(test)]
mod tests {
    use common::id::NodeId;
    use pacemaker_core::lookups::copies::copy;

    use super::*;

    fn copy_on(kind: CopyKind, nodes: &[u64], at: u64) -> DataCopy {
        let nodes = nodes.iter().copied().map(NodeId).collect();
        DataCopy { at: Some(Timestamp(at)), ..copy(kind, String::new(), nodes) }
    }

    #[test]
    fn standbys_and_backups_that_are_bad_or_on_the_same_machine_do_not_count() {
        let mut copies = vec![
            copy_on(CopyKind::Live, &[1], 50),
            copy_on(CopyKind::Standby, &[2], 40),
            copy_on(CopyKind::Archive, &[1], 30),
            DataCopy { is_proven: Some(false), ..copy_on(CopyKind::Backup, &[], 20) },
        ];
        assert_eq!(surviving_copy(&copies), None);
        assert_eq!(describe_lack(&copies), "has backups only on the machine with its data");

        copies.push(copy_on(CopyKind::Backup, &[], 10));

        assert_eq!(surviving_copy(&copies), copies.last());
    }

    #[test]
    fn oldest_copy_determines_the_loss_unless_a_service_has_none() {
        let service = |at: Option<u64>| ServiceRecovery {
            service: "db".parse().unwrap(),
            copy: at.map(|at| copy_on(CopyKind::Backup, &[], at)),
        };
        let now = Timestamp(100);

        assert_eq!(data_loss(&[service(Some(90)), service(Some(30))], now), Some(Span(70)));
        assert_eq!(data_loss(&[service(Some(90)), service(None)], now), None);
        assert_eq!(data_loss(&[], now), None);
    }
}
