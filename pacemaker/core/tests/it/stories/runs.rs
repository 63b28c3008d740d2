//! One-off commands run as jobs beside the changes of an application, and may lose their nodes.

use common::id::{JobId, NodeId};
use common::job::{JobKind, JobState, StepName};
use common::node::NodeState;
use pacemaker_core::command::{AbortJob, Command, DeleteApplication, RejectionCode, StartRun};
use pacemaker_core::lookups::jobs::visible_jobs;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::instances::assignment;

use super::{hello, job_of};
use crate::world::World;

pub(super) fn run(target: VersionTarget, node: NodeId) -> Command {
    Command::StartRun(StartRun {
        target,
        instance_type: hello(1).instance_types[0].name.clone(),
        node,
        command_line: None,
        program: "sleep".to_owned(),
        command: Some(Sealed("sealed".to_owned())),
    })
}

/// The first node that has an instance.
fn instance_node(world: &World) -> NodeId {
    world.state.instances().values().next().unwrap().node
}

fn state(world: &World, job: JobId) -> JobState {
    world.state.job(job).unwrap().state
}

#[test]
fn command_runs_beside_a_deployment() {
    let mut world = World::new(1, 2);
    let target = world.deploy_ok(&hello(1));
    let node = instance_node(&world);

    let job = job_of(&world.apply(&run(target, node)).unwrap());
    let assignment = assignment::assignment(&world.state, node, 1).unwrap();
    assert!(assignment.builds[0].run.as_ref().unwrap().command.is_some());
    assert_eq!(state(&world, job), JobState::Running);
    world.deploy_ok(&hello(1));

    let ended = world.finish(job);
    assert_eq!((ended.kind, ended.state), (JobKind::Run, JobState::Succeeded));
    assert!(assignment::assignment(&world.state, node, 1).unwrap().builds.is_empty());
    assert!(visible_jobs(&world.state, None, None, |kind| kind != JobKind::Run, 9, |_| true).len() == 2);
}

#[test]
fn command_whose_node_is_lost_has_failed_and_is_not_run_again() {
    let mut world = World::new(2, 2);
    let target = world.deploy_ok(&hello(1));
    let node = instance_node(&world);
    let job = job_of(&world.apply(&run(target, node)).unwrap());
    world.hearts.get_mut(&node).unwrap().is_connected = false;

    let ended = world.finish(job);

    let failure = ended.failure.unwrap();
    assert_eq!(failure.step, StepName::Run);
    assert!(failure.message.contains("the node was lost"), "{}", failure.message);
}

#[test]
fn command_survives_a_node_that_is_silent_for_a_few_seconds() {
    let mut world = World::new(2, 2);
    let target = world.deploy_ok(&hello(1));
    let node = instance_node(&world);
    let job = job_of(&world.apply(&run(target, node)).unwrap());

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.run_for(10_000);
    assert_eq!(world.state.node(node).unwrap().state, NodeState::Down);
    world.hearts.get_mut(&node).unwrap().is_connected = true;

    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn commands_stop_with_their_application_or_on_request() {
    let mut world = World::new(3, 2);
    let target = world.deploy_ok(&hello(1));
    let node = instance_node(&world);
    let job = job_of(&world.apply(&run(target, node)).unwrap());
    let other = job_of(&world.apply(&run(target, node)).unwrap());

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    assert_eq!((state(&world, job), state(&world, other)), (JobState::Aborted, JobState::Running));
    let delete = Command::DeleteApplication(DeleteApplication { application: target.application });
    world.apply(&delete).unwrap();

    assert_eq!(state(&world, other), JobState::Aborted);
    let refused = world.apply(&run(target, node)).unwrap_err();
    assert_eq!(refused.code, RejectionCode::NotOffered);
}
