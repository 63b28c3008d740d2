//! The audit log has the results of jobs, and frequent events push no rare ones out of the history.

use common::api::changes::{ChangeFilter, ChangeView, JobEnding};
use common::id::{Generation, JobId};
use common::protocol::ProtocolVersion;
use common::rights::UserRole;
use common::time::Span;
use pacemaker_core::command::{AbortJob, Command, Outcome, Restart, Scale, StartRun};
use pacemaker_core::limits::{CHANGES_MIN, JOBS_PER_APPLICATION_MAX};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::outcome::ApplyContext;
use pacemaker_core::records::users::Author;
use pacemaker_views::users::changes::changes;

use super::runs::run;
use super::{hello, job_of};
use crate::world::World;

fn by_ada(world: &World, command: Command) -> Command {
    let author = Author { name: "ada".to_owned(), address: None };
    command.with_key(format!("after {}", world.state.applied())).with_author(Some(author))
}

fn request(world: &mut World, command: Command) -> Outcome {
    let command = by_ada(world, command);
    world.apply(&command).unwrap()
}

fn entries(world: &World, filter: &ChangeFilter) -> Vec<ChangeView> {
    changes(&world.state, filter, usize::MAX, |_, _, _| true)
}

fn result_of(world: &World, job: JobId) -> JobEnding {
    entries(world, &ChangeFilter { job: Some(job), ..ChangeFilter::default() })[0].job.unwrap().result
}

/// Begins a one-off command, and aborts it.
fn run_and_abort(world: &mut World, target: VersionTarget) -> JobId {
    let node = world.state.instances().values().next().unwrap().node;
    let job = job_of(&request(world, run(target, node)));
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    job
}

/// C1, C4
#[test]
fn results_outlive_their_jobs_and_commands_push_out_no_deployment() {
    let mut world = World::new(1, 1);
    let target = world.deploy_ok(&hello(1));
    let restart = job_of(&request(&mut world, Command::Restart(Restart { application: target.application })));
    assert_eq!(result_of(&world, restart), JobEnding::Running);
    world.finish(restart);

    let commands = Vec::from_iter((0..JOBS_PER_APPLICATION_MAX + 2).map(|_| run_and_abort(&mut world, target)));

    assert!(world.state.job(restart).is_some() && world.state.job(commands[0]).is_none());
    assert_eq!(
        [result_of(&world, restart), result_of(&world, commands[0])],
        [JobEnding::Succeeded, JobEnding::Aborted]
    );
    assert_eq!(entries(&world, &ChangeFilter { accesses: Some(false), ..ChangeFilter::default() }).len(), 1);
}

#[test]
fn cluster_of_the_previous_protocol_stores_no_results() {
    let mut world = World::with_protocol(ProtocolVersion(7), 2, 1);
    let target = world.deploy_ok(&hello(1));

    run_and_abort(&mut world, target);

    assert!(world.state.audit_log().iter().all(|change| change.jobs.is_empty() && !change.is_access));
}

/// C5
#[test]
fn only_developers_see_and_find_the_arguments_of_a_command() {
    let mut world = World::new(3, 1);
    let target = world.deploy_ok(&hello(1));
    let node = world.state.instances().values().next().unwrap().node;
    let Command::StartRun(plain) = run(target, node) else { panic!("this is not a command") };
    request(&mut world, Command::StartRun(StartRun { command_line: Some("sleep 600".to_owned()), ..plain }));

    let found = |words: &str, role: UserRole| {
        let filter = ChangeFilter { search: Some(words.to_owned()), ..ChangeFilter::default() };
        Vec::from_iter(
            changes(&world.state, &filter, 9, |_, needed, _| needed <= role).into_iter().map(|view| view.text),
        )
    };

    assert_eq!(found("600 ADA", UserRole::Developer), ["ran `sleep 600`"]);
    assert_eq!(found("sleep", UserRole::Viewer), ["ran `sleep`"]);
    assert!(found("600", UserRole::Viewer).is_empty());
}

/// C5
#[test]
fn audit_log_keeps_a_year_and_always_its_newest_entries() {
    let mut world = World::new(4, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let quantities = [(hello(1).instance_types[0].name.clone(), 1)].into();
    let scale = Command::Scale(Scale { application, quantities });
    // The world would check all of its rules after each of these commands.
    let scale_after = |world: &mut World, days: u64| {
        let index = Generation(world.state.applied().0 + 1);
        let context = ApplyContext { index, now: world.now.after(Span::seconds(days * 86_400)) };
        let command = by_ada(world, scale.clone());
        world.state.apply(&command, &context).unwrap();
        world.state.audit_log().len()
    };

    for _ in 0..CHANGES_MIN + 10 {
        scale_after(&mut world, 0);
    }

    assert_eq!(scale_after(&mut world, 360), CHANGES_MIN + 11);
    assert_eq!(scale_after(&mut world, 370), CHANGES_MIN);
}
