//! Points to return to, and the backups that they depend on.

use common::digest::Digest;
use common::id::ApplicationId;
use common::manifest::service::POSTGRES;
use common::protocol::ProtocolVersion;
use common::time::Span;
use pacemaker_core::command::{Command, DeleteBackup, MakePoint, MarkPoint, Protect};
use pacemaker_core::data::backups;
use pacemaker_core::limits::{BACKUPS_KEPT, RECENT_BACKUP, VERSIONS_PER_APPLICATION_MAX};
use pacemaker_core::lookups::backups::can_back_up;
use pacemaker_core::protection::plan::{GapHandling, PointDepth, PointPlan, PointRequest, plan_point};
use pacemaker_views::protection::protection_view;

use super::backups::{back_up, numbers, record_outcome, restore, service, world};
use super::files::deploy;
use super::hello;
use super::lost_data::{SHOP, lose_node, shop};
use super::users::{invite, invited, log_in};
use crate::world::World;

pub(crate) fn protect(world: &mut World, application: ApplicationId) {
    world.apply(&invite("laura", None)).unwrap();
    let login = log_in("laura", "session", invited("laura"), Some("hash"));
    world.apply(&login).unwrap();
    let protect = Protect { application, approvers: Some(["laura".parse().unwrap()].into()) };
    world.apply(&Command::Protect(protect)).unwrap();
}

fn request(application: ApplicationId) -> PointRequest {
    PointRequest { application, depth: PointDepth::Recent, id: Digest::of(b"request"), disk: None }
}

pub(super) fn make_point(world: &mut World, application: ApplicationId) {
    let before = Some("agent: deploy".to_owned());
    world.apply(&Command::MakePoint(MakePoint { request: request(application), before })).unwrap();
}

/// The readiness for a point now.
pub(crate) fn readiness(world: &World) -> PointPlan {
    plan_point(&world.state, &request(SHOP), world.now)
}

/// The readiness for a point at a time when no existing backup is recent.
fn readiness_later(world: &World) -> PointPlan {
    let later = world.now.after(RECENT_BACKUP).after(Span::seconds(1));
    plan_point(&world.state, &request(SHOP), later)
}

#[test]
fn flood_of_backups_displaces_none_of_a_protected_application() {
    let mut world = world(321);
    protect(&mut world, SHOP);
    let count = u64::from(BACKUPS_KEPT) * 2;

    for _ in 0..count {
        back_up(&mut world, Some("agent"));
    }

    assert_eq!(numbers(&world), Vec::from_iter(1..=count));
}

#[test]
fn failed_backup_leaves_a_gap_in_a_point_until_it_can_be_tried_again() {
    let mut world = world(322);
    protect(&mut world, SHOP);
    let order_backups = MakePoint { request: request(SHOP), before: None };
    world.apply(&Command::MakePoint(order_backups)).unwrap();
    let order = backups::pending_orders(&world.state)[0].order.order;

    record_outcome(&mut world, order, Err("the disk is full".to_owned()));

    let gaps = readiness(&world).gaps;
    assert!(gaps[0].reason.ends_with("the disk is full"), "{gaps:?}");
    assert_eq!(readiness_later(&world).to_back_up, [service()]);
}

#[test]
fn service_that_was_detached_long_ago_does_not_prevent_points() {
    // Later protocol versions keep the last release that has the service's credentials.
    let mut world = World::with_protocol(ProtocolVersion(2), 323, 1);
    let job = deploy(&mut world);
    world.finish(job);
    back_up(&mut world, None);
    for _ in 0..=VERSIONS_PER_APPLICATION_MAX {
        world.deploy_ok(&hello(1));
    }
    world.adopt_protocol();

    protect(&mut world, SHOP);

    assert_eq!(numbers(&world), [1]);
    assert!(!can_back_up(&world.state, SHOP, &service()));
    assert_eq!(readiness_later(&world), PointPlan::default());
}

#[test]
fn lost_data_leaves_a_gap_in_a_point() {
    let (mut world, spec) = shop(324, POSTGRES);
    lose_node(&mut world, &spec);

    protect(&mut world, SHOP);

    let readiness = readiness_later(&world);
    assert!(readiness.gaps.iter().any(|gap| gap.handling == GapHandling::Wait), "{readiness:?}");
}

#[test]
fn point_after_a_restore_needs_a_backup_of_the_restored_data() {
    let mut world = world(325);
    protect(&mut world, SHOP);
    back_up(&mut world, None);
    back_up(&mut world, None);

    restore(&mut world, Some(1));

    assert_eq!(readiness(&world).to_back_up, [service()]);
    back_up(&mut world, None);
    // The replaced data has the number 3.
    assert_eq!(readiness(&world).services, [(service(), Some(4))].into());
}

#[test]
fn flood_of_releases_does_not_displace_the_release_of_a_point_of_format_5() {
    let mut world = World::with_protocol(ProtocolVersion(5), 326, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let first = world.state.applications()[&application].current.unwrap();
    protect(&mut world, application);
    let mark = MarkPoint { application, before: Some("agent: deploy".to_owned()) };
    world.apply(&Command::MarkPoint(mark)).unwrap();
    world.adopt_protocol();

    for _ in 0..=VERSIONS_PER_APPLICATION_MAX {
        world.deploy_ok(&hello(1));
    }

    assert!(world.state.applications()[&application].versions.contains_key(&first));
}

#[test]
fn deleted_backup_leaves_only_the_points_that_had_it() {
    let mut world = world(327);
    protect(&mut world, SHOP);
    for _ in 0..2 {
        back_up(&mut world, None);
        make_point(&mut world, SHOP);
    }

    let delete = DeleteBackup { application: SHOP, service: service(), number: 1 };
    world.apply(&Command::DeleteBackup(delete)).unwrap();

    let points = protection_view(&world.state, SHOP, world.now).unwrap().points;
    assert!(points[0].services.is_empty() && points[1].deleted.is_empty());
    assert_eq!(points[0].deleted, [service()].into());
    assert_eq!(points[1].services, [(service(), Some(2))].into());
}
