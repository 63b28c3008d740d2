//! The definition of an application, the operations on it, and their comparison.
//!
//! Every application here is called `hello`, so its workspace identifies it. `requests` derives commands as the API
//! does, and this file plays the leader's part in their jobs.

mod deployments;
mod differences;
mod documents;
mod failed_releases;
mod first_start;
mod found_files;
mod generators;
mod imports;
mod installers;
mod overrides;
mod points;
mod preview_variables;
mod previews;
mod properties;
mod published_builds;
mod pull_requests;
mod rehearsals;
mod requests;
mod retries;
mod returns;
mod risks;
mod rollbacks;
mod scaling;
mod stopping;
mod stored_secrets;
mod undeletes;
mod undo;
mod untouched;
mod watches;
mod workers;
mod written_files;

use std::collections::{BTreeMap, BTreeSet};

use common::api::comparison::Difference;
use common::assignment::service_credentials;
use common::id::{ApplicationName, Generation, InstanceId, InstanceTypeName, JobId, PluginName, WorkspaceStub};
use common::job::JobState;
use common::manifest::runtime::IMAGE;
use common::node::Role;
use common::time::Span;
use common::workspace::PREVIEW_OF;
use pacemaker_core::command::{
    Command, CreateWorkspace, Outcome, RecordBackup, RecordLoaded, RecordServices, RegisterNode, Rejection,
};
use pacemaker_core::data::backups;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::jobs;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::orders::OrderStage;
use pacemaker_core::records::backups::{BackupLocation, BackupReadInfo};
use pacemaker_core::records::definitions::Definition;
use pacemaker_views::definition;
use pacemaker_views::definition::baseline::Baseline;
use pacemaker_views::services::service_work;

use crate::generators::node;
use crate::world::{Behaviour, World};

const DEFAULT: &str = "default";
const LIVE: &str = "live";
const PREVIEW: &str = "hello-pr-7";

fn hello() -> ApplicationName {
    ApplicationName::parse("hello").unwrap()
}

fn stub(workspace: &str) -> WorkspaceStub {
    workspace.parse().unwrap()
}

fn type_name(name: &str) -> InstanceTypeName {
    InstanceTypeName::parse(name).unwrap()
}

/// A manifest with the types `web` and `worker`, and one more line for the application and for each type.
fn manifest(application: &str, web: &str, worker: &str) -> String {
    format!(
        "manifest: {{format: 1}}
application:
  name: hello
  {application}
instances:
  - name: web
    runtime: {{plugin: paasmaker.runtime.shell, version: 1, parameters: {{launch_command: serve}}}}
    {web}
  - name: worker
    standalone: true
    runtime: {{plugin: paasmaker.runtime.shell, version: 1, parameters: {{launch_command: work}}}}
    {worker}
"
    )
}

/// A manifest whose types `web` and `worker` run images. The setting `TAG` chooses the worker's image.
fn image_manifest(web_tag: u64) -> String {
    format!(
        "manifest: {{format: 1}}
application: {{name: hello}}
instances:
  - name: web
    port: 80
    runtime: {{plugin: {IMAGE}, version: 1, parameters: {{image: 'web:{web_tag}'}}}}
  - name: worker
    standalone: true
    runtime: {{plugin: {IMAGE}, version: 1, parameters: {{image: 'work:1', image_template: 'work:${{TAG:-1}}'}}}}
"
    )
}

/// A cluster that runs a manifest in `DEFAULT`, with the empty workspaces `LIVE` and `PREVIEW`.
fn world_with(manifest: &str) -> World {
    let mut world = World::new(66, 1);
    deploy(&mut world, DEFAULT, manifest);
    add_workspaces(&mut world);
    world
}

/// A cluster whose node has one more runtime.
fn world_offering(seed: u64, runtime: &str, versions: &[&str]) -> World {
    let mut world = World::new(seed, 1);
    let mut description = node(1, &[Role::Heart, Role::Router]);
    description
        .runtimes
        .insert(PluginName::parse(runtime).unwrap(), versions.iter().copied().map(str::to_owned).collect());
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    world
}

fn add_workspaces(world: &mut World) {
    let original = application(world, DEFAULT).id;
    let preview_tags = BTreeMap::from([(PREVIEW_OF.to_owned(), serde_json::json!(original.0))]);
    for (name, tags) in [(LIVE, BTreeMap::new()), (PREVIEW, preview_tags)] {
        let create = CreateWorkspace { name: name.to_owned(), stub: stub(name), tags };
        world.apply(&Command::CreateWorkspace(create)).unwrap();
    }
}

fn application<'a>(world: &'a World, workspace: &str) -> &'a Application {
    world.state.deployed_to(&stub(workspace), &hello()).unwrap()
}

fn definition(world: &World, workspace: &str) -> Definition {
    definition::definition(&world.state, &stub(workspace), &hello())
}

/// The instance and process ID of each live process of a type in the current release.
fn processes(world: &World, workspace: &str, instance_type: &str) -> BTreeSet<(InstanceId, u32)> {
    let current = application(world, workspace).current_version().unwrap();
    world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| {
            process.is_alive
                && process.assigned.instance_type.as_str() == instance_type
                && current.instances.contains(&process.assigned.id)
        })
        .map(|process| (process.assigned.id, process.pid))
        .collect()
}

/// Applies a command, and returns the comparison of the API's response. A refusal must leave no trace.
fn submit(world: &mut World, command: &Command) -> Result<(Outcome, Vec<Difference>), Rejection> {
    points::make_points_before(world, command);
    let before = world.state.clone();
    let mut baselines = Vec::new();
    Baseline::record(&mut baselines, &before, command);

    let result = world.apply(command);
    assert!(result.is_ok() || world.state == before, "{result:?} left a trace");

    let comparison = baselines.iter().flat_map(|baseline| baseline.compare(&world.state, &world.reports));
    Ok((result?, comparison.collect()))
}

/// Submits a command, and waits for its job to succeed.
fn try_run(world: &mut World, command: &Command) -> Result<Vec<Difference>, Rejection> {
    let (outcome, comparison) = submit(world, command)?;
    if let Outcome::Job { job, .. } = outcome {
        assert_eq!(finish(world, job), JobState::Succeeded, "{:#?}", world.job(job));
    }
    Ok(comparison)
}

fn run(world: &mut World, request: impl FnOnce(&mut World) -> requests::Request) -> Vec<Difference> {
    let command = request(world).unwrap();
    try_run(world, &command).unwrap()
}

fn deploy(world: &mut World, workspace: &str, manifest: &str) -> Vec<Difference> {
    run(world, |world| requests::deploy(world, workspace, manifest))
}

/// Changes the definition in `DEFAULT`.
fn edit(world: &mut World, change: impl FnOnce(&mut Definition)) -> Vec<Difference> {
    run(world, |world| requests::edit(world, DEFAULT, change))
}

/// Begins a job whose release has this behaviour.
fn begin(world: &mut World, command: &Command, behaviour: Behaviour) -> JobId {
    let Outcome::Job { job, application, version } = world.apply(command).unwrap() else {
        panic!("{command:?} began no job");
    };
    world.behaviours.insert((application, version), behaviour);
    job
}

fn finish(world: &mut World, job: JobId) -> JobState {
    serve_until(world, |world| world.job(job).state.is_final());
    world.job(job).state
}

/// Runs the cluster with providers that create, back up and restore services.
fn serve_until(world: &mut World, condition: impl Fn(&World) -> bool) {
    let deadline = world.now.after(Span::seconds(60));
    while !condition(world) {
        assert!(world.now < deadline, "stuck: {:#?}", jobs::jobs(&world.state, None, None, 3));
        serve(world);
    }
}

/// One step of the cluster and of its providers.
fn serve(world: &mut World) {
    world.answer_searches(Some(&[]));
    for due in backups::pending_orders(&world.state) {
        advance_order(world, due);
    }
    for work in service_work(&world.state, Generation(0)) {
        let record = RecordServices { job: work.job, credentials: service_credentials(&work.services) };
        world.apply(&Command::RecordServices(record)).unwrap();
    }
    world.step();
}

/// A restore loads its data first, and replaces the live data when its set is ready.
fn advance_order(world: &mut World, due: DueOrder) {
    if due.order.replaces_data() && due.order.stage.is_none() {
        world.apply(&Command::RecordLoaded(RecordLoaded::of(&due))).unwrap();
    } else if due.order.stage != Some(OrderStage::Loaded) {
        end_order(world, due, None);
    }
}

fn end_order(world: &mut World, due: DueOrder, failure: Option<&str>) {
    let service = (due.application, due.service.clone());
    let rows = world.rows.get(&service).cloned().unwrap_or_default();
    let content = world.upload(&format!("backup of {rows:?}"));
    world.backed_up_rows.insert(content.digest.clone(), rows);

    let location = if let Some(source) = due.order.source()
        && due.order.replaces_data()
        && failure.is_none()
    {
        let restored = world.backed_up_rows[&source.content.digest].clone();
        world.rows.insert(service, restored);
        BackupLocation::Beside { order: due.order.order, is_part: false }
    } else {
        BackupLocation::Pacemakers
    };

    let record = RecordBackup {
        application: due.application,
        service: due.service,
        order: due.order.order,
        outcome: match failure {
            Some(reason) => Err(reason.to_owned()),
            None => Ok(Some((content, location))),
        },
        restored_size: None,
        packs: None,
        reading: (!due.order.replaces_data()).then(|| *BackupReadInfo::dated(world.now)),
    };
    world.apply(&Command::RecordBackup(record)).unwrap();
}
