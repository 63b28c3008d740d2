//! Each channel is told once about each problem in its scope.

use std::collections::BTreeSet;

use common::api::notifications::ChannelKind;
use common::id::ChannelId;
use pacemaker_core::command::{AddChannel, Command, RecordIncidents};
use pacemaker_core::limits::OUTBOX_MAX;
use pacemaker_core::notifications::channels::channel_of;
use pacemaker_core::records::notifications::Subscription;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::Scope;
use pacemaker_views::notifications::figures::{self, Traffic};
use pacemaker_views::notifications::{alerts, endings};

use crate::world::{Behaviour, World};

use super::hello;

pub(super) fn subscribe(world: &mut World, scope: Scope) -> ChannelId {
    let subscription = Subscription {
        kind: ChannelKind::Webhook,
        address: Sealed(format!("{scope:?}")),
        receiver: "example.com".to_owned(),
        scope,
        user: None,
    };
    world.apply(&Command::AddChannel(AddChannel(subscription.clone()))).unwrap();
    channel_of(&world.state, &subscription).unwrap()
}

/// Records the present problems as the leader does, without its delays.
pub(super) fn record_alerts(world: &mut World) {
    let active = alerts::alerts(&world.state, world.now);
    let resolved = world
        .state
        .notifications()
        .incidents
        .keys()
        .filter(|cause| active.iter().all(|alert| alert.notification.cause != **cause))
        .filter(|cause| !endings::is_undecided(&world.state, cause, &BTreeSet::new()))
        .cloned()
        .collect();
    world.apply(&Command::RecordIncidents(RecordIncidents { present: active, over: resolved })).unwrap();
}

pub(super) fn titles(world: &World, channel: ChannelId) -> Vec<String> {
    world
        .state
        .channel(channel)
        .unwrap()
        .outbox
        .iter()
        .map(|message| message.notification.title.replace("default/hello: ", ""))
        .collect()
}

pub(super) fn fail_to_deploy(world: &mut World) {
    let (job, _) = world.deploy(&hello(1), Behaviour::FailsToStart, true).unwrap();
    world.finish(job);
    record_alerts(world);
}

#[test]
fn failed_deployment_is_reported_once_and_only_to_existing_channels() {
    let mut world = World::new(81, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let early = subscribe(&mut world, Scope::Application(application));
    let (job, _) = world.deploy(&hello(1), Behaviour::FailsToStart, true).unwrap();
    world.finish(job);
    world.run_for(100);
    let late = subscribe(&mut world, Scope::Cluster);

    record_alerts(&mut world);
    record_alerts(&mut world);
    fail_to_deploy(&mut world);
    world.deploy_ok(&hello(1));
    record_alerts(&mut world);

    let expected = [
        "the deployment of release 2 failed",
        "the deployment of release 3 failed",
        "Resolved: the deployment of release 3 failed",
    ];
    assert_eq!(titles(&world, early), expected);
    assert_eq!(titles(&world, late), expected[1..]);
}

#[test]
fn an_application_on_a_lost_machine_is_down_until_it_runs_again() {
    let mut world = World::new(82, 1);
    world.deploy_ok(&hello(2));
    let channel = subscribe(&mut world, Scope::Cluster);

    for is_connected in [false, true] {
        for heart in world.hearts.values_mut() {
            heart.is_connected = is_connected;
        }
        world.run_for(5_000);
        record_alerts(&mut world);
    }

    assert_eq!(titles(&world, channel), ["web is down", "Resolved: web is down"]);
}

#[test]
fn a_full_outbox_drops_its_oldest_messages_and_counts_them() {
    let mut world = World::new(83, 1);
    world.deploy_ok(&hello(1));
    let id = subscribe(&mut world, Scope::Cluster);

    for _ in 0..OUTBOX_MAX + 2 {
        fail_to_deploy(&mut world);
    }

    assert_eq!(world.state.channel(id).unwrap().dropped, 2);
    assert_eq!(titles(&world, id)[0], "the deployment of release 4 failed");
}

#[test]
fn requests_are_reported_if_many_fail_or_most_are_slow() {
    let mut world = World::new(84, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let title = |requests, errors, median_us| {
        let alert = figures::traffic_alert(&world.state, application, Traffic { requests, errors, median_us });
        alert.map(|alert| alert.notification.title.replace("default/hello: ", ""))
    };

    assert_eq!(title(100, 10, 1_000).as_deref(), Some("requests fail"));
    assert_eq!(title(20, 0, 4_000_000).as_deref(), Some("requests are slow"));
    assert_eq!([title(9, 9, 4_000_000), title(1_000, 10, 1_000)], [None, None]);
}

#[test]
fn outage_is_reported_after_a_milder_problem_but_not_the_reverse() {
    let mut world = World::new(85, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let channel = subscribe(&mut world, Scope::Cluster);

    for errors in [0, 50, 0, 50] {
        let traffic = Traffic { requests: 100, errors, median_us: 4_000_000 };
        let active = figures::traffic_alert(&world.state, application, traffic).into_iter().collect();
        let record = RecordIncidents { present: active, over: Vec::new() };
        world.apply(&Command::RecordIncidents(record)).unwrap();
    }

    assert_eq!(titles(&world, channel), ["requests are slow", "requests fail"]);
}

#[test]
fn restart_for_disk_space_is_reported() {
    let mut world = World::new(82, 1);
    world.deploy_ok(&hello(1));
    let channel = subscribe(&mut world, Scope::Cluster);

    for heart in world.hearts.values_mut() {
        heart.run_out_of_disk(world.now);
    }
    world.run_for(1_000);
    record_alerts(&mut world);

    assert_eq!(titles(&world, channel), ["web ran out of disk space"]);
}
