//! Random operations on a protected application, with visitors writing in between. Each printed undo must be whole.

use std::collections::{BTreeMap, BTreeSet};

use common::api::{
    Endpoint, applications, backup_files, backups, crons, definitions, documents, domains, imports, keep, log_drains,
    notifications, protection, repositories, rules, runs, services, settings, upgrades,
};
use common::id::ServiceName;
use common::manifest::runtime::IMAGE;
use pacemaker_core::command::{Command, Rejection, Restart};
use pacemaker_core::protection::plan::PointDepth;
use pacemaker_core::records::definitions::Definition;
use pacemaker_views::protection::policy::Policy;

use super::generators::choose;
use super::points::{id, make_point, points, request, return_to, shop_manifest, used_services, write};
use super::properties::{Attempt, OPERATIONS};
use super::{DEFAULT, LIVE, add_workspaces, definition, deploy, try_run, world_offering};
use crate::stories::protection::protect;
use crate::world::World;

type EndpointKey = (&'static str, &'static str);

const fn key<P, Q, B, A>(endpoint: &Endpoint<P, Q, B, A>) -> EndpointKey {
    (endpoint.method.as_str(), endpoint.path)
}

/// Each operation, with the endpoints whose effects it has. `define` changes every part of a definition.
#[rustfmt::skip]
const COVERAGE: &[(&str, &[EndpointKey])] = &[
    ("damage", &[
        key(&backups::RESTORE_SET), key(&crons::START), key(&imports::BEGIN), key(&imports::FINISH), key(&runs::RUN),
        key(&runs::START), key(&services::RESTORE), key(&services::IMPORT), key(&upgrades::UPGRADE),
        key(&backup_files::RESTORE_FILES),
    ]),
    ("define", &[
        key(&notifications::ADD), key(&repositories::CONNECT), key(&repositories::DISCONNECT), key(&crons::ADD),
        key(&crons::REMOVE), key(&definitions::SET_PREVIEWS), key(&domains::ADD), key(&domains::REMOVE),
        key(&keep::CHANGE), key(&log_drains::ADD), key(&log_drains::REMOVE), key(&rules::CHANGE), key(&services::ADD),
        key(&services::ATTACH), key(&services::DETACH), key(&repositories::RENEW),
    ]),
    ("deploy", &[key(&applications::DEPLOY), key(&applications::REBUILD)]),
    ("rollback", &[key(&applications::ROLLBACK), key(&applications::ACT_ON_VERSION), key(&rules::SET_WEIGHT)]),
    ("restart", &[key(&applications::RESTART), key(&services::ROTATE)]),
    ("promote", &[key(&applications::COPY)]),
    ("publish", &[key(&definitions::PUBLISH), key(&definitions::UNDELETE)]),
    ("scale", &[key(&applications::SCALE)]),
    ("set", &[key(&definitions::SET)]),
    ("code-only rollback", &[key(&definitions::ROLL_BACK_CODE)]),
    ("start", &[key(&definitions::START)]),
    ("stop", &[key(&definitions::STOP)]),
    ("prune", &[key(&documents::APPLY)]),
    ("env", &[key(&settings::CHANGE)]),
    ("undo", &[key(&protection::RETURN)]),
];

/// The definition and the data before the operation that made a point.
struct Before {
    definition: Definition,
    rows: BTreeMap<ServiceName, Vec<u64>>,
}

impl Before {
    fn of(world: &World) -> Self {
        let rows = used_services(world).into_iter().map(|service| (service.clone(), rows_of(world, service)));
        Self { definition: sorted(definition(world, DEFAULT)), rows: rows.collect() }
    }
}

/// Drains and channels are listed by their age, which an undo does not bring back.
fn sorted(mut definition: Definition) -> Definition {
    definition.drains.sort_by_key(|(receiver, _)| receiver.clone());
    definition.channels.sort_by_key(|channel| channel.receiver.clone());
    definition
}

fn rows_of(world: &World, service: ServiceName) -> Vec<u64> {
    world.rows.get(&(id(world), service)).cloned().unwrap_or_default()
}

#[test]
fn every_endpoint_that_makes_points_has_an_operation() {
    let listed =
        Policy::listed().filter(|(policy, _)| matches!(policy, Policy::Writes | Policy::Defines | Policy::Compared));

    let covered: BTreeSet<EndpointKey> = COVERAGE.iter().flat_map(|(_, endpoints)| *endpoints).copied().collect();

    assert_eq!(covered, listed.map(|(_, endpoint)| endpoint).collect());
}

/// B4, B6, B7
#[test]
fn undo_brings_back_the_definition_and_the_data_from_before_any_operation() {
    let mut accepted = BTreeSet::new();

    for seed in 0..testing::rounds::<u64>(3, 24, 1_000) {
        let mut world = world_offering(seed, IMAGE, &["1", "network"]);
        deploy(&mut world, DEFAULT, &shop_manifest(""));
        add_workspaces(&mut world);
        deploy(&mut world, LIVE, &shop_manifest(""));
        let application = id(&world);
        let mut history = BTreeMap::new();
        protect(&mut world, application);

        for scheduled_operation in COVERAGE {
            let (name, _) = if seed == 0 { *scheduled_operation } else { choose(&mut world.random, COVERAGE) };
            println!("seed {seed}: {name}");
            match step(&mut world, &mut history, name) {
                Ok(()) => {
                    accepted.insert(name);
                }
                Err(refusal) => println!("  refused: {refusal}"),
            }
            if world.random.one_in(2) {
                step(&mut world, &mut history, "undo").unwrap();
            }
        }
    }

    assert_eq!(accepted, COVERAGE.iter().map(|(name, _)| *name).collect());
}

/// Lets a visitor write, carries out an operation, and notes what its point must bring back.
fn step(world: &mut World, history: &mut BTreeMap<u64, Before>, name: &str) -> Result<(), Rejection> {
    write(world);
    let before = Before::of(world);
    let points_before = points(world).len();

    let result = match name {
        "undo" => undo(world, history),
        // These operations bring something from `LIVE` into `DEFAULT`.
        "promote" | "publish" => attempt(name)(world, LIVE),
        _ => attempt(name)(world, DEFAULT),
    };

    if let Some(point) = points(world).get(points_before) {
        history.insert(point.number, before);
    } else {
        let after = Before::of(world);
        assert_eq!((after.definition, after.rows), (before.definition, before.rows), "{name} has made no point");
    }

    result
}

fn attempt(name: &str) -> Attempt {
    match name {
        "damage" => |world, _| {
            let request = request(world, PointDepth::Exact);
            make_point(world, &request);
            let application = id(world);
            world.rows.retain(|(owner, _), _| *owner != application);
            Ok(())
        },
        "restart" => |world, _| {
            let application = id(world);
            try_run(world, &Command::Restart(Restart { application })).map(drop)
        },
        _ => OPERATIONS.iter().find(|(operation, _)| *operation == name).unwrap().1,
    }
}

/// Runs the printed undo of a random earlier operation.
fn undo(world: &mut World, history: &BTreeMap<u64, Before>) -> Result<(), Rejection> {
    let mut candidates = points(world);
    candidates.retain(|point| history.contains_key(&point.number));
    let Some(point) = world.random.pick(&candidates).cloned() else {
        return Ok(());
    };

    println!("  {}", point.undo_command("hello"));
    let rows = world.rows.clone();
    let live_definition = definition(world, LIVE);

    try_run(world, &return_to(world, point.number, point.is_setting))?;

    let before = &history[&point.number];
    assert_eq!(sorted(definition(world, DEFAULT)), before.definition);
    assert_eq!(definition(world, LIVE), live_definition);
    if point.is_setting {
        assert_eq!(world.rows, rows);
    } else {
        for (service, rows) in &before.rows {
            assert_eq!(rows_of(world, service.clone()), *rows, "{service}");
        }
    }
    Ok(())
}
