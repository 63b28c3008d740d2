//! The nodes that get a log drain, and the sum of their reports.

use std::collections::BTreeSet;

use common::id::{ApplicationId, LogDrainId, NodeId};
use common::log_drain::{LogDrainError, LogDrainStatus};
use pacemaker_core::command::{
    AddLogDrain, Command, DeleteApplication, Outcome, Rejection, RejectionCode, RemoveLogDrain,
};
use pacemaker_core::limits::LOG_DRAINS_PER_APPLICATION_MAX;
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::log_drains::log_drain_view;
use pacemaker_views::notifications::{endings, figures};

use super::{hello, job_of};
use crate::world::World;

const FIRST: LogDrainId = LogDrainId(1);

fn add(world: &mut World, application: ApplicationId, url: &str) -> Result<Outcome, Rejection> {
    world.apply(&Command::AddLogDrain(AddLogDrain {
        application,
        url: Sealed(url.to_owned()),
        receiver: "https://logs.test".to_owned(),
    }))
}

/// The number of drains that each heart has received, in ascending order.
fn drains_of_hearts(world: &mut World) -> Vec<usize> {
    world.run_for(2_000);
    let mut counts: Vec<usize> = world
        .hearts
        .values()
        .flat_map(|heart| &heart.assignment)
        .map(|assignment| assignment.log_drains.len())
        .collect();
    counts.sort_unstable();
    counts
}

#[test]
fn a_drain_reaches_the_nodes_of_its_application_until_either_is_removed() {
    let mut world = World::new(301, 2);
    let application = world.deploy_ok(&hello(1)).application;

    for url in ["one", "two", "two"] {
        add(&mut world, application, url).unwrap();
    }
    assert_eq!(drains_of_hearts(&mut world), [0, 2]);
    world.deploy_ok(&hello(2));
    assert_eq!(drains_of_hearts(&mut world), [2, 2]);

    let remove = Command::RemoveLogDrain(RemoveLogDrain { application, drain: FIRST });
    world.apply(&remove).unwrap();
    assert_eq!(drains_of_hearts(&mut world), [1, 1]);

    let delete = Command::DeleteApplication(DeleteApplication { application });
    let job = job_of(&world.apply(&delete).unwrap());
    world.finish(job);
    assert_eq!(drains_of_hearts(&mut world), [0, 0]);
}

#[test]
fn drains_are_limited_in_number() {
    let mut world = World::new(302, 1);
    let application = world.deploy_ok(&hello(1)).application;
    for number in 0..LOG_DRAINS_PER_APPLICATION_MAX {
        add(&mut world, application, &number.to_string()).unwrap();
    }

    let refused = add(&mut world, application, "more").unwrap_err();

    assert_eq!(refused.code, RejectionCode::LimitExceeded);
}

#[test]
fn reports_add_up_and_a_drain_that_keeps_failing_on_one_node_is_an_alert() {
    let mut world = World::new(303, 3);
    let application = world.deploy_ok(&hello(3)).application;
    add(&mut world, application, "one").unwrap();
    let report = |world: &mut World, node, failures| {
        let status = LogDrainStatus {
            lost_bytes: 10,
            failures,
            last_error: Some(LogDrainError { at: world.now, message: format!("error of {node}") }),
            ..LogDrainStatus::default()
        };
        let heart = world.reports.hearts.get_mut(&NodeId(node)).unwrap();
        heart.report.log_drains.insert(FIRST, status);
        figures::log_drain_alerts(&world.state, &world.reports)
    };

    assert_eq!(report(&mut world, 2, 1), []);
    let alerts = report(&mut world, 1, 8);

    let drain = &world.state.log_drains(application)[0];
    let view = log_drain_view(&world.state, drain, &world.reports);
    assert_eq!((view.status.lost_bytes, view.silent_nodes), (20, vec![NodeId(3)]));
    let message = &alerts[0].notification;
    assert!(message.text.contains("error of 1"), "{message:?}");
    assert!(!endings::is_undecided(&world.state, &message.cause, &BTreeSet::new()));

    world.hearts.get_mut(&NodeId(1)).unwrap().is_connected = false;
    world.run_for(5_000);
    assert!(endings::is_undecided(&world.state, &message.cause, &BTreeSet::new()));
}
