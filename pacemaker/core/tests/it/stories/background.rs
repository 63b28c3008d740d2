//! What users are told about the warm release, about workers that are finishing, and about those that were killed.

use common::api::background::{FinishingWorker, WarmRelease};
use common::assignment::DeadlineKill;
use common::id::{ApplicationId, InstanceId};
use common::instance::InstanceState;
use common::public_url::RouterPorts;
use common::time::Span;
use pacemaker_core::command::{Command, Scale};
use pacemaker_core::records::instances::Instance;
use pacemaker_views::applications::background::{finishing_workers, killed_instances};
use pacemaker_views::applications::view::application_view;

use super::workers::with_worker;
use crate::generators::{standalone_type, version_spec};
use crate::world::{SETTINGS, World};

fn warm_release(world: &World, application: ApplicationId) -> Option<WarmRelease> {
    application_view(&world.state, application, RouterPorts::plain(80))?.warm
}

fn finishing(world: &World, application: ApplicationId) -> Vec<FinishingWorker> {
    finishing_workers(&world.state, application, world.now)
}

/// Scales the only worker down, and returns it.
fn remove_worker(world: &mut World, application: ApplicationId) -> Instance {
    let is_worker = |instance: &&Instance| instance.instance_type.as_str() == "work";
    let worker = world.state.instances().values().find(is_worker).unwrap().clone();

    let quantities = [(worker.instance_type.clone(), 0)].into();
    world.apply(&Command::Scale(Scale { application, quantities })).unwrap();
    worker
}

#[test]
fn previous_release_is_shown_as_warm_until_it_is_stopped() {
    let mut world = World::new(1, 1);
    let first = world.deploy_ok(&with_worker());
    assert_eq!(warm_release(&world, first.application), None);

    world.deploy_ok(&with_worker());

    let warm = warm_release(&world, first.application).unwrap();
    assert_eq!(warm.version, first.version);
    assert!(warm.until > world.now && warm.until <= world.now.after(SETTINGS.watch_window));
    let timeout = SETTINGS.watch_window.0 + 5_000;
    world.eventually("the release is stopped", timeout, |world| warm_release(world, first.application).is_none());
}

#[test]
fn previous_release_with_only_workers_is_not_said_to_keep_running() {
    let mut world = World::new(2, 1);
    let spec = version_spec("mailer", vec![standalone_type("work", 1)]);
    let first = world.deploy_ok(&spec);

    world.deploy_ok(&spec);

    assert_eq!(warm_release(&world, first.application), None);
}

#[test]
fn worker_is_finishing_from_the_decision_to_stop_it_until_its_process_ends() {
    let mut world = World::new(3, 1);
    let application = world.deploy_ok(&with_worker()).application;
    let grace = with_worker().instance_types[1].stop.grace;
    assert_eq!(finishing(&world, application), []);

    let worker = remove_worker(&mut world, application);

    let workers = finishing(&world, application);
    assert_eq!(workers.iter().map(|worker| worker.instance).collect::<Vec<InstanceId>>(), [worker.id]);
    assert_eq!(workers[0].deadline, world.now.after(grace));

    // The worker has a long task.
    let process = world.hearts.get_mut(&worker.node).unwrap().processes.get_mut(&worker.id).unwrap();
    process.state = InstanceState::Stopping;
    process.due = world.now.after(Span::seconds(3));
    world.run_for(2_000);
    let stopping = &world.state.instances()[&worker.id];
    assert!(!stopping.assigned);
    assert_eq!(finishing(&world, application)[0].deadline, stopping.since.after(grace));

    world.eventually("the worker has ended", 5_000, |world| finishing(world, application).is_empty());
}

#[test]
fn killed_worker_is_reported_after_its_removal() {
    let mut world = World::new(4, 1);
    let application = world.deploy_ok(&with_worker()).application;
    let worker = remove_worker(&mut world, application);
    world.eventually("the worker is removed", 5_000, |world| !world.state.instances().contains_key(&worker.id));

    let kill = DeadlineKill { at: world.now, grace: with_worker().instance_types[1].stop.grace, shortened: None };
    world.reports.hearts.get_mut(&worker.node).unwrap().report.deadline_kills.insert(worker.id, kill);

    let killed = killed_instances(&world.state, application, &world.reports);
    assert_eq!((killed.len(), killed[0].instance, killed[0].kill), (1, worker.id, kill));
    let lines = world.explain(application).lines;
    assert!(lines.iter().any(|line| line.contains("`pm set shop --type work stop.grace=5m`")), "{lines:?}");
}
