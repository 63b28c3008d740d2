//! Instances that have left their nodes: where their logs are, and for how long.

use common::instance::GONE_INSTANCES_KEPT;
use pacemaker_core::command::{Command, DeleteApplication, Scale};
use pacemaker_views::applications::view::application_view;
use pacemaker_views::instances::assignment;

use crate::world::{Behaviour, World};

use super::hello;

#[test]
fn failed_deployment_says_where_its_log_is() {
    let mut world = World::new(71, 2);
    let first = world.deploy_ok(&hello(1));
    let (job, target) = world.deploy(&hello(1), Behaviour::FailsToStart, true).unwrap();
    let failed = world.finish(job).failure.unwrap().instance.unwrap();
    let node = world.state.log_node(failed).unwrap();

    world.eventually("its instance is gone", 10_000, |world| !world.state.instances().contains_key(&failed));

    assert_eq!(world.state.log_node(failed), Some(node));
    let view = application_view(&world.state, first.application, common::public_url::RouterPorts::plain(80)).unwrap();
    let gone = view.gone.last().unwrap();
    assert_eq!((gone.id, gone.version), (failed, target.version));
    let text = world.explain(first.application).lines.join("\n");
    let command = format!("| last words\n`pm logs hello --instance {failed}` shows the complete output");
    assert!(text.contains(&command), "{text}");
}

#[test]
fn only_the_last_instances_are_remembered() {
    let mut world = World::new(72, 2);
    let target = world.deploy_ok(&hello(1));
    let web = "web".parse::<common::id::InstanceTypeName>().unwrap();
    let scale = |world: &mut World, quantity: u32| {
        let command =
            Command::Scale(Scale { application: target.application, quantities: [(web.clone(), quantity)].into() });
        world.apply(&command).unwrap();
        world.eventually("it is scaled", 60_000, |world| {
            let instances = world.state.instances();
            let running = instances.values().filter(|instance| instance.seen.pid.is_some()).count();
            running == quantity as usize && instances.len() == quantity as usize
        });
    };

    scale(&mut world, 0);
    let gone = |world: &World| world.state.applications()[&target.application].gone.clone();
    assert_eq!(gone(&world).len(), 1);

    let many = u32::try_from(GONE_INSTANCES_KEPT).unwrap() + 3;
    scale(&mut world, many);
    scale(&mut world, 0);

    let remaining = gone(&world);
    assert_eq!(remaining.len(), GONE_INSTANCES_KEPT);
    assert!(remaining.is_sorted_by_key(|gone| gone.at));
}

#[test]
fn nodes_that_hold_logs_are_notified_of_a_deletion() {
    let mut world = World::new(73, 2);
    let target = world.deploy_ok(&hello(1));
    let (_, instance) = world.state.instances().iter().next().unwrap();
    let id = instance.id;
    let node = instance.node;
    let before = assignment::assignment(&world.state, node, 1).unwrap();
    assert_eq!(before.deleted_applications, []);

    let application = target.application;
    let outcome = world.apply(&Command::DeleteApplication(DeleteApplication { application }));
    let job = super::job_of(&outcome.unwrap());
    world.finish(job);

    let after = assignment::assignment(&world.state, node, 1).unwrap();
    assert_eq!(after.deleted_applications, [application]);
    assert!(after.generation > before.generation);
    assert_eq!(world.state.log_node(id), None);
}
