//! Releases with a share of the visitors.

use common::api::VersionState;
use common::application::{ReleaseSpec, ShellScript, VersionSpec};
use common::job::JobState;
use common::time::Span;
use pacemaker_core::command::{AbortJob, Command, PromoteVersion, Scale, WeighVersion};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::routes::table;

use super::workers::{wait_for_only_workers_of, with_worker};
use super::{job_of, state_of};
use crate::generators::{exclusive_type, version_spec};
use crate::world::{Behaviour, World};

/// Deploys a version twice, and promotes only the first.
fn two_releases(spec: &VersionSpec) -> (World, VersionTarget, VersionTarget) {
    let mut world = World::new(490, 2);
    let first = world.deploy_ok(spec);
    let (job, second) = world.deploy(spec, Behaviour::Good, false).unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    (world, first, second)
}

fn set_weight(target: VersionTarget) -> Command {
    Command::WeighVersion(WeighVersion { target, percent: 5 })
}

fn complete(world: &mut World, command: &Command) {
    let job = job_of(&world.apply(command).unwrap());
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

fn has_weight(world: &World) -> bool {
    table::routes(&world.state).routes.values().any(|route| route.weighted.is_some())
}

#[test]
fn workers_of_a_release_with_a_weight_wait_for_its_promotion() {
    let (mut world, first, second) = two_releases(&with_worker());

    complete(&mut world, &set_weight(second));
    wait_for_only_workers_of(&mut world, first.version);
    assert!(has_weight(&world));

    complete(&mut world, &Command::PromoteVersion(PromoteVersion(second)));
    wait_for_only_workers_of(&mut world, second.version);
    assert!(!has_weight(&world));
}

#[test]
fn a_release_gets_no_visitors_before_its_migration() {
    let script = ShellScript { commands: vec!["migrate".to_owned()] };
    let release = ReleaseSpec { script, instance_type: None, timeout: Span::seconds(60), env: [].into() };
    let (mut world, _, second) = two_releases(&VersionSpec { release: Some(release), ..with_worker() });

    let job = job_of(&world.apply(&set_weight(second)).unwrap());
    assert!(!has_weight(&world));
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    assert_eq!(world.state.applications()[&second.application].rules.trial, None);

    complete(&mut world, &set_weight(second));
    assert!(has_weight(&world));
}

#[test]
fn another_deployment_stops_the_release_with_a_weight() {
    let (mut world, _, second) = two_releases(&with_worker());
    complete(&mut world, &set_weight(second));

    world.deploy_ok(&with_worker());

    assert!(!has_weight(&world));
    assert_eq!(state_of(&world, second), VersionState::Ready);
}

#[test]
fn an_exclusive_type_cannot_have_a_weight() {
    let (mut world, _, second) = two_releases(&version_spec("shop", vec![exclusive_type("web", 1)]));

    let refused = world.apply(&set_weight(second)).unwrap_err();

    assert!(refused.to_string().contains("`web` is exclusive"), "{refused}");
}

#[test]
fn a_release_with_a_weight_is_scaled_with_the_current_one() {
    let (mut world, _, second) = two_releases(&with_worker());
    complete(&mut world, &set_weight(second));

    let quantities = [("web".parse().unwrap(), 3)].into();
    world.apply(&Command::Scale(Scale { application: second.application, quantities })).unwrap();

    world.eventually("the release has three backends", 5_000, |world| {
        table::routes(&world.state)
            .routes
            .into_values()
            .filter_map(|route| route.weighted)
            .any(|weighted| weighted.route.backends.len() == 3)
    });
}
