//! Applications that expire, and the records of their usage.

use common::api::usage::Consumption;
use common::api::workspaces::WorkspaceChange;
use common::id::ApplicationId;
use common::time::{Span, Timestamp};
use common::workspace::WorkspacePolicy;
use pacemaker_core::command::{ChangeWorkspace, Command, DeleteApplication, Expire, RecordUsage, Restart};
use pacemaker_core::workspaces::usage::{HOUR, month_of};
use pacemaker_views::notifications::alerts;
use pacemaker_views::workspaces::usage::usage_in;

use super::{hello, job_of};
use crate::world::World;

const DAY: u64 = 24 * 3600 * 1000;

fn expire_after(world: &mut World, days: u64) {
    let policy = Some(WorkspacePolicy { expiry: Some(Span(days * DAY)), ..WorkspacePolicy::default() });
    let change = WorkspaceChange { policy, ..WorkspaceChange::default() };
    world.apply(&Command::ChangeWorkspace(ChangeWorkspace { workspace: "default".parse().unwrap(), change })).unwrap();
}

/// Lets days pass, and returns the announced time of the deletion.
fn after_days(world: &mut World, application: ApplicationId, days: u64) -> Option<Timestamp> {
    world.now = world.now.after(Span(days * DAY));
    world.apply(&Command::Expire(Expire { application })).unwrap();
    world.state.applications()[&application].expires
}

#[test]
fn application_is_deleted_only_after_the_full_notice_period() {
    let mut world = World::new(1, 1);
    let application = world.deploy_ok(&hello(1)).application;
    expire_after(&mut world, 30);

    assert_eq!(after_days(&mut world, application, 22), None);
    // The cluster was off for longer than the application's life.
    assert_eq!(after_days(&mut world, application, 100), Some(world.now.after(Span(7 * DAY))));
    assert!(
        alerts::alerts(&world.state, world.now)
            .iter()
            .any(|alert| alert.notification.title.ends_with("will be deleted"))
    );
    after_days(&mut world, application, 6);
    assert_eq!(world.state.applications()[&application].job, None);

    after_days(&mut world, application, 1);
    world.eventually("it is gone", 60_000, |world| !world.state.applications().contains_key(&application));
}

#[test]
fn a_release_or_a_new_policy_withdraws_the_notice() {
    let mut world = World::new(1, 1);
    let application = world.deploy_ok(&hello(1)).application;
    expire_after(&mut world, 30);
    assert!(after_days(&mut world, application, 23).is_some());

    expire_after(&mut world, 60);
    assert_eq!(after_days(&mut world, application, 10), None);
    assert!(after_days(&mut world, application, 20).is_some());
    let restart = world.apply(&Command::Restart(Restart { application })).unwrap();
    world.finish(job_of(&restart));

    assert_eq!(after_days(&mut world, application, 10), None);
}

#[test]
fn usage_counts_once_and_outlives_its_application_for_a_year() {
    let mut world = World::new(1, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let record = |world: &mut World, from| {
        let amounts = [(application, Consumption { cpu_ms: 5, ..Consumption::default() })].into();
        world.apply(&Command::RecordUsage(RecordUsage { from, amounts })).unwrap();
    };
    let start = Timestamp::parse("2027-01-10T00:00:00Z").unwrap();
    let cpu_ms = |world: &World| {
        usage_in(&world.state, &month_of(start), &[].into()).iter().map(|(_, row)| row.used.cpu_ms).sum::<u64>()
    };

    for from in [start, start, start.after(HOUR)] {
        record(&mut world, from);
    }
    world.apply(&Command::DeleteApplication(DeleteApplication { application })).unwrap();
    world.eventually("it is gone", 60_000, |world| !world.state.applications().contains_key(&application));
    for month in 1..=12 {
        record(&mut world, start.after(Span(month * 31 * DAY)));
    }

    assert_eq!(cpu_ms(&world), 10);
    record(&mut world, start.after(Span(13 * 31 * DAY)));
    assert_eq!(cpu_ms(&world), 0);
}
