//! Packages go when nothing needs them, and never before.

use std::collections::BTreeSet;

use common::digest::{Digest, PackageReference};
use common::id::WorkspaceStub;
use common::parts::PartList;
use common::rights::UserRole;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{
    Command, CommitPackage, CommitParts, CreateToken, Deploy, ForgetPackages, Outcome, RejectionCode, Restart, Rollback,
};
use pacemaker_core::invariants;
use pacemaker_core::limits::PACKAGE_GRACE;
use pacemaker_core::packages::stored::unused_packages;
use pacemaker_core::records::users::{Author, Scope};
use pacemaker_core::users::holder;
use pacemaker_views::packages::stored::may_use_package;

use crate::generators::package;
use crate::machine::Machine;
use crate::world::World;

use super::hello;

#[test]
fn only_unused_packages_are_removed_after_their_grace_period() {
    let mut machine = Machine::new();
    let source = package("source");
    let built = package("built");
    let forget = Command::ForgetPackages(ForgetPackages {
        digests: BTreeSet::from([source.digest.clone(), built.digest.clone()]),
    });
    let started = machine.now;
    machine.apply(&deployment(&source.digest)).unwrap();
    machine.now = started.after(PACKAGE_GRACE);
    machine.apply(&forget).unwrap();
    assert!(machine.state.has_package(&built.digest), "within its grace");

    machine.now = later(machine.now);
    assert_eq!(unused_packages(&machine.state, machine.now), BTreeSet::from([built.digest.clone()]));
    machine.apply(&forget).unwrap();

    assert!(machine.state.has_package(&source.digest), "a version needs it");
    assert!(!machine.state.has_package(&built.digest));
    let refusal = machine.apply(&deployment(&built.digest)).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::PackageNotFound);
    assert_eq!(invariants::invariants(&machine.state), Vec::<String>::new());
}

#[test]
fn requesting_a_package_again_restarts_its_grace_period() {
    let mut machine = Machine::new();
    let built = package("built");
    machine.now = later(machine.now.after(PACKAGE_GRACE));
    machine.apply(&Command::CommitPackage(CommitPackage { package: built.clone() })).unwrap();

    machine.now = machine.now.after(PACKAGE_GRACE);

    let unused = unused_packages(&machine.state, machine.now);
    assert!(!unused.contains(&built.digest), "{unused:?}");
}

#[test]
fn packages_are_accessible_only_to_uploaders_and_readers_of_their_application() {
    let mut world = World::new(30, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let versions = &world.state.applications()[&application].versions;
    let deployed = versions.values().next().unwrap().source.digest.clone();
    for (name, role, scope) in [
        ("reads", UserRole::Developer, Scope::Application(application)),
        ("looks", UserRole::Viewer, Scope::Cluster),
        ("everywhere", UserRole::Developer, Scope::Cluster),
    ] {
        let hash = Digest::of(name.as_bytes());
        let token = Command::CreateToken(CreateToken {
            name: name.to_owned(),
            hash,
            role,
            scope,
            other_workspaces: BTreeSet::new(),
            domains_only: false,
            expires: None,
            owner: None,
        });
        world.apply(&token).unwrap();
    }

    let new = package("new");
    let commit = Command::CommitPackage(CommitPackage { package: new.clone() });
    let author = Author { name: "looks".to_owned(), address: None };
    world.apply(&commit.clone().with_key("1").with_author(Some(author))).unwrap();
    // A second commit resets the package's age, but the first uploader is still remembered.
    world.apply(&commit).unwrap();

    for (name, may_use_deployed, may_use_new) in
        [("reads", true, false), ("looks", false, true), ("everywhere", true, true)]
    {
        let holder = holder::holder(&world.state, Digest::of(name.as_bytes()).as_str()).unwrap();
        let may_use = |digest| may_use_package(&world.state, &holder, digest);
        assert_eq!(may_use(&deployed), may_use_deployed, "{name}");
        assert_eq!(may_use(&new.digest), may_use_new, "{name}");
    }
}

#[test]
fn part_stays_as_long_as_a_needed_or_awaited_list_has_it() {
    let mut world = World::new(30, 1);
    let deployed = commit_list(&mut world, &["libraries", "code 1"]);
    world.apply(&deployment(&deployed)).unwrap();
    let awaited = commit_list(&mut world, &["libraries", "code 2"]);
    let unused_part = package("code 2").digest;
    assert!(unused_packages(&world.state, world.now).is_empty());

    world.now = later(world.now.after(PACKAGE_GRACE));
    assert_eq!(unused_packages(&world.state, world.now), BTreeSet::from([awaited.clone(), unused_part.clone()]));
    let digests = BTreeSet::from([unused_part, package("libraries").digest]);
    world.apply(&Command::ForgetPackages(ForgetPackages { digests })).unwrap();

    assert!(!world.state.has_package(&awaited), "a list does not outlive its part");
    assert_eq!(world.state.parts_of(&deployed).iter().filter(|part| world.state.has_package(part)).count(), 2);
    assert_eq!(invariants::invariants(&world.state), Vec::<String>::new());
}

#[test]
fn list_with_a_missing_part_or_another_list_is_refused() {
    let mut world = World::new(30, 1);
    let digest = commit_list(&mut world, &["code"]);
    let nested = PackageReference { digest, size: 4 };

    for (parts, code) in [
        (vec![package("missing")], RejectionCode::PackageNotFound),
        (vec![nested], RejectionCode::Invalid),
        (Vec::new(), RejectionCode::Invalid),
    ] {
        let refusal = world.apply(&Command::CommitParts(CommitParts { list: PartList { parts } })).unwrap_err();

        assert_eq!(refusal.code, code);
    }
}

#[test]
fn part_keeps_its_time_only_while_each_release_has_it() {
    let mut world = World::new(30, 1);

    let times = ["first", "second", "first"].map(|code| {
        world.now = world.now.after(Span::seconds(1));
        let source = commit_list(&mut world, &["libraries", code]);
        let Ok(Outcome::Job { job, application, version }) = world.apply(&deployment(&source)) else {
            panic!("a deployment makes a job");
        };
        world.finish(job);
        world.state.applications()[&application].versions[&version].part_times.clone()
    });

    assert!(times.iter().all(|release| release[0] == times[0][0]), "{times:?}");
    assert!(times[0][1] < times[1][1] && times[1][1] < times[2][1], "{times:?}");
}

#[test]
fn reverted_part_gets_a_new_time_after_a_restart_of_the_release_that_had_it() {
    let mut world = World::new(30, 1);
    let deploy = |world: &mut World, code: &str| {
        world.now = world.now.after(Span::seconds(1));
        let source = commit_list(world, &["libraries", code]);
        let Ok(Outcome::Job { job, application, version }) = world.apply(&deployment(&source)) else {
            panic!("a deployment makes a job");
        };
        world.finish(job);
        (application, world.state.applications()[&application].versions[&version].part_times.clone())
    };
    deploy(&mut world, "first");
    let (application, second) = deploy(&mut world, "second");
    for command in [Command::Rollback(Rollback { application }), Command::Restart(Restart { application })] {
        let Ok(Outcome::Job { job, .. }) = world.apply(&command) else { panic!("{command:?} makes a job") };
        world.finish(job);
    }

    let (_, reverted) = deploy(&mut world, "first");

    assert_eq!(reverted[0], second[0]);
    assert!(reverted[1] > second[1], "{reverted:?} after {second:?}");
}

/// Uploads parts with these contents, and returns the digest of their list.
fn commit_list(world: &mut World, contents: &[&str]) -> Digest {
    let list = PartList { parts: contents.iter().map(|content| world.upload(content)).collect() };
    let digest = list.reference().digest;
    world.apply(&Command::CommitParts(CommitParts { list })).unwrap();
    digest
}

fn later(time: Timestamp) -> Timestamp {
    time.after(Span(1))
}

fn deployment(source: &Digest) -> Command {
    Command::Deploy(Deploy {
        workspace: WorkspaceStub::parse("default").unwrap(),
        spec: Box::new(hello(1)),
        manifest: String::new(),
        source: source.clone(),
        promote: true,
        cron_key: None,
        revision: None,
        origin: None,
        package: None,
        settings_of: None,
        secrets: std::collections::BTreeMap::new(),
        backs_up: false,
    })
}
