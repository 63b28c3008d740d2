//! The command of a cron is assigned to a node, and only few things end it.

use std::collections::BTreeMap;

use common::api::runs::{CommandOrigin, RunEnd};
use common::application::{CronSpec, Overlap, VersionSpec};
use common::assignment::{AssignedCommand, CommandEnd, HeartReport};
use common::id::{ApplicationId, Generation, NodeId, RunId, VersionNumber};
use common::time::Span;
use pacemaker_core::command::{
    AbortCronRun, Act, AssignCronCommand, Command, DeleteApplication, DrainNode, RejectionCode, RemoveNode,
    ReportCronRuns, Restart, Rollback, SetStopped,
};
use pacemaker_core::limits::VERSIONS_PER_APPLICATION_MAX;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::crons::decision::CronGrant;
use pacemaker_core::records::outcome::ApplyContext;
use pacemaker_core::recovery;
use pacemaker_views::applications::commands::running_on;
use pacemaker_views::crons::commands::ended_commands;
use pacemaker_views::crons::views::{cron_run, cron_run_view};
use pacemaker_views::instances::assignment::assignment;
use pacemaker_views::plan::plan;

use crate::crons::world::{CronWorld, MINUTE, SECOND, cron, with_crons};

const NODE: NodeId = NodeId(1);

fn report_cron() -> CronSpec {
    CronSpec { uri: String::new(), command: Some("./report".to_owned()), ..cron("report", "@yearly") }
}

fn spec(cron: CronSpec) -> VersionSpec {
    with_crons("hello", vec![cron])
}

/// A cluster with a running command of this cron.
fn running(cron: CronSpec) -> (CronWorld, ApplicationId, RunId) {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&spec(cron));

    world.start_run(application, "report").unwrap();
    let run = assign_next(&mut world);
    (world, application, run)
}

/// Commits the leader's decisions, and assigns the command that they grant.
fn assign_next(world: &mut CronWorld) -> RunId {
    let decisions = world.decisions().unwrap();
    let grant = world.commit(&decisions)[0];
    world.apply(&assign(grant)).unwrap();
    grant.run
}

fn assign(grant: CronGrant) -> Command {
    Command::AssignCronCommand(AssignCronCommand {
        grant,
        runner: NODE,
        node: NODE,
        arguments: vec!["./report".to_owned()],
    })
}

fn assigned(world: &CronWorld) -> Vec<AssignedCommand> {
    assignment(&world.state, NODE, 1).unwrap().commands
}

fn phase(world: &CronWorld, run: RunId) -> RunPhase {
    cron_run(&world.state, run).unwrap().phase
}

/// The node reports that its command has exited, and the leader records that.
fn exit(world: &mut CronWorld, code: u8) {
    let end = CommandEnd::Ended(RunEnd { code: Some(code), message: None });
    let heart =
        HeartReport { commands: BTreeMap::from([(assigned(world)[0].instance.id, end)]), ..HeartReport::default() };
    let reports = ended_commands(&world.state, NODE, &heart, world.wall());
    world.apply(&Command::ReportCronRuns(ReportCronRuns { runner: world.leader, reports })).unwrap();
}

/// A minute passes without a report of the node.
fn fall_silent(world: &mut CronWorld) {
    world.sleep_for(MINUTE);
    let actions = plan(&world.state, &NodeReports::default(), world.wall());
    world.apply(&Command::Act(Act { computed_at: world.state.applied(), actions })).unwrap();
}

#[test]
fn command_survives_changes_of_its_application_and_of_the_leader() {
    let (mut world, application, run) = running(report_cron());
    let before = assigned(&world);

    world.deploy(&spec(report_cron()));
    for change in [Command::Rollback(Rollback { application }), Command::Restart(Restart { application })] {
        world.apply(&change).unwrap();
        world.settle();
    }
    world.suspend(application, "report");
    world.restart(NODE);
    world.kill_leader();
    world.run_for(MINUTE);

    assert_eq!(assigned(&world), before);
    assert_eq!(before[0].instance.env["PM_CRON_RUN"], run.to_string());
    exit(&mut world, 0);
    assert_eq!(phase(&world, run), RunPhase::Succeeded);
    assert_eq!(assigned(&world), []);
}

#[test]
fn release_of_a_running_command_is_kept_although_its_cron_is_gone() {
    let (mut world, application, _) = running(report_cron());

    for _ in 0..VERSIONS_PER_APPLICATION_MAX + 2 {
        world.deploy(&with_crons("hello", Vec::new()));
    }

    assert!(world.state.applications()[&application].versions.contains_key(&VersionNumber(1)));
    assert_eq!(assigned(&world).len(), 1);
}

#[test]
fn command_is_assigned_only_once_and_its_retry_gets_a_new_instance() {
    let (mut world, _, run) = running(CronSpec { retries: 1, ..report_cron() });
    let first = assigned(&world).remove(0);

    let repeated = world.apply(&assign(CronGrant { run, attempt: 1 })).unwrap_err();
    exit(&mut world, 3);
    let outcome = cron_run_view(&world.state, run).unwrap().outcome;
    world.sleep_for(2 * SECOND);
    assign_next(&mut world);

    assert_eq!(repeated.code, RejectionCode::Stale);
    assert_eq!(outcome, "exit code 3");
    assert_ne!(assigned(&world)[0].instance.id, first.instance.id);
}

#[test]
fn abort_stop_and_deletion_end_a_command_without_a_retry() {
    let ends: [fn(ApplicationId, RunId) -> Command; 3] = [
        |_, run| Command::AbortCronRun(AbortCronRun { run }),
        |application, _| Command::SetStopped(SetStopped { application, is_stopped: true }),
        |application, _| Command::DeleteApplication(DeleteApplication { application }),
    ];
    for end in ends {
        let (mut world, application, run) = running(CronSpec { retries: 3, ..report_cron() });
        let generation = world.state.assignment_generation(NODE);

        world.apply(&end(application, run)).unwrap();
        world.run_for(MINUTE);

        assert_eq!(assigned(&world), []);
        assert!(world.state.assignment_generation(NODE) > generation);
        assert!(cron_run_view(&world.state, run).is_none_or(|view| view.is_aborted && view.attempts == 1));
    }
}

#[test]
fn next_run_replaces_a_command() {
    let (mut world, application, first) = running(CronSpec { overlap: Overlap::Replace, ..report_cron() });

    world.start_run(application, "report").unwrap();
    let second = assign_next(&mut world);

    assert_eq!(phase(&world, first), RunPhase::Replaced);
    assert_eq!(assigned(&world).len(), 1);
    assert_eq!(assigned(&world)[0].instance.env["PM_CRON_RUN"], second.to_string());
}

#[test]
fn drained_node_names_its_command_and_cannot_be_removed_until_that_has_ended() {
    let (mut world, _, run) = running(report_cron());
    let remove = Command::RemoveNode(RemoveNode { node: NODE, loses_data: false });

    world.apply(&Command::DrainNode(DrainNode { node: NODE })).unwrap();
    let commands = running_on(&world.state, NODE);
    let refused = world.apply(&remove).unwrap_err();
    exit(&mut world, 0);

    assert_eq!(commands[0].origin, CommandOrigin::Cron { run, cron: "web/report".to_owned() });
    assert!(refused.message.contains(&format!("`pm cron abort {run}`")), "{refused}");
    assert_eq!(running_on(&world.state, NODE), []);
    world.apply(&remove).unwrap();
}

#[test]
fn command_on_a_silent_node_is_lost_only_after_its_timeout_and_is_not_repeated() {
    let (mut world, application, run) = running(report_cron());

    fall_silent(&mut world);
    world.run_for(3 * MINUTE);
    let waiting = cron_run_view(&world.state, run).unwrap();
    world.run_for(2 * MINUTE);

    assert_eq!(waiting.outcome, "node 1 does not answer");
    assert_eq!(world.phases(application, "report"), [RunPhase::Lost]);
    assert_eq!(assigned(&world), []);
}

#[test]
fn recovered_cluster_does_not_assign_a_command_again() {
    let (mut world, _, run) = running(report_cron());
    let context = ApplyContext { now: world.wall(), index: Generation(1_000_000_000) };

    recovery::supersede(&mut world.state, context, Span(0));

    assert_eq!(phase(&world, run), RunPhase::Lost);
    assert_eq!(assigned(&world), []);
}

#[test]
fn command_does_not_get_the_long_grace_period_of_its_type() {
    let (mut world, application, _) = running(report_cron());
    exit(&mut world, 0);
    let mut patient = spec(report_cron());
    patient.instance_types[0].stop.grace = Span::seconds(900);
    world.deploy(&patient);

    world.start_run(application, "report").unwrap();
    assign_next(&mut world);

    assert_eq!(assigned(&world)[0].instance.stop.grace, Span::seconds(30));
}
