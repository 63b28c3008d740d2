//! Begins the jobs of a rehearsal's temporary application: its deployments, its restores and its deletion.

use std::collections::{BTreeMap, BTreeSet};

use common::api::definitions::Stopped;
use common::id::{ApplicationId, ApplicationName, ServiceName, VersionNumber};
use common::job::{JobKind, StepName};

use crate::applications::checks::{check_idle, check_instances, instances_of};
use crate::applications::delete::DeleteApplication;
use crate::applications::files::bind_to_files;
use crate::data::backups::{self, BackupTask, OrderBackup, pending_orders};
use crate::data::restores::switching;
use crate::data::results::cancel_order;
use crate::definition::{invalid, stopping};
use crate::job_steps;
use crate::jobs::lifecycle::{begin_job, end_and_undo};
use crate::jobs::sequences::switching_steps;
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::LogCommand as _;
use crate::lookups::previews::roles::original_of_template;
use crate::lookups::service_kinds;
use crate::lookups::services::check_services;
use crate::managed_servers::stub_of;
use crate::procedures::rehearsing::checks::check_release;
use crate::procedures::rehearsing::release::{find_release, runs_release_commands, spec_for_copy};
use crate::records::applications::{Application, VersionTarget};
use crate::records::backups::orders::BackupOrder;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Rejection, RejectionCode, stale, wait_until};
use crate::records::rehearsals::RunningRehearsal;
use crate::records::services::ServiceReference;
use crate::releases::add::add_version;
use crate::releases::deploy::Deploy;
use crate::releases::versions::{PromoteVersion, Rollback};
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// Creates the copy with the current release. Like a preview, it stays stopped while it gets its data.
pub(super) fn create(change: &mut Transition<'_>, work: &mut RunningRehearsal) -> Result<(), Rejection> {
    let state = &*change.state;
    let original = state.find_application(work.original)?;
    if let Some(number) = work.report.release {
        check_release(state, original, find_release(original, number)?)?;
    }
    if state.applications.len() >= APPLICATIONS_MAX {
        let reason = format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit");
        return Err(RejectionCode::LimitExceeded.with(reason));
    }

    let copy = Application {
        copy_of: Some(original.id),
        is_air_gapped: true,
        stopped: Some(Stopped::Unscrubbed),
        ..Application::new(&state.counters, original.workspace, name_for_copy(state, original, work)?)
    };
    let target = add_release(change, copy, work.original, work.report.current)?;
    work.copy = Some((target.application, change.now()));

    // The list is used from its end, so the services are restored in the order of the report.
    let restorable = work.report.data.iter().rev().filter(|service| service.at.is_some());
    work.unrestored = restorable.map(|service| service.service.clone()).collect();

    let steps = [services_step(change.state, target), switching_steps()].concat();
    begin_part(change, JobKind::Deploy, target, &steps);
    Ok(())
}

/// A name such as `rehearsal-12.shop`. A long name is left out, because managed servers add their own label.
fn name_for_copy(state: &State, original: &Application, work: &RunningRehearsal) -> Result<ApplicationName, Rejection> {
    /// The longest name of an original that leaves room for both labels.
    const ORIGINAL_MAX_BYTES: usize = 24;

    let label = format!("rehearsal-{}", work.report.job);
    let fits = original.name.as_str().len() <= ORIGINAL_MAX_BYTES;
    let name = if fits { format!("{label}.{}", original.name) } else { label };
    let name = ApplicationName::parse(&name).map_err(invalid)?;

    if state.application_by_name(original.workspace, &name).is_some() {
        return Err(invalid(format!("the name `{name}` is taken, which the copy needs: try again")));
    }
    Ok(name)
}

/// Gives the copy a release of the original, under the same number.
fn add_release(
    change: &mut Transition<'_>,
    mut copy: Application,
    original: ApplicationId,
    number: VersionNumber,
) -> Result<VersionTarget, Rejection> {
    let state = &*change.state;
    let original = state.find_application(original)?;
    let release = find_release(original, number)?;
    check_release(state, original, release)?;
    if copy.versions.contains_key(&number) {
        return Err(stale(format!("release {number} has become current in the meantime")));
    }

    let mut spec = Box::new(spec_for_copy(state, original, release));
    spec.application = copy.name.clone();
    let workspace = stub_of(state, copy.workspace)?;
    check_services(state, &workspace, &spec)?;
    check_instances(state, instances_of(&spec))?;

    let deploy = Deploy {
        workspace,
        spec,
        manifest: release.manifest.clone(),
        source: release.source.digest.clone(),
        promote: true,
        cron_key: None,
        revision: release.revision.clone(),
        package: None,
        origin: None,
        settings_of: None,
        secrets: BTreeMap::new(),
        backs_up: false,
    };
    let highest_number = copy.last_version.max(number.0);
    copy.last_version = number.0.saturating_sub(1);
    let (mut copy, mut version) = deploy.draft(copy, release.source.clone(), release.package.clone(), change);
    copy.last_version = highest_number;

    version.settings = release.settings.clone();
    version.overrides.clone_from(&release.overrides);
    version.workspace_secrets.clone_from(&release.workspace_secrets);
    version.part_times.clone_from(&release.part_times);
    version.seeds.clone_from(&release.seeds);
    version.is_released = copy.current.is_none() || !runs_release_commands(release);

    bind_to_files(state, &mut copy, &mut version)?;
    check_quota(state, &copy, &version, VersionPlacement::Current)?;
    Ok(add_version(change, copy, version, BTreeSet::new()))
}

fn services_step(state: &State, target: VersionTarget) -> Vec<StepName> {
    let version = state.applications.get(&target.application).and_then(|copy| copy.versions.get(&target.version));
    let has_services = version.is_some_and(|version| !version.spec.services.is_empty());
    Vec::from_iter(has_services.then_some(StepName::Services))
}

/// Begins a job of the copy. A procedure settles only its own application, so the copy is settled here.
fn begin_part(change: &mut Transition<'_>, kind: JobKind, target: VersionTarget, steps: &[StepName]) {
    begin_job(change, kind, target, steps);
    settle(change, target.application);
}

fn settle(change: &mut Transition<'_>, id: ApplicationId) {
    job_steps::settle(change, id);
    switching::end_resuming(change, id);
}

fn find_copy<'a>(state: &'a State, work: &RunningRehearsal) -> Result<&'a Application, Rejection> {
    work.copy_id().and_then(|id| state.applications.get(&id)).ok_or_else(|| stale("its copy was deleted"))
}

/// Orders the restore of the next service, from the backup or the archive of the original.
pub(super) fn restore_next(change: &mut Transition<'_>, work: &mut RunningRehearsal) -> Result<(), Rejection> {
    let copy = find_copy(change.state, work)?;
    let id = copy.id;
    let next = work.report.data.iter().find(|data| Some(&data.service) == work.unrestored.last());
    let Some((data, at)) = next.and_then(|data| Some((data, data.at?))) else {
        return Err(stale("the service to restore is not in the plan"));
    };

    let service = data.service.clone();
    if data.backup.is_some() {
        let belongs_to = Some(ServiceReference { application: work.original, service: service.clone() });
        OrderBackup { application: id, service, task: BackupTask::Restore(data.backup), belongs_to }.apply(change)?;
    } else if let Some(server) = server_of_template(change, work, &service)? {
        backups::order_unlisted(change, &ServiceReference { application: id, service }, server)?;
    } else {
        // The archive is replayed straight into the copy, so the original gets no backup that it did not ask for.
        backups::check_restorable(change.state, copy, &service)?;
        let archive = Backup::unlisted(at, BackupLocation::Archive);
        backups::submit_order(change, id, &service, BackupOrder::restore(archive));
    }

    work.unrestored.pop();
    Ok(())
}

/// The source of a restore from the template of previews, which has no archive.
fn server_of_template(
    change: &Transition<'_>,
    work: &RunningRehearsal,
    service: &ServiceName,
) -> Result<Option<Backup>, Rejection> {
    if original_of_template(change.state, change.state.find_application(work.original)?).is_none() {
        return Ok(None);
    }
    backups::running_server(change, &ServiceReference { application: work.original, service: service.clone() })
}

/// Starts the current release. If the data is older than the release, its release commands run first, in the place of
/// a preview's scrubbing command.
pub(super) fn start(change: &mut Transition<'_>, work: &RunningRehearsal) -> Result<(), Rejection> {
    let copy = find_copy(change.state, work)?;
    check_idle(copy)?;
    wait_until(!service_kinds::is_resuming(change.state, copy))?;
    let target = VersionTarget::new(copy.id, work.report.current);

    let mut steps = vec![StepName::Start, StepName::Healthy];
    if work.report.migrates_first
        && let Some(version) = change.version(target.application, target.version)
    {
        version.is_released = false;
        steps.insert(0, StepName::Release);
    } else {
        stopping::set_stopped(change, target.application, None);
    }

    begin_part(change, JobKind::Start, target, &steps);
    Ok(())
}

/// Adds the new release, and runs its release commands next to the current release. Returns false if it has none.
pub(super) fn migrate(
    change: &mut Transition<'_>,
    work: &RunningRehearsal,
    release: VersionNumber,
) -> Result<bool, Rejection> {
    let copy = find_copy(change.state, work)?.clone();
    check_idle(&copy)?;
    let target = add_release(change, copy, work.original, release)?;

    let has_commands = runs_release_commands(find_release(find_copy(change.state, work)?, release)?);
    let mut steps = services_step(change.state, target);
    steps.extend(has_commands.then_some(StepName::Release));

    begin_part(change, JobKind::Deploy, target, &steps);
    Ok(has_commands)
}

/// Makes the new release current in the copy.
pub(super) fn switch(
    change: &mut Transition<'_>,
    work: &RunningRehearsal,
    release: VersionNumber,
) -> Result<(), Rejection> {
    let id = find_copy(change.state, work)?.id;
    PromoteVersion(VersionTarget::new(id, release)).apply(change)?;
    settle(change, id);
    Ok(())
}

/// Makes the release of production current in the copy again.
pub(super) fn roll_back(change: &mut Transition<'_>, work: &RunningRehearsal) -> Result<(), Rejection> {
    let application = find_copy(change.state, work)?.id;
    Rollback { application }.apply(change)?;
    settle(change, application);
    Ok(())
}

/// Ends whatever the copy is doing, and begins its deletion. Fails as busy if it is being deleted already.
pub(super) fn delete(change: &mut Transition<'_>, id: ApplicationId) -> Result<(), Rejection> {
    let copy = change.state.find_application(id)?;
    let running = change.state.running_job(copy).map(|record| (record.job.id, record.job.kind));
    wait_until(running.is_none_or(|(_, kind)| kind != JobKind::Delete))?;

    if let Some((job, _)) = running {
        end_and_undo(change, job, None);
    }
    for due in pending_orders(change.state).iter().filter(|due| due.application == id) {
        cancel_order(change, due, "its rehearsal has ended");
    }

    DeleteApplication { application: id }.begin(change, &[])?;
    settle(change, id);
    Ok(())
}
