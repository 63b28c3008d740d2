//! Rehearsals on a modelled cluster: their verdicts, what their copy may do, and that no fault leaves a copy behind.

mod consent;
mod live_data;
mod proofs;

use common::api::rehearsals::{PageResult, ProblemKind, Rehearsal, Verdict};
use common::application::image::Capability;
use common::id::{JobId, NodeId, ServiceName, VersionNumber};
use common::job::JobState;
use common::manifest::runtime::IMAGE;
use common::manifest::service::FILESYSTEM;
use common::time::Span;
use pacemaker_core::certificates::hostnames::certified_hostnames_of;
use pacemaker_core::command::{
    AbortJob, Command, ContinueRehearsal, InterruptRehearsal, OrderBackup, PromoteVersion, RegisterNode, Rehearse,
    RejectionCode,
};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::limits::REHEARSALS_KEPT;
use pacemaker_core::lookups::backups::can_back_up;
use pacemaker_core::lookups::rehearsals::{rehearsal_of_job, running_rehearsals};
use pacemaker_core::records::applications::{Application, VersionTarget};
use pacemaker_core::records::rehearsals::{RehearsalOrder, RehearsalStage, RunningRehearsal};
use pacemaker_core::services::with_current_credentials;
use pacemaker_views::rehearsals::{self, pages, room, verdict};

use super::{DEFAULT, LIVE, add_workspaces, application, deploy, manifest, processes, requests, serve, serve_until};
use super::{submit, world_offering, world_with};
use crate::stories::job_of;
use crate::world::{Behaviour, World};

/// The stages at which the tests can stop a rehearsal of a release.
const STAGES: [RehearsalStage; 11] = [
    RehearsalStage::Planning,
    RehearsalStage::Creating,
    RehearsalStage::Restoring,
    RehearsalStage::Starting,
    RehearsalStage::VisitingBefore,
    RehearsalStage::Migrating,
    RehearsalStage::VisitingMigrated,
    RehearsalStage::Switching,
    RehearsalStage::VisitingNew,
    RehearsalStage::RollingBack,
    RehearsalStage::Concluding,
];

fn shop() -> String {
    manifest("keep: [data]\n  release: {commands: [migrate]}", "hostnames: [shop.example.com]", "")
}

fn files(world: &World, workspace: &str) -> ServiceName {
    application(world, workspace).directory_names().next().unwrap().clone()
}

fn world_with_isolation() -> World {
    world_offering(132, IMAGE, &[Capability::Isolation.version(), Capability::AirGap.version()])
}

/// A cluster that can isolate, and runs the shop without a backup.
fn world_without_backup() -> World {
    let mut world = world_with_isolation();
    deploy(&mut world, DEFAULT, &shop());
    add_workspaces(&mut world);
    world
}

/// A cluster whose shop has the rows 1 and 2 in its backup, and has written row 3 since.
fn production() -> World {
    let mut world = world_without_backup();
    let id = application(&world, DEFAULT).id;
    let service = files(&world, DEFAULT);

    world.rows.insert((id, service.clone()), vec![1, 2]);
    world.apply(&Command::OrderBackup(OrderBackup::new(id, service.clone(), BackupTask::Make))).unwrap();
    serve_until(&mut world, |world| application(world, DEFAULT).orders().next().is_none());
    world.rows.insert((id, service), vec![1, 2, 3]);
    world
}

fn deploy_for_rehearsal(world: &mut World, order: RehearsalOrder) -> JobId {
    rehearse_manifest(world, &shop(), order)
}

fn rehearse_manifest(world: &mut World, manifest: &str, order: RehearsalOrder) -> JobId {
    let mut request = requests::upload(world, DEFAULT, manifest);
    request.options.promote = false;
    request.options.rehearsal = Some(order);

    let command = requests::derive(world, &request).unwrap();
    job_of(&world.apply(&command).unwrap())
}

fn proof(world: &World, workspace: &str) -> Command {
    let application = application(world, workspace).id;
    Command::Rehearse(Rehearse { application, release: None, order: RehearsalOrder::default() })
}

fn begin_proof(world: &mut World, workspace: &str) -> JobId {
    let command = proof(world, workspace);
    job_of(&world.apply(&command).unwrap())
}

/// The command with which the leader would continue a rehearsal now. Every page works.
fn leader_command(world: &World, work: &RunningRehearsal) -> Option<Command> {
    let job = work.report.job;
    if work.stage < RehearsalStage::Concluding
        && let Some(reason) = room::reason_to_stop(&world.state, &world.reports, work, world.now)
    {
        return Some(Command::InterruptRehearsal(InterruptRehearsal { job, reason }));
    }

    let report = match work.stage {
        RehearsalStage::Planning if rehearsals::is_next(&world.state, job) => {
            rehearsals::plan(&world.state, &world.reports, work, &[]).unwrap()
        }
        RehearsalStage::VisitingBefore | RehearsalStage::VisitingMigrated | RehearsalStage::VisitingNew => {
            visit(world, work)?
        }
        RehearsalStage::Concluding => verdict::conclude(&world.state, &world.reports, work),
        _ => return None,
    };
    Some(Command::ContinueRehearsal(ContinueRehearsal { job, stage: work.stage, report: Box::new(report), run: None }))
}

/// The report after a visit; none while the release has no instance to ask.
fn visit(world: &World, work: &RunningRehearsal) -> Option<Rehearsal> {
    let mut report = work.report.clone();
    let release = if work.stage == RehearsalStage::VisitingNew { report.release? } else { report.current };
    report.recovery_time.get_or_insert(world.now.since(work.copy?.1));
    if work.stage == RehearsalStage::VisitingNew {
        report.migration.get_or_insert_default();
    }

    for page in &mut report.pages {
        pages::source_of_page(&world.state, work, release, page)?;
        let result = match work.stage {
            RehearsalStage::VisitingBefore => &mut page.before,
            RehearsalStage::VisitingMigrated => &mut page.migrated,
            _ => &mut page.new,
        };
        *result = Some(PageResult { status: Some(200), location: None, time: Span(5), error: None });
    }
    Some(report)
}

/// Runs the cluster and the leader's duty until a condition holds, which is checked after each of them.
fn lead_until(world: &mut World, condition: impl Fn(&World) -> bool) {
    let deadline = world.now.after(Span::seconds(60));
    while !condition(world) {
        assert!(world.now < deadline, "stuck: {:#?}", world.state.procedures());

        let command = running_rehearsals(&world.state).find_map(|work| leader_command(world, work));
        if let Some(command) = command {
            world.apply(&command).unwrap();
        } else {
            serve(world);
        }
    }
}

fn reach(world: &mut World, job: JobId, stage: RehearsalStage) {
    lead_until(world, |world| rehearsal_of_job(&world.state, job).unwrap().stage >= stage);
}

/// Runs a rehearsal in `DEFAULT` to its end, and returns its results.
fn finish(world: &mut World, job: JobId) -> Rehearsal {
    lead_until(world, |world| world.job(job).state.is_final());
    application(world, DEFAULT).rehearsals.iter().find(|result| result.job == job).unwrap().clone()
}

fn copy(world: &World) -> Option<&Application> {
    world.state.applications().values().find(|application| application.copy_of.is_some())
}

fn kinds(result: &Rehearsal) -> Vec<ProblemKind> {
    result.problems.iter().map(|problem| problem.kind).collect()
}

fn assert_nothing_is_left(world: &World) {
    let original = application(world, DEFAULT).id;
    assert_eq!(Vec::from_iter(world.state.applications().keys().copied()), [original]);
    assert!(world.state.instances().values().all(|instance| instance.application == original));
    assert!(world.state.deleted_applications().is_empty() && world.state.procedures().is_empty());
    assert!(world.state.job_records().values().all(|record| record.job.state.is_final()));
}

#[test]
fn harmless_release_passes_without_touching_production_and_is_promoted() {
    let mut world = production();
    let id = application(&world, DEFAULT).id;
    let web = processes(&world, DEFAULT, "web");

    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
    let result = finish(&mut world, job);

    let original = application(&world, DEFAULT);
    let release = &original.versions[&VersionNumber(2)];
    assert_eq!((world.job(job).state, result.verdict), (JobState::Succeeded, Some(Verdict::Passed)), "{result:#?}");
    assert!(result.pages.iter().all(|page| page.new.is_some()) && !result.pages.is_empty());
    assert!(release.instances.is_empty() && !release.is_released);
    assert_eq!(original.current, Some(VersionNumber(1)));
    assert_eq!(processes(&world, DEFAULT, "web"), web);
    assert_eq!(world.rows[&(id, files(&world, DEFAULT))], [1, 2, 3]);
    assert_nothing_is_left(&world);

    let promote = Command::PromoteVersion(PromoteVersion(VersionTarget::new(id, VersionNumber(2))));
    super::try_run(&mut world, &promote).unwrap();
    assert!(application(&world, DEFAULT).current_version().unwrap().is_released);
}

#[test]
fn copy_has_the_data_of_the_backup_but_no_way_out_and_no_route_worker_certificate_or_backup() {
    let mut world = production();
    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());

    reach(&mut world, job, RehearsalStage::VisitingNew);

    let copy = copy(&world).unwrap();
    let version = copy.current_version().unwrap();
    let types: Vec<&str> = world.state.instances_of(version).map(|instance| instance.instance_type.as_str()).collect();
    assert!(copy.is_air_gapped && version.is_released);
    assert_eq!(types, ["web"]);
    assert_eq!(world.rows[&(copy.id, files(&world, DEFAULT))], [1, 2]);
    assert!(version.types().all(|spec| spec.hostnames.is_empty()));
    assert_eq!(certified_hostnames_of(&world.state, copy).count(), 0);
    assert!(!can_back_up(&world.state, copy.id, &files(&world, DEFAULT)));
}

#[test]
fn production_gets_the_services_of_a_rehearsed_release_only_when_it_is_promoted() {
    let mut world = production();
    let id = application(&world, DEFAULT).id;
    let services = application(&world, DEFAULT).services.clone();
    let with_uploads = format!("{}services: [{{name: uploads, plugin: {FILESYSTEM}}}]\n", shop());

    let job = rehearse_manifest(&mut world, &with_uploads, RehearsalOrder::default());
    let result = finish(&mut world, job);

    let original = application(&world, DEFAULT);
    let release = &original.versions[&VersionNumber(2)];
    let built_with = with_current_credentials(original, release).credentials.unwrap();
    let issued = original.current_version().unwrap().credentials.as_ref().unwrap();
    assert_eq!(result.verdict, Some(Verdict::Passed), "{result:#?}");
    assert_eq!(original.services, services);
    assert!(release.credentials.is_none());
    assert!(issued.iter().all(|(name, credentials)| built_with.get(name) == Some(credentials)));

    let promote = Command::PromoteVersion(PromoteVersion(VersionTarget::new(id, VersionNumber(2))));
    super::try_run(&mut world, &promote).unwrap();
    assert!(application(&world, DEFAULT).services.iter().any(|service| service.name.as_str() == "uploads"));
}

#[test]
fn failing_migration_and_failing_start_are_told_apart() {
    for (behaviour, kind) in [
        (Behaviour::FailsToBuild, ProblemKind::ReleaseCommandFailed),
        (Behaviour::FailsToStart, ProblemKind::NewDoesNotStart),
    ] {
        let mut world = production();
        let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
        reach(&mut world, job, RehearsalStage::Creating);
        let id = copy(&world).unwrap().id;
        world.behaviours.insert((id, VersionNumber(2)), behaviour);

        let result = finish(&mut world, job);

        assert_eq!((result.verdict, kinds(&result)), (Some(Verdict::Failed), vec![kind]));
        assert_eq!(world.job(job).failure.as_ref().unwrap().code, "rehearsal_failed");
        assert_nothing_is_left(&world);
    }
}

#[test]
fn abort_at_any_stage_leaves_no_copy() {
    for stage in STAGES {
        let mut world = production();
        let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
        reach(&mut world, job, stage);

        world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
        let result = finish(&mut world, job);

        let expected = if stage == RehearsalStage::Concluding { Verdict::Passed } else { Verdict::Inconclusive };
        assert_eq!(result.verdict, Some(expected), "{stage:?}");
        assert_nothing_is_left(&world);
    }
}

#[test]
fn next_leader_completes_a_rehearsal_from_any_stage() {
    for stage in STAGES {
        let mut world = production();
        let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
        reach(&mut world, job, stage);

        world.elect();
        let result = finish(&mut world, job);

        assert_eq!(result.verdict, Some(Verdict::Passed), "{stage:?}");
        assert_nothing_is_left(&world);
    }
}

#[test]
fn lost_node_makes_a_rehearsal_inconclusive_and_leaves_no_copy() {
    for stage in [RehearsalStage::Starting, RehearsalStage::Migrating, RehearsalStage::Switching] {
        let mut world = production();
        let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
        reach(&mut world, job, stage);

        world.hearts.get_mut(&NodeId(1)).unwrap().is_connected = false;
        lead_until(&mut world, |world| {
            rehearsal_of_job(&world.state, job).is_none_or(|work| work.report.verdict.is_some())
        });
        world.hearts.get_mut(&NodeId(1)).unwrap().is_connected = true;
        let result = finish(&mut world, job);

        assert_eq!(result.verdict, Some(Verdict::Inconclusive), "{stage:?}: {result:#?}");
        assert_nothing_is_left(&world);
    }
}

#[test]
fn release_is_not_blamed_for_a_failure_on_a_node_that_has_restarted() {
    let mut world = production();
    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
    reach(&mut world, job, RehearsalStage::Creating);
    let id = copy(&world).unwrap().id;
    world.behaviours.insert((id, VersionNumber(2)), Behaviour::FailsToBuild);
    reach(&mut world, job, RehearsalStage::Concluding);

    let description = world.state.node_records()[&NodeId(1)].node.description.clone();
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    let result = finish(&mut world, job);

    assert_eq!((result.verdict, kinds(&result)), (Some(Verdict::Inconclusive), vec![ProblemKind::Interrupted]));
    assert_nothing_is_left(&world);
}

#[test]
fn edit_during_a_rehearsal_leaves_the_quantities_of_its_release() {
    let mut world = production();
    let larger = shop().replace("- name: web\n", "- name: web\n    quantity: 4\n");
    let job = rehearse_manifest(&mut world, &larger, RehearsalOrder::default());
    reach(&mut world, job, RehearsalStage::VisitingBefore);

    let edit = requests::edit(&world, DEFAULT, |wanted| wanted.previews.scrub = Some("scrub".to_owned())).unwrap();
    world.apply(&edit).unwrap();
    let release = finish(&mut world, job).release.unwrap();

    assert_eq!(application(&world, DEFAULT).versions[&release].quantity(&super::type_name("web")), 4);
}

#[test]
fn scaling_during_a_rehearsal_applies_to_its_release() {
    let mut world = production();
    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
    reach(&mut world, job, RehearsalStage::VisitingBefore);

    world.apply(&requests::scale(&world, DEFAULT, 3)).unwrap();
    let release = finish(&mut world, job).release.unwrap();

    assert_eq!(application(&world, DEFAULT).versions[&release].quantity(&super::type_name("web")), 3);
}

#[test]
fn rehearsal_ends_at_its_time_limit() {
    let mut world = production();
    let job =
        deploy_for_rehearsal(&mut world, RehearsalOrder { time_limit: Some(Span(40)), ..RehearsalOrder::default() });

    let result = finish(&mut world, job);

    assert_eq!(result.verdict, Some(Verdict::Inconclusive));
    assert!(result.problems[0].message.contains("time limit"), "{result:#?}");
    assert_nothing_is_left(&world);
}

#[test]
fn copy_needs_room_and_gives_way_when_its_node_runs_short() {
    let mut world = production();
    let job = begin_proof(&mut world, DEFAULT);
    reach(&mut world, job, RehearsalStage::VisitingBefore);
    let mut reports = world.reports.clone();
    let load = &mut reports.hearts.get_mut(&NodeId(1)).unwrap().report.load;
    load.memory_total = 4 << 30;
    load.memory_available = 1 << 20;
    load.disk_available = 100 << 30;

    let work = rehearsal_of_job(&world.state, job).unwrap();
    let refusal = rehearsals::plan(&world.state, &reports, work, &[]).unwrap_err();
    let reason = room::reason_to_stop(&world.state, &reports, work, world.now).unwrap();

    assert!(refusal.message.contains("no node has room"), "{refusal}");
    assert!(reason.contains("gave way to production") && reason.contains("memory"), "{reason}");
}

#[test]
fn last_proof_of_recovery_outlasts_later_rehearsals() {
    let mut world = production();
    let first = begin_proof(&mut world, DEFAULT);
    let result = finish(&mut world, first);

    for _ in 0..=REHEARSALS_KEPT {
        let job = begin_proof(&mut world, DEFAULT);
        world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
        finish(&mut world, job);
    }

    let original = application(&world, DEFAULT);
    assert!(result.release.is_none() && result.data_time().is_some() && !result.migrates_first);
    assert_eq!(original.last_recovery(), Some(&result));
    assert_eq!(original.rehearsals.len(), REHEARSALS_KEPT + 1);
}

#[test]
fn data_from_before_the_current_release_is_migrated_first() {
    let mut world = production();
    deploy(&mut world, DEFAULT, &shop());

    let job = begin_proof(&mut world, DEFAULT);
    let result = finish(&mut world, job);

    assert!(result.migrates_first);
    assert_eq!(result.verdict, Some(Verdict::Passed), "{result:#?}");
}

#[test]
fn files_without_a_backup_fail_the_proof_of_recovery() {
    let mut world = world_without_backup();

    let job = begin_proof(&mut world, DEFAULT);
    let result = finish(&mut world, job);

    assert_eq!((result.verdict, kinds(&result)), (Some(Verdict::Failed), vec![ProblemKind::NoBackup]));
    assert!(application(&world, DEFAULT).last_recovery().is_none());
}

#[test]
fn cluster_makes_one_copy_at_a_time_and_an_application_has_one_rehearsal() {
    let mut world = production();
    deploy(&mut world, LIVE, &manifest("", "", ""));
    let first = begin_proof(&mut world, DEFAULT);
    let second = begin_proof(&mut world, LIVE);

    reach(&mut world, first, RehearsalStage::Concluding);
    let again = proof(&world, DEFAULT);

    assert_eq!(submit(&mut world, &again).unwrap_err().code, RejectionCode::VersionState);
    assert_eq!(rehearsal_of_job(&world.state, second).unwrap().stage, RehearsalStage::Planning);
    lead_until(&mut world, |world| world.job(second).state == JobState::Succeeded);
}

#[test]
fn cluster_that_cannot_isolate_and_outside_database_are_refused() {
    let mut open = world_with(&shop());
    let mut outside = world_with_isolation();
    deploy(&mut outside, DEFAULT, &manifest("env: {DATABASE_URL: 'postgres://db.example.com/shop'}", "", ""));

    let commands = [proof(&open, DEFAULT), proof(&outside, DEFAULT)];
    let without_isolation = submit(&mut open, &commands[0]).unwrap_err();
    let with_outside_database = submit(&mut outside, &commands[1]).unwrap_err();

    assert!(without_isolation.message.contains("without access to the network"), "{without_isolation}");
    assert!(with_outside_database.message.contains("outside the cluster"), "{with_outside_database}");
}
