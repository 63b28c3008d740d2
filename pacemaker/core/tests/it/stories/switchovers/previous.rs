//! The previous release stops at the switch, and runs again only for a short comparison or a rollback.

use common::application::{Program, VersionSpec};
use common::id::ApplicationId;
use common::job::JobState;
use common::protocol::ProtocolVersion;
use pacemaker_core::command::{Command, FailRelease, PromoteVersion, StartBaseline};
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::records::health::{ReleaseWatch, Symptom};
use pacemaker_core::records::users::Author;
use pacemaker_core::releases::warm::{COMPARISON_PERIOD, is_baseline_starting};
use pacemaker_views::health::watch::counter_checks;

use super::rollbacks::settled_processes;
use crate::stories::workers::with_worker;
use crate::stories::{hello, job_of};
use crate::world::{Behaviour, SETTINGS, STEP, World};

/// A world in which a second release has just become current, without `keep_warm`.
fn after_switch(protocol: ProtocolVersion, spec: &VersionSpec) -> (World, ApplicationId) {
    let mut world = World::with_protocol(protocol, 110, 1);
    world.keeps_warm = false;
    world.deploy_ok(spec);
    let application = world.deploy_ok(spec).application;
    (world, application)
}

/// Like [`after_switch`], with a watch of the second release, which only a user's change begins.
fn watched() -> (World, ApplicationId, ReleaseWatch) {
    let mut world = World::new(111, 1);
    world.keeps_warm = false;
    world.deploy_ok(&with_worker());
    let (job, second) = world.deploy(&with_worker(), Behaviour::Good, false).unwrap();
    world.finish(job);

    let author = Author { name: "laura".to_owned(), address: None };
    let promote = Command::PromoteVersion(PromoteVersion(second)).with_key("promote").with_author(Some(author));
    let job = job_of(&world.apply(&promote).unwrap());
    world.finish(job);
    world.run_for(500);

    let application = second.application;
    let watch = watch_of(&world.state, application).unwrap();
    (world, application, watch)
}

fn start_baseline(application: ApplicationId, watch: ReleaseWatch) -> Command {
    Command::StartBaseline(StartBaseline { application, watch, symptom: Symptom::Errors })
}

/// S20
#[test]
fn previous_release_stops_unless_it_only_serves_files() {
    let mut site = hello(1);
    site.instance_types[0].runtime.program = Program::Static { document_root: "public".to_owned() };

    for (protocol, spec, is_warm) in [
        (ProtocolVersion::CURRENT, hello(1), false),
        (ProtocolVersion::CURRENT, site.clone(), true),
        (ProtocolVersion::CURRENT, VersionSpec { stops_previous_release: true, ..site }, false),
        (ProtocolVersion::PREVIOUS, hello(1), true),
    ] {
        let (world, application) = after_switch(protocol, &spec);

        assert_eq!(world.state.applications()[&application].warm.is_some(), is_warm, "{protocol:?} {spec:?}");
    }
}

#[test]
fn failing_release_is_rolled_back_after_a_comparison_with_the_stopped_release() {
    let (mut world, application, watch) = watched();
    assert!(counter_checks(&world.state, application, &world.reports).is_empty());

    world.apply(&start_baseline(application, watch)).unwrap();
    assert!(is_baseline_starting(&world.state, &world.state.applications()[&application]));
    assert_eq!(settled_processes(&mut world), ["r1 web", "r2 web", "r2 work"]);
    assert_eq!(counter_checks(&world.state, application, &world.reports).len(), 1);
    let failed = FailRelease { application, watch, reason: "its requests fail".to_owned() };
    world.apply(&Command::FailRelease(failed)).unwrap();

    let job = world.state.applications()[&application].job.unwrap();
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert_eq!(settled_processes(&mut world), ["r1 web", "r1 work"]);
}

#[test]
fn release_that_was_started_for_a_comparison_stops_again() {
    let (mut world, application, watch) = watched();

    world.apply(&start_baseline(application, watch)).unwrap();
    world.run_for(COMPARISON_PERIOD.0 + 1_000);

    assert_eq!(settled_processes(&mut world), ["r2 web", "r2 work"]);
}

#[test]
fn stopped_release_is_not_started_after_the_watch_window() {
    let (mut world, application, watch) = watched();

    world.run_for(SETTINGS.watch_window.0 + STEP);

    assert_eq!(watch_of(&world.state, application), None);
    assert!(world.apply(&start_baseline(application, watch)).is_err());
}
