//! An undeleted application gets its accounts, its buckets and its own data, even if its name was reused meanwhile.

use std::collections::BTreeSet;

use common::api::comparison::Difference;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::job::JobState;
use common::manifest::service::BUCKET;
use common::node::Role;
use common::time::Span;
use pacemaker_core::command::{
    AbortJob, ChangeOffer, Command, Define, DeleteApplication, DeleteWithoutBackup, ExpireFinalBackups, ForgetBucket,
    RejectionCode, RenewServices,
};
use pacemaker_core::data::backups;
use pacemaker_core::definition::define::Operation;
use pacemaker_core::lookups::deletions::retained_buckets;
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::records::services::Offer;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::recovery;
use pacemaker_views::data::backups::has_expired_final_backups;
use pacemaker_views::definition::{compile, deleted};
use pacemaker_views::services::passwords;

use super::{
    DEFAULT, application, begin, definition, deploy, finish, hello, manifest, requests, run, serve_until, stub,
};
use crate::generators::node;
use crate::world::{Behaviour, World};

const WEEK: Span = Span::seconds(7 * 24 * 60 * 60);

fn files() -> ServiceName {
    ServiceName::parse("files").unwrap()
}

fn manifest_with_bucket() -> String {
    format!("{}services: [{{name: files, plugin: {BUCKET}}}]\n", manifest("", "", ""))
}

fn offer_buckets(hostname: &str) -> Command {
    let plugin = PluginName::parse(BUCKET).unwrap();
    let offer = Offer {
        plugin: plugin.clone(),
        hostname: hostname.to_owned(),
        port: 443,
        username: "admin".to_owned(),
        password: Sealed("00".to_owned()),
        storage: None,
        connections: None,
        requires_tls: false,
        workspaces: BTreeSet::new(),
    };
    Command::ChangeOffer(ChangeOffer { name: plugin, offer: Some(offer), is_moved: false })
}

fn world_with_bucket() -> World {
    let mut world = World::new(67, 1);
    world.apply(&offer_buckets("s3.test")).unwrap();
    deploy(&mut world, DEFAULT, &manifest_with_bucket());
    world
}

/// Deletes the application, and returns the ID that it had.
fn delete(world: &mut World) -> ApplicationId {
    let id = application(world, DEFAULT).id;
    let command = Command::DeleteApplication(DeleteApplication { application: id });
    run(world, |world| Ok(requests::by_user(world, command)));
    id
}

fn undelete(world: &mut World) -> Vec<Difference> {
    run(world, |world| requests::undelete(world, DEFAULT))
}

fn undelete_by_id(world: &World, id: ApplicationId) -> requests::Request {
    let workspace = stub(DEFAULT);
    let wanted = deleted::undeleted_by_id(&world.state, &workspace, &hello(), id)?;
    let operation = Operation::Transfer(DataSource::FinalBackups);
    let define = compile::define(&world.state, &workspace, &hello(), wanted, operation)?;
    Ok(Command::Define(Define { undeletes: Some(id), ..define }))
}

/// H8
#[test]
fn account_keeps_its_name_and_its_changed_password_through_two_undeletes() {
    let mut world = world_with_bucket();
    let first = application(&world, DEFAULT).id;
    run(&mut world, |_| Ok(Command::RenewServices(RenewServices { application: first, rotate: Some(files()) })));

    for _ in 0..2 {
        delete(&mut world);
        undelete(&mut world);
    }

    let undeleted = application(&world, DEFAULT);
    assert_ne!(undeleted.id, first);
    assert_eq!(undeleted.account_owner(&files()), first);
    assert_eq!(passwords(undeleted)[&files()], 1);
}

/// S3
#[test]
fn bucket_outlives_a_deletion_and_returns_without_a_warning() {
    let mut world = world_with_bucket();
    let first = delete(&mut world);
    assert_eq!(retained_buckets(&world.state)[0].owner, first);
    assert_eq!(world.apply(&offer_buckets("elsewhere.test")).unwrap_err().code, RejectionCode::Busy);

    let comparison = undelete(&mut world);

    assert!(retained_buckets(&world.state).is_empty());
    assert!(!comparison.iter().any(|difference| difference.text.contains("has no backup")), "{comparison:#?}");
}

#[test]
fn restored_cluster_never_deletes_a_bucket_that_its_original_may_have_undeleted() {
    let mut world = world_with_bucket();
    delete(&mut world);

    let context = world.next_context();

    recovery::add_restored_node(&mut world.state, &node(99, &[Role::Heart]), context).unwrap();

    assert!(retained_buckets(&world.state).is_empty());
}

#[test]
fn bucket_may_be_deleted_only_after_the_log_has_ended_its_week() {
    let mut world = world_with_bucket();
    let owner = delete(&mut world);
    let expire = Command::ExpireFinalBackups(ExpireFinalBackups {});
    let forget = Command::ForgetBucket(ForgetBucket { owner, service: files() });
    world.apply(&expire).unwrap();
    world.apply(&forget).unwrap();
    assert!(!retained_buckets(&world.state)[0].is_expired);

    world.now = world.now.after(WEEK);
    world.apply(&expire).unwrap();

    assert!(retained_buckets(&world.state)[0].is_expired && world.state.deleted_applications().is_empty());
    assert!(!has_expired_final_backups(&world.state, world.now));
    world.apply(&forget).unwrap();
    assert!(retained_buckets(&world.state).is_empty());
}

#[test]
fn bucket_outlives_the_deletion_of_a_failed_undelete() {
    let mut world = world_with_bucket();
    let first = delete(&mut world);
    let command = requests::undelete(&world, DEFAULT).unwrap();
    let job = begin(&mut world, &command, Behaviour::Good);
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    assert_eq!(finish(&mut world, job), JobState::Aborted);

    delete(&mut world);

    assert_eq!(retained_buckets(&world.state)[0].owner, first);
    undelete(&mut world);
    assert_eq!(application(&world, DEFAULT).account_owner(&files()), first);
}

#[test]
fn new_application_of_the_same_name_gets_its_own_bucket_which_an_undelete_does_not_hide() {
    let mut world = world_with_bucket();
    let first = delete(&mut world);

    let command = requests::deploy(&mut world, DEFAULT, &manifest_with_bucket()).unwrap();
    let job = begin(&mut world, &command, Behaviour::FailsToStart);
    assert_eq!(finish(&mut world, job), JobState::Failed);

    assert_ne!(application(&world, DEFAULT).account_owner(&files()), first);
    let command = requests::undelete(&world, DEFAULT).unwrap();
    assert_eq!(world.apply(&command).unwrap_err().code, RejectionCode::VersionState);
    assert_eq!(retained_buckets(&world.state).len(), 1);
}

/// C13
#[test]
fn application_comes_back_with_its_own_data_after_its_name_was_reused() {
    let manifest = manifest("keep: [data]", "", "");
    let mut world = World::new(68, 1);
    deploy(&mut world, DEFAULT, &manifest);
    let value = Value::Plain("first".to_owned());
    run(&mut world, |_| Ok(requests::env(DEFAULT, "OWNER", Some(value.clone()))));
    let service = application(&world, DEFAULT).services[0].name.clone();
    let first = delete(&mut world);
    let backup = world.state.final_backups()[0].backup.at;
    deploy(&mut world, DEFAULT, &manifest);
    let refusal = requests::undelete(&world, DEFAULT).unwrap_err();
    assert!(refusal.message.contains(&format!("--id {first}")), "{refusal:?}");
    let second = delete(&mut world);

    let command = undelete_by_id(&world, first).unwrap();
    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());
    let restore = backups::pending_orders(&world.state).remove(0);

    assert_eq!(restore.service, service);
    assert_eq!(restore.order.source().unwrap().at, backup);
    assert_eq!(finish(&mut world, job), JobState::Succeeded);
    assert_eq!(definition(&world, DEFAULT).variables["OWNER"], value);
    let remaining: Vec<_> = world.state.deleted_applications().iter().map(|deleted| deleted.id).collect();
    assert_eq!(remaining, [Some(second)]);
}

#[test]
fn deletion_without_a_backup_does_not_adopt_the_backup_of_a_later_application_of_the_same_name() {
    let manifest = manifest("keep: [data]", "", "");
    let mut world = World::new(69, 1);
    deploy(&mut world, DEFAULT, &manifest);
    let first = delete(&mut world);
    let backup = world.state.final_backups()[0].backup.at;
    deploy(&mut world, DEFAULT, &manifest);
    delete(&mut world);
    run(&mut world, |world| undelete_by_id(world, first));

    let deletion = DeleteWithoutBackup(DeleteApplication { application: application(&world, DEFAULT).id });
    run(&mut world, |_| Ok(Command::DeleteWithoutBackup(deletion)));
    let command = requests::undelete(&world, DEFAULT).unwrap();
    begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| !backups::pending_orders(&world.state).is_empty());

    let restore = backups::pending_orders(&world.state).remove(0);
    assert_eq!(restore.order.source().unwrap().at, backup);
}
