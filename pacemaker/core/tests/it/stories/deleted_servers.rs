//! An application that is undeleted gets the servers that it had, whatever version its manifest names.

use common::assignment::ServiceCredentials;
use common::id::PluginName;
use common::job::JobState;
use common::manifest::runtime::{IMAGE, LATEST};
use common::manifest::service::POSTGRES;
use common::node::Role;
use common::toolchain::{ToolSpec, Toolchain};
use pacemaker_core::command::{
    Command, Define, DeleteApplication, DeleteWithoutBackup, MakeServer, RecordServices, RegisterNode, RemoveServer,
};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::definition::deleted::undeleted;
use pacemaker_views::packages::stored::is_referenced;
use pacemaker_views::services::waits_for_services;
use pacemaker_views::toolchains::servers::tool_for_server;

use super::job_of;
use super::lost_data::{SHOP, lead_for, name, shop};
use crate::generators::node;
use crate::world::{Behaviour, World, default_workspace};

/// Lets the first node run PostgreSQL from a toolchain.
fn offer_toolchains(world: &mut World) {
    let mut description = node(1, &[Role::Heart, Role::Router]);
    for (runtime, version) in [("paasmaker.server.postgres", LATEST), (IMAGE, "x86_64")] {
        description.runtimes.insert(PluginName::parse(runtime).unwrap(), vec![version.to_owned()]);
    }
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
}

fn delete_with_server(world: &mut World) {
    let delete = DeleteWithoutBackup(DeleteApplication { application: SHOP });
    let job = job_of(&world.apply(&Command::DeleteWithoutBackup(delete)).unwrap());
    world.eventually("its services are removed", 60_000, |world| waits_for_services(&world.state, job));

    let removal =
        job_of(&world.apply(&Command::RemoveServer(RemoveServer { application: SHOP, service: name() })).unwrap());
    world.eventually("the server has stopped", 60_000, |world| waits_for_services(&world.state, removal));
    for job in [removal, job] {
        world.apply(&Command::RecordServices(RecordServices { job, credentials: ServiceCredentials::new() })).unwrap();
        assert_eq!(world.finish(job).state, JobState::Succeeded);
    }
}

/// F8
#[test]
fn undeleted_application_gets_the_stored_toolchain_of_its_upgraded_server() {
    let (mut world, mut spec) = shop(321, POSTGRES);
    spec.services[0].version = Some(15);
    offer_toolchains(&mut world);
    let package = world.upload("PostGIS");
    let toolchain = Toolchain {
        name: "postgis".to_owned(),
        version: "18.1".to_owned(),
        architecture: "x86_64".to_owned(),
        package: package.clone(),
    };
    let tool = ToolSpec { toolchain: Some(toolchain), ..ToolSpec::new("postgis", "18") };
    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    let server = MakeServer {
        application: SHOP,
        service: name(),
        plugin: spec.services[0].plugin.clone(),
        password: Sealed("00".to_owned()),
        image: None,
        tool: Some(Box::new(tool.clone())),
    };
    world.apply(&Command::MakeServer(server)).unwrap();
    lead_for(&mut world, 10_000);
    assert_eq!(world.job(job).state, JobState::Succeeded);

    delete_with_server(&mut world);
    assert!(world.state.applications().is_empty() && is_referenced(&world.state, &package.digest));
    let undelete = Define {
        workspace: default_workspace(),
        application: spec.application.clone(),
        before: Box::default(),
        wanted: Box::new(undeleted(&world.state, &default_workspace(), &spec.application).unwrap()),
        operation: Operation::Transfer(DataSource::FinalBackups),
        cron_key: None,
        observation: None,
        undeletes: None,
    };
    let job = job_of(&world.apply(&Command::Define(undelete)).unwrap());

    let owner = world.job(job).application;
    assert_eq!(tool_for_server(&world.state, owner, &spec.services[0], world.now), Some(tool));
}
