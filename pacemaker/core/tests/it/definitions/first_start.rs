//! Deployments that observe their start. These tests play the leader's duty.

use std::collections::BTreeSet;

use common::application::keep;
use common::id::JobId;
use common::job::{JobState, StepName};
use common::manifest::runtime::IMAGE;
use common::public_url::RouterPorts;
use pacemaker_core::command::{AbortJob, Command, ContinueFirstStart, Restart, Rollback, Scale};
use pacemaker_core::lookups::jobs;
use pacemaker_core::lookups::kept_paths::due_search;
use pacemaker_core::procedures::first_start::Remedy;
use pacemaker_views::applications::view::job_view;
use pacemaker_views::kept_paths;
use pacemaker_views::procedures::first_start;

use super::{
    DEFAULT, application, begin, definition, deploy, manifest, processes, requests, serve, serve_until, type_name,
    world_offering,
};
use crate::world::{Behaviour, World};

fn cluster() -> World {
    world_offering(71, IMAGE, &["1", "network"])
}

fn begin_first(world: &mut World, line: &str, behaviour: Behaviour) -> JobId {
    let command = requests::deploy(world, DEFAULT, &manifest(&format!("observe: true\n  {line}"), "", "")).unwrap();
    begin(world, &command, behaviour)
}

/// Lets the instances report that they have created `notes.db`.
fn report_database(world: &mut World) {
    let reports = world.reports.hearts.values_mut().flat_map(|heart| &mut heart.report.instances);
    for usage in reports.flat_map(|report| &mut report.usage) {
        usage.new_databases = vec!["notes.db".to_owned()];
    }
}

/// One step of the cluster, and of the duty. Every first release creates a database.
fn observe(world: &mut World, job: JobId) {
    serve(world);

    let due_visit = first_start::due_visit(&world.state, job)
        .filter(|due| kept_paths::has_reports_of(&world.state, due.application, &world.reports));
    let command = first_start::correction(&world.state, job).or_else(|| {
        let due = due_visit?;
        report_database(world);
        let created = kept_paths::created_paths(&world.state, due.application, &BTreeSet::new(), &world.reports);
        let remedy = if due.keeps { created.map(Remedy::Keep) } else { None };
        Some(ContinueFirstStart { job, findings: Vec::new(), remedy })
    });

    if let Some(command) = command {
        world.apply(&Command::ContinueFirstStart(command.clone())).unwrap();
        assert!(world.apply(&Command::ContinueFirstStart(command)).is_err(), "it is done only once");
    }
}

/// Observes a job until it ends, and returns its findings.
fn finish_observed(world: &mut World, job: JobId) -> String {
    for _ in 0..3_000 {
        if world.job(job).state.is_final() {
            let view = job_view(&world.state, job, RouterPorts::plain(80)).unwrap();
            return format!("{:?}", view.story.findings);
        }
        observe(world, job);
    }
    panic!("stuck: {:#?}", jobs::jobs(&world.state, None, None, 3));
}

fn kept_paths(world: &World) -> String {
    keep::describe(definition(world, DEFAULT).kept_paths())
}

#[test]
fn one_job_corrects_the_port_and_keeps_the_database() {
    let mut world = cluster();
    let job = begin_first(&mut world, "", Behaviour::ListensElsewhere);

    let findings = finish_observed(&mut world, job);

    let job = world.job(job);
    assert!(job.steps.iter().all(|step| step.state == JobState::Succeeded), "{job:#?} {findings}");
    assert_eq!((job.state, job.parts.len(), job.version_number.0), (JobState::Succeeded, 2, 3));
    assert_eq!(definition(&world, DEFAULT).overrides[&type_name("web")]["port"], "3000");
    assert_eq!(kept_paths(&world), "`notes.db`");
    assert!(findings.contains("with port 3000") && findings.contains("keeping `notes.db`"), "{findings}");
}

#[test]
fn database_of_the_release_commands_is_kept_before_they_run_again() {
    let mut world = cluster();
    let job = begin_first(&mut world, "release: {commands: [migrate]}", Behaviour::MigratesUnkeptDatabase);

    let findings = finish_observed(&mut world, job);

    assert_eq!(world.job(job).state, JobState::Succeeded, "{findings}");
    let retry = world.job(world.job(job).parts[0]);
    assert!(retry.steps.iter().any(|step| step.name == StepName::Release), "{retry:#?}");
    assert_eq!(kept_paths(&world), "`db.sqlite3`, `notes.db`");
}

#[test]
fn failure_without_a_remedy_is_that_of_the_deployment() {
    let mut world = cluster();
    let job = begin_first(&mut world, "", Behaviour::FailsToStart);

    finish_observed(&mut world, job);

    let job = world.job(job);
    let failure = job.failure.as_ref().unwrap();
    assert_eq!((failure.step, failure.output_tail.as_str()), (StepName::Healthy, "last words"));
    assert!(job.parts.is_empty() && application(&world, DEFAULT).busy_with().is_none());
}

#[test]
fn only_a_first_start_is_corrected() {
    let mut world = cluster();
    let first = begin_first(&mut world, "", Behaviour::Good);
    finish_observed(&mut world, first);
    let job = begin_first(&mut world, "", Behaviour::ListensElsewhere);

    finish_observed(&mut world, job);

    assert_eq!((world.job(job).state, world.job(job).parts.len()), (JobState::Failed, 0));
}

/// Runs a job whose search finds `notes.db`, which no report has mentioned.
fn run_with_database(world: &mut World, command: &Command) {
    let job = begin(world, command, Behaviour::Good);
    serve_until(world, |world| due_search(&world.state, job).is_some() || world.job(job).state.is_final());
    world.answer_searches(Some(&["notes.db".to_owned().try_into().unwrap()]));
    serve_until(world, |world| world.job(job).state.is_final());
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

fn run(world: &mut World, command: &Command) {
    let job = begin(world, command, Behaviour::Good);
    serve_until(world, |world| world.job(job).state.is_final());
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

fn unobserved_deployment(world: &mut World) -> Command {
    let request = requests::upload(world, DEFAULT, &manifest("", "", ""));
    requests::derive_unobserved(world, &request)
}

fn cluster_with_two_releases() -> World {
    let mut world = cluster();
    for _ in 0..2 {
        let command = unobserved_deployment(&mut world);
        run(&mut world, &command);
    }
    world
}

/// D1
#[test]
fn every_change_keeps_a_late_database_once() {
    for change in ["deploy", "restart", "rollback"] {
        let mut world = cluster_with_two_releases();
        let id = application(&world, DEFAULT).id;
        let (writer, _) = processes(&world, DEFAULT, "web").pop_first().unwrap();
        let command = match change {
            "deploy" => unobserved_deployment(&mut world),
            "restart" => Command::Restart(Restart { application: id }),
            _ => Command::Rollback(Rollback { application: id }),
        };

        run_with_database(&mut world, &command);
        let again = unobserved_deployment(&mut world);
        run_with_database(&mut world, &again);

        assert_eq!(kept_paths(&world), "`notes.db`", "{change}");
        let carry_over = &application(&world, DEFAULT).carry_over;
        assert!(carry_over.writers.contains(&writer), "{change}");
    }
}

#[test]
fn database_is_kept_on_its_node_after_scaling_to_zero() {
    let mut world = cluster_with_two_releases();
    let (writer, _) = processes(&world, DEFAULT, "web").pop_first().unwrap();
    let node = world.state.instances()[&writer].node;
    let scale = Scale { application: application(&world, DEFAULT).id, quantities: [(type_name("web"), 0)].into() };
    world.apply(&Command::Scale(scale)).unwrap();
    serve_until(&mut world, |world| !world.state.instances().contains_key(&writer));
    let command = unobserved_deployment(&mut world);

    run_with_database(&mut world, &command);

    assert_eq!(kept_paths(&world), "`notes.db`");
    assert_eq!(application(&world, DEFAULT).data_node, Some(node));
}

#[test]
fn job_warns_and_continues_if_a_node_does_not_answer_the_search() {
    let mut world = cluster_with_two_releases();
    let command = unobserved_deployment(&mut world);
    let job = begin(&mut world, &command, Behaviour::Good);
    serve_until(&mut world, |world| due_search(&world.state, job).is_some());

    world.answer_searches(None);

    assert!(finish_observed(&mut world, job).contains("could not search"));
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

#[test]
fn manifest_without_the_key_is_not_observed() {
    let mut world = cluster();

    deploy(&mut world, DEFAULT, &manifest("", "", ""));

    let jobs = format!("{:?}", jobs::jobs(&world.state, None, None, 3));
    assert!(!jobs.contains("Observe"), "{jobs}");
}

#[test]
fn first_start_ends_whenever_it_is_aborted_or_its_leader_changes() {
    for is_aborted in [false, true] {
        for steps in 0.. {
            let mut world = cluster();
            let job = begin_first(&mut world, "", Behaviour::ListensElsewhere);
            for _ in 0..steps {
                observe(&mut world, job);
            }
            if world.job(job).state.is_final() {
                break;
            }

            if is_aborted {
                world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
            } else {
                world.elect();
            }

            finish_observed(&mut world, job);
            let has_succeeded = world.job(job).state == JobState::Succeeded;
            assert_eq!(has_succeeded, application(&world, DEFAULT).current.is_some(), "after {steps} steps");
            assert!(is_aborted || kept_paths(&world) == "`notes.db`", "after {steps} steps");
            serve_until(&mut world, |world| {
                application(world, DEFAULT).busy_with().is_none()
                    && (!has_succeeded || !processes(world, DEFAULT, "web").is_empty())
            });
        }
    }
}
