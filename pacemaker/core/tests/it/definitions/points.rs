//! The points of a protected application: what they have, when they need backups, and their limits.

use common::api::disks::DiskFill;
use common::api::protection::ReturnPoint;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::FILESYSTEM;
use common::protocol::ProtocolVersion;
use common::time::Span;
use pacemaker_core::command::{Command, MakePoint, MarkPoint, RenewRepositoryKeys, ReturnToPoint};
use pacemaker_core::data::backups;
use pacemaker_core::limits::{POINTS_MAX, PROTECTED_PERIOD, VERSIONS_PER_APPLICATION_MAX};
use pacemaker_core::protection::has_protection;
use pacemaker_core::protection::plan::{GapHandling, PointDepth, PointRequest, plan_point};
use pacemaker_core::records::repositories::Watch;
use pacemaker_core::records::settings::Value;
use pacemaker_core::repositories::connection;
use pacemaker_views::protection::{changes, protection_view};

use super::generators::sealed;
use super::{DEFAULT, application, definition, deploy, manifest, requests, serve_until, try_run, world_with};
use crate::stories::notified_endings::connect;
use crate::stories::protection::protect;
use crate::world::World;

/// The directories of [`shop_manifest`].
pub(super) const SERVICES: [&str; 2] = ["exports", "uploads"];

/// A manifest with two directories, and one more line for the type `web`.
pub(super) fn shop_manifest(web: &str) -> String {
    let services = SERVICES.map(|name| format!("{{name: {name}, plugin: {FILESYSTEM}}}"));
    format!("{}services: [{}]\n", manifest("", web, ""), services.join(", "))
}

/// A protected application in `DEFAULT` that has written one row.
pub(super) fn shop() -> World {
    let mut world = world_with(&shop_manifest(""));
    let id = id(&world);
    protect(&mut world, id);
    write(&mut world);
    world
}

pub(super) fn id(world: &World) -> ApplicationId {
    application(world, DEFAULT).id
}

/// The services with data that the current release uses.
pub(super) fn used_services(world: &World) -> Vec<ServiceName> {
    application(world, DEFAULT)
        .current_version()
        .unwrap()
        .spec
        .services
        .iter()
        .filter(|service| service.has_data())
        .map(|service| service.name.clone())
        .collect()
}

/// A visitor adds a row to each service that the current release uses.
pub(super) fn write(world: &mut World) {
    world.step();
    for service in used_services(world) {
        let key = (id(world), service);
        world.rows.entry(key).or_default().push(world.now.0);
    }
    world.step();
}

pub(super) fn points(world: &World) -> Vec<ReturnPoint> {
    protection_view(&world.state, id(world), world.now).unwrap().points
}

pub(super) fn return_to(world: &World, point: u64, keeps_data: bool) -> Command {
    let application = id(world);
    requests::by_user(world, Command::ReturnToPoint(ReturnToPoint { application, point, keeps_data }))
}

pub(super) fn request(world: &World, depth: PointDepth) -> PointRequest {
    PointRequest {
        application: id(world),
        depth,
        id: Digest::of(world.state.applied().to_string().as_bytes()),
        disk: None,
    }
}

/// Orders the backups that a point lacks, and then records it.
pub(super) fn make_point(world: &mut World, request: &PointRequest) {
    let command = |before| Command::MakePoint(MakePoint { request: request.clone(), before });
    while !plan_point(&world.state, request, world.now).is_ready() {
        world.apply(&command(None)).unwrap();
        serve_until(world, |world| backups::pending_orders(&world.state).is_empty());
    }
    world.apply(&command(Some("agent: changed it".to_owned()))).unwrap();
}

/// Makes the points that a trial of a command asks for, as the API does.
pub(super) fn make_points_before(world: &mut World, command: &Command) {
    if !has_protection(&world.state) {
        return;
    }

    let mut after = world.state.clone();
    if after.apply(command, &world.next_context()).is_err() {
        return;
    }

    for (application, needed) in changes::points_before(&world.state, &after) {
        let request = PointRequest { application, ..request(world, needed.depth) };
        make_point(world, &request);
    }
}

fn set(world: &mut World, name: &str, value: Value) {
    try_run(world, &requests::env(DEFAULT, name, Some(value))).unwrap();
}

/// B5
#[test]
fn point_brings_back_its_code_and_its_secret_after_a_flood_of_releases() {
    let mut world = shop();
    set(&mut world, "KEY", Value::Secret(sealed(1)));
    let good = definition(&world, DEFAULT);
    set(&mut world, "KEY", Value::Secret(sealed(2)));
    for _ in 0..VERSIONS_PER_APPLICATION_MAX + 2 {
        deploy(&mut world, DEFAULT, &shop_manifest(""));
    }

    let undo = return_to(&world, 2, true);
    try_run(&mut world, &undo).unwrap();

    assert_eq!(definition(&world, DEFAULT), good);
}

#[test]
fn points_expire_after_a_week_and_their_numbers_are_not_used_again() {
    let mut world = shop();
    set(&mut world, "COLOR", Value::Plain("red".to_owned()));
    world.now = world.now.after(PROTECTED_PERIOD).after(Span::seconds(1));

    let request = request(&world, PointDepth::Definition);
    let undo = return_to(&world, 1, true);
    make_point(&mut world, &request);

    assert_eq!(Vec::from_iter(points(&world).iter().map(|point| point.number)), [2]);
    assert!(world.apply(&undo).is_err());
}

#[test]
fn only_a_change_that_can_write_data_needs_new_backups() {
    let mut world = shop();
    let first = request(&world, PointDepth::Exact);
    make_point(&mut world, &first);
    write(&mut world);

    let missing = |depth| plan_point(&world.state, &request(&world, depth), world.now).to_back_up.len();

    let depths = [PointDepth::Definition, PointDepth::Recent, PointDepth::Exact];
    assert_eq!(depths.map(missing), [0, 0, SERVICES.len()]);
}

#[test]
fn point_past_the_limit_waits_for_a_person_and_displaces_no_other() {
    let mut world = shop();
    let request = request(&world, PointDepth::Definition);
    for _ in 0..POINTS_MAX {
        make_point(&mut world, &request);
    }

    let plan = plan_point(&world.state, &request, world.now);

    assert!(!plan.is_possible() && plan.reasons(GapHandling::Wait).unwrap().contains("the limit"));
    assert_eq!(points(&world).len(), POINTS_MAX);
}

/// The consequences of a point on a disk that has only its reserve left.
fn gaps_on_full_disk(world: &mut World) -> Vec<GapHandling> {
    let first = request(world, PointDepth::Exact);
    make_point(world, &first);
    write(world);

    let disk = Some(DiskFill { used: 90 << 30, free: 10 << 30 });
    let request = PointRequest { disk, ..request(world, PointDepth::Exact) };
    let plan = plan_point(&world.state, &request, world.now);

    assert!(plan.is_possible() && plan.to_back_up.is_empty(), "{plan:?}");
    assert!(plan.gaps[0].reason.contains("would lack `exports`"), "{plan:?}");
    plan.gaps.iter().map(|gap| gap.handling).collect()
}

#[test]
fn point_that_would_fill_the_disk_names_what_it_lacks_and_waits() {
    assert_eq!(gaps_on_full_disk(&mut shop()), [GapHandling::Wait; 2]);
}

/// An application that was protected under protocol version 5, and has one point from then.
fn shop_of_format_5() -> World {
    let mut world = World::with_protocol(ProtocolVersion(5), 67, 1);

    deploy(&mut world, DEFAULT, &shop_manifest(""));
    let application = id(&world);
    protect(&mut world, application);
    write(&mut world);

    for before in [None, Some("agent: deploy".to_owned())] {
        world.apply(&Command::MarkPoint(MarkPoint { application, before })).unwrap();
        serve_until(&mut world, |world| backups::pending_orders(&world.state).is_empty());
    }

    world.adopt_protocol();
    world
}

#[test]
fn earlier_protection_only_warns_about_a_full_disk() {
    assert_eq!(gaps_on_full_disk(&mut shop_of_format_5()), [GapHandling::Warn; 2]);
}

#[test]
fn point_of_format_5_restores_its_release_and_its_data() {
    let mut world = shop_of_format_5();
    let before = (definition(&world, DEFAULT), world.rows.clone());
    deploy(&mut world, DEFAULT, &shop_manifest("quantity: 2"));
    write(&mut world);

    let undo = return_to(&world, 1, false);
    try_run(&mut world, &undo).unwrap();

    assert_eq!((definition(&world, DEFAULT), world.rows), before);
}

#[test]
fn undoing_a_renewal_keeps_the_webhook() {
    let mut world = shop();
    let application = id(&world);
    let watch = Watch { hook_url: Some("https://cluster.test/hook".to_owned()), ..Watch::default() };
    connect(&mut world, application, watch);

    let before = connection::repository(&world.state, application).unwrap().clone();
    let renew = RenewRepositoryKeys { application, secrets: sealed(1) };
    try_run(&mut world, &Command::RenewRepositoryKeys(renew)).unwrap();
    let point = points(&world).iter().map(|point| point.number).max().unwrap();

    let undo = return_to(&world, point, true);
    try_run(&mut world, &undo).unwrap();

    let after = connection::repository(&world.state, application).unwrap();
    assert_eq!(after.secrets, before.secrets);
    assert_eq!(after.watch.hook_url, before.watch.hook_url);
}
