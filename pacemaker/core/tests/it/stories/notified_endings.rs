//! A problem is reported as resolved only when something shows that it is over.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{ApplicationId, Generation, NodeId, WorkspaceStub};
use common::protocol::ProtocolVersion;
use common::repository::Fetched;
use pacemaker_core::command::{Command, ConnectRepository, RecordFetch};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::limits::{FETCHES_KEPT, JOBS_PER_APPLICATION_MAX};
use pacemaker_core::records::repositories::{BRANCH, Repository, Watch};
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::Scope;
use pacemaker_views::notifications::figures::{self, Traffic};
use pacemaker_views::notifications::{alerts, endings};

use super::notifications::{fail_to_deploy, record_alerts, subscribe, titles};
use super::{backups, hello, job_of, runs};
use crate::world::World;

#[test]
fn a_restore_does_not_resolve_a_failed_backup() {
    let mut world = backups::world(311);
    let channel = subscribe(&mut world, Scope::Cluster);
    backups::back_up(&mut world, None);
    let order = backups::order_task(&mut world, BackupTask::Make, None);
    backups::record_outcome(&mut world, order, Err("the disk is full".to_owned()));
    record_alerts(&mut world);

    backups::restore(&mut world, None);
    record_alerts(&mut world);
    assert_eq!(titles(&world, channel).len(), 1);

    backups::back_up(&mut world, None);
    record_alerts(&mut world);
    assert!(titles(&world, channel)[1].starts_with("Resolved"));
}

#[test]
fn pruning_its_job_does_not_resolve_a_failed_deployment() {
    // Before protocol 8, commands and deployments share one limit.
    let mut world = World::with_protocol(ProtocolVersion(7), 312, 1);
    let target = world.deploy_ok(&hello(1));
    let channel = subscribe(&mut world, Scope::Cluster);
    fail_to_deploy(&mut world);

    for _ in 0..=JOBS_PER_APPLICATION_MAX {
        let job = job_of(&world.apply(&runs::run(target, NodeId(1))).unwrap());
        world.finish(job);
    }
    record_alerts(&mut world);
    assert_eq!(alerts::alerts(&world.state, world.now), [], "the job is pruned");
    assert_eq!(titles(&world, channel).len(), 1);

    world.deploy_ok(&hello(1));
    record_alerts(&mut world);
    assert!(titles(&world, channel)[1].starts_with("Resolved"));
}

#[test]
fn the_silence_of_a_dead_router_does_not_resolve_failing_requests() {
    let mut world = World::new(313, 2);
    let application = world.deploy_ok(&hello(1)).application;
    let traffic = Traffic { requests: 100, errors: 100, median_us: 1 };
    let alert = figures::traffic_alert(&world.state, application, traffic).unwrap();
    let cause = &alert.notification.cause;
    let nothing = BTreeSet::new();
    assert!(!endings::is_undecided(&world.state, cause, &nothing));

    world.routers.get_mut(&NodeId(1)).unwrap().is_connected = false;
    world.run_for(5_000);

    assert!(endings::is_undecided(&world.state, cause, &nothing));
    let served_elsewhere = BTreeSet::from([application]);
    assert!(!endings::is_undecided(&world.state, cause, &served_elsewhere));
}

pub(crate) fn connect(world: &mut World, application: ApplicationId, watch: Watch) {
    let repository = Repository {
        folder: common::repository::ProjectFolder::default(),
        url: "https://git.test/hello".to_owned(),
        branch: None,
        has_previews: true,
        secrets: Sealed(String::new()),
        wanted: BTreeMap::new(),
        fetches: Vec::new(),
        watch,
        has_private_previews: false,
        rehearses: false,
        requires_pass: false,
    };
    let connect = Command::ConnectRepository(ConnectRepository {
        workspace: WorkspaceStub::parse("default").unwrap(),
        application: world.state.applications()[&application].name.clone(),
        repository: Some(repository),
    });
    world.apply(&connect).unwrap();
}

fn fetch(world: &mut World, application: ApplicationId, pull_request: u64, failure: Option<&str>) {
    let command = Command::RecordFetch(RecordFetch {
        error: None,
        application,
        pull_request,
        asked: Generation(0),
        fetched: Fetched::default(),
        failure: failure.map(str::to_owned),
    });
    world.apply(&command).unwrap();
    record_alerts(world);
}

#[test]
fn a_failed_fetch_is_reported_until_the_branch_is_fetched_again() {
    let mut world = World::new(314, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let channel = subscribe(&mut world, Scope::Cluster);
    connect(&mut world, application, Watch::default());

    fetch(&mut world, application, BRANCH, Some("access denied"));
    for _ in 0..FETCHES_KEPT {
        fetch(&mut world, application, 7, None);
    }
    assert_eq!(titles(&world, channel), ["could not deploy from its repository"]);

    fetch(&mut world, application, BRANCH, None);
    assert!(titles(&world, channel)[1].starts_with("Resolved"));
}
