//! The data of previews, and what they get from their original's workspace.

use common::api::definitions::Stopped;
use common::api::workspaces::WorkspaceChange;
use common::application::image::Capability;
use common::id::ServiceName;
use common::job::JobState;
use common::manifest::runtime::{IMAGE, LATEST};
use common::manifest::service::{POSTGRES, server};
use common::protocol::ProtocolVersion;
use common::rights::UserRole;
use common::time::Span;
use common::workspace::{PREVIEW_OF, WorkspaceLimits};
use pacemaker_core::command::{
    BackUpSet, ChangeWorkspace, Command, CreateWorkspace, LimitWorkspace, MakeServer, OrderBackup, RecordTransfer,
    RegisterNode, RejectionCode, Restart,
};
use pacemaker_core::data::backups::{BackupTask, pending_orders};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::records::users::{Grant, Scope};
use pacemaker_core::users::rights::{self, Rights};
use pacemaker_views::data::backups::cluster::due_before_cluster_backup;
use pacemaker_views::data::backups::nightly::due_nightly;
use pacemaker_views::data::backups::replaced::expired_backups;
use pacemaker_views::definition::previews::copy_for_scrubbing;

use super::generators::SECRET;
use super::{
    DEFAULT, PREVIEW, add_workspaces, application, begin, definition, deploy, edit, finish, manifest, processes,
    requests, run, serve_until, stub, submit, world_offering, world_with,
};
use crate::world::{Behaviour, World};

fn with_data() -> String {
    manifest("keep: [data]", "", "")
}

/// The workspace in which the data is scrubbed.
const SEALED: &str = "hello-scrub-1";

/// The command that copies the data of `DEFAULT` into a new workspace `SEALED`.
fn copy_command(world: &mut World) -> Command {
    let tags = [(PREVIEW_OF.to_owned(), application(world, DEFAULT).id.0.into())].into();
    let workspace = CreateWorkspace { name: SEALED.to_owned(), stub: stub(SEALED), tags };
    world.apply(&Command::CreateWorkspace(workspace)).unwrap();
    Command::Define(copy_for_scrubbing(&world.state, application(world, DEFAULT), &stub(SEALED)).unwrap())
}

fn add_air_gap(world: &mut World) {
    let mut description = world.state.node_records().values().next().unwrap().node.description.clone();
    let versions = [Capability::Isolation, Capability::AirGap].map(|capability| capability.version().to_owned());
    description.runtimes.insert(IMAGE.parse().unwrap(), versions.into());
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
}

/// A cluster with a copy whose scrubbing command has ended, and the state of its job.
fn scrub(behaviour: Behaviour) -> (World, JobState) {
    let mut world = world_with(&with_data());
    add_air_gap(&mut world);
    edit(&mut world, |wanted| {
        wanted.previews.scrub = Some("scrub".to_owned());
        wanted.previews.options.files = ["data".to_owned()].into();
    });
    let copy = copy_command(&mut world);
    let job = begin(&mut world, &copy, behaviour);
    let state = finish(&mut world, job);
    world.run_for(1_000);
    (world, state)
}

/// A cluster with a running preview that keeps files.
fn world_with_preview() -> World {
    let mut world = world_with(&with_data());
    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &with_data());
    world
}

fn workspace_variable(name: &str, value: &str) -> Command {
    let change = WorkspaceChange {
        variables: [(name.parse().unwrap(), Some(value.to_owned()))].into(),
        ..WorkspaceChange::default()
    };
    Command::ChangeWorkspace(ChangeWorkspace { workspace: stub(DEFAULT), change })
}

#[test]
fn data_is_scrubbed_without_a_way_out_and_the_copy_never_runs() {
    let (world, state) = scrub(Behaviour::Good);

    let copy = application(&world, SEALED);
    assert_eq!(state, JobState::Succeeded);
    assert!(copy.is_air_gapped && copy.stopped == Some(Stopped::All));
    assert!(processes(&world, SEALED, "web").is_empty() && processes(&world, SEALED, "worker").is_empty());
}

#[test]
fn scrubbing_copies_a_managed_postgresql_from_its_server_without_a_backup() {
    let mut world = world_offering(149, server(POSTGRES).unwrap().runtime, &[LATEST]);
    deploy(&mut world, DEFAULT, &format!("{}services: [{{name: db, plugin: {POSTGRES}}}]\n", manifest("", "", "")));
    add_workspaces(&mut world);
    edit(&mut world, |wanted| wanted.previews.scrub = Some("scrub".to_owned()));
    let original = application(&world, DEFAULT).id;
    let service = ServiceName::parse("db").unwrap();
    let make = MakeServer {
        application: original,
        service: service.clone(),
        plugin: POSTGRES.parse().unwrap(),
        password: Sealed("00".to_owned()),
        image: None,
        tool: None,
    };
    run(&mut world, |_| Ok(Command::MakeServer(make)));

    add_air_gap(&mut world);
    let copy = copy_command(&mut world);
    begin(&mut world, &copy, Behaviour::Good);
    serve_until(&mut world, |world| !pending_orders(&world.state).is_empty());

    let orders = pending_orders(&world.state);
    let [due] = &orders[..] else { panic!("{orders:?}") };
    let origin = ServiceReference { application: original, service };
    assert_eq!(due.application, application(&world, SEALED).id);
    assert_eq!(due.order.source().unwrap().place, BackupLocation::ServerOf(origin));
}

#[test]
fn unscrubbed_copy_refuses_deployments_and_starts() {
    let (mut world, state) = scrub(Behaviour::FailsToBuild);
    let commands = [
        requests::deploy(&mut world, SEALED, &with_data()).unwrap(),
        requests::start(&world, SEALED),
        requests::stop(&world, SEALED),
        requests::edit(&world, SEALED, |wanted| wanted.stopped = None).unwrap(),
        requests::publish(&world, SEALED, super::LIVE).unwrap(),
        Command::Restart(Restart { application: application(&world, SEALED).id }),
    ];

    let refusals = commands.map(|command| submit(&mut world, &command).unwrap_err());

    assert_eq!(state, JobState::Failed);
    assert!(refusals.iter().all(|refusal| refusal.message.contains("not been scrubbed")), "{refusals:#?}");
    assert!(processes(&world, SEALED, "web").is_empty());
}

#[test]
fn preview_gets_the_variables_and_limits_of_its_originals_workspace() {
    let mut world = world_with(&manifest("", "", ""));
    world.apply(&workspace_variable("REGION", "north")).unwrap();
    let limits = WorkspaceLimits { instances: Some(4), ..WorkspaceLimits::default() };
    world.apply(&Command::LimitWorkspace(LimitWorkspace { workspace: stub(DEFAULT), limits })).unwrap();

    run(&mut world, |world| requests::preview(world));
    deploy(&mut world, PREVIEW, &manifest("", "", ""));

    assert_eq!(definition(&world, PREVIEW).variables["REGION"].text(), "north");

    let larger = requests::edit(&world, PREVIEW, |wanted| {
        wanted.quantities.insert(super::type_name("web"), 5);
        wanted.domains.extend([super::generators::domain("shop.example.com")]);
    });
    assert_eq!(submit(&mut world, &larger.unwrap()).unwrap_err().code, RejectionCode::LimitExceeded);
}

#[test]
fn roles_for_the_original_apply_to_its_preview_but_not_the_reverse() {
    let world = world_with_preview();
    let [original, preview] = [DEFAULT, PREVIEW].map(|workspace| Scope::Application(application(&world, workspace).id));
    let developer = |scope| Rights::of(Grant { role: UserRole::Developer, scope });

    for scope in [original, Scope::Workspace(application(&world, DEFAULT).workspace)] {
        assert!(rights::allows(&world.state, &developer(scope), UserRole::Developer, preview));
        assert!(!rights::allows(&world.state, &developer(scope), UserRole::Operator, preview));
    }
    assert!(!rights::allows(&world.state, &developer(preview), UserRole::Viewer, original));
}

#[test]
fn workspace_variable_with_a_password_in_a_url_is_refused_until_the_cluster_can_seal_it() {
    let mut world = World::with_protocol(ProtocolVersion::PREVIOUS, 66, 1);
    let url = format!("postgres://app:{SECRET}@db.example.com/app");

    let refusal = submit(&mut world, &workspace_variable("STORE", &url)).unwrap_err();

    assert!(refusal.message.contains("--secret"), "{refusal}");
    assert!(!refusal.message.contains(SECRET), "{refusal}");
    world.apply(&workspace_variable("STORE", "postgres://db.example.com/app")).unwrap();
}

#[test]
fn workspace_variable_may_refer_to_a_password() {
    let mut world = World::new(66, 1);
    let command = workspace_variable("DB_PASSWORD", "${{services.db.password}}");

    let result = world.apply(&command);

    assert!(result.is_ok(), "{result:?}");
}

#[test]
fn unscrubbed_copy_refuses_one_off_commands_of_users() {
    let (mut world, _) = scrub(Behaviour::FailsToBuild);
    let command = requests::by_user(&world, requests::one_off(&world, SEALED));

    let refusal = world.apply(&command).unwrap_err();

    assert!(refusal.message.contains("until its data is scrubbed"), "{refusal}");
}

#[test]
fn unscrubbed_copy_refuses_backups_and_exports() {
    for (behaviour, is_refused) in [(Behaviour::FailsToBuild, true), (Behaviour::Good, false)] {
        let (world, _) = scrub(behaviour);
        let preview = application(&world, SEALED);
        let (application, service) = (preview.id, preview.services[0].name.clone());
        let commands = [
            Command::OrderBackup(OrderBackup::new(application, service.clone(), BackupTask::Make)),
            Command::BackUpSet(BackUpSet { application, is_for_cluster: false }),
            Command::RecordTransfer(RecordTransfer { application, service, is_import: false }),
        ];

        for command in commands {
            let refusal = scrub(behaviour).0.apply(&command).err().map(|refusal| refusal.message);

            let expected = is_refused.then_some("the data of this preview has not been scrubbed");
            assert_eq!(refusal.as_deref(), expected, "{command:?}");
        }
    }
}

#[test]
fn preview_gets_no_scheduled_backups() {
    let world = world_with_preview();
    let later = world.now.after(Span::seconds(48 * 3_600));

    let nightly = Vec::from_iter(due_nightly(&world.state, later, 0).into_iter().map(|(id, _)| id));

    let original = application(&world, DEFAULT).id;
    assert_eq!(nightly, [original]);
    assert_eq!(due_before_cluster_backup(&world.state, later), [original]);
}

#[test]
fn earlier_scheduled_backups_of_a_preview_are_deleted_but_requested_backups_stay() {
    let mut world = world_with_preview();
    let [original, preview] = [DEFAULT, PREVIEW].map(|workspace| application(&world, workspace).id);
    for (id, is_for_cluster) in [(original, true), (preview, true), (preview, false)] {
        world.apply(&Command::BackUpSet(BackUpSet { application: id, is_for_cluster })).unwrap();
        serve_until(&mut world, |world| world.state.applications()[&id].orders().next().is_none());
    }

    let expired = expired_backups(&world.state, world.now);

    let [deletion] = &expired[..] else { panic!("{expired:?}") };
    let backups = &application(&world, PREVIEW).backups[&deletion.service].kept;
    let deleted = backups.iter().find(|backup| backup.number == deletion.number).unwrap();
    assert_eq!(deletion.application, preview);
    assert!(deleted.set.unwrap().is_for_cluster);
}
