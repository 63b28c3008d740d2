//! The list of an application's problems: what enters it, in which order, and when it leaves.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity};
use common::api::conditions::Condition;
use common::api::standby::SlowSession;
use common::application::{ServiceSpec, VersionSpec};
use common::assignment::service_credentials;
use common::id::{ApplicationId, NodeId};
use common::instance::InstanceState;
use common::manifest::service::{ATTACHED, POSTGRES};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{AttachService, Command, RecordServices, RegisterNode, Rollback};
use pacemaker_core::records::instances::Instance;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::problems::nodes::outage_of;
use pacemaker_views::problems::onsets::Onsets;
use pacemaker_views::problems::{DatabaseCheck, Observations, problems_of};

use super::lost_data::{SHOP, lead_for, name, shop};
use super::workers::{wait_for_only_workers_of, with_worker};
use super::{files, hello, job_of};
use crate::world::{Behaviour, World};

fn observations(world: &World) -> Observations {
    Observations { now: world.now, ..Observations::default() }
}

fn problems(world: &World, application: ApplicationId) -> Vec<ApplicationProblem> {
    problems_of(&world.state, &[application], &observations(world))
}

fn kinds(problems: &[ApplicationProblem]) -> Vec<ProblemKind> {
    problems.iter().map(|problem| problem.kind).collect()
}

fn deploy_with_service(world: &mut World) -> ApplicationId {
    let job = files::deploy(world);
    world.finish(job).application
}

#[test]
fn data_without_a_copy_is_only_advice() {
    let mut world = World::new(90, 1);
    let application = deploy_with_service(&mut world);

    let found = problems(&world, application);

    assert_eq!(kinds(&found), [ProblemKind::OnlyCopy]);
    assert_eq!(found[0].severity, ProblemSeverity::Advice);
    assert_eq!(world.explain(application).lines[0], "state: running");
}

#[test]
fn key_in_the_code_is_a_problem_until_the_variable_replaces_it() {
    let mut world = World::new(90, 1);
    world.keeps_warm = false;
    let mut with_key = hello(1);
    with_key.instance_types[0].env.insert("SECRET_KEY".to_owned(), "its own".to_owned());
    let sample = format!("# {}", common::suggestions::SAMPLE_KEY_PURPOSE);
    let in_image = format!("# {}", common::suggestions::SAMPLE_KEY_IN_IMAGE);
    let pinned = "application: {plan: {pins: {\"secret key\": \"a\"}}}".to_owned();

    for (manifest, spec, is_problem) in [
        (&sample, &hello(1), true),
        (&sample, &with_key, false),
        (&pinned, &with_key, true),
        (&in_image, &with_key, true),
    ] {
        world.manifest.clone_from(manifest);

        let application = world.deploy_ok(spec).application;

        assert_eq!(kinds(&problems(&world, application)).contains(&ProblemKind::KeyInCode), is_problem, "{manifest}");
    }
}

#[test]
fn failed_deployment_is_a_problem_until_another_one_succeeds() {
    let mut world = World::new(91, 1);
    let application = world.deploy_ok(&hello(1)).application;
    assert!(problems(&world, application).is_empty());

    let (job, _) = world.deploy(&hello(1), Behaviour::FailsToStart, true).unwrap();
    let finished = world.finish(job).finished;

    let found = problems(&world, application);
    assert_eq!(kinds(&found), [ProblemKind::FailedDeployment]);
    assert_eq!((found[0].severity, found[0].at), (ProblemSeverity::Incident, finished));

    world.deploy_ok(&hello(1));
    assert!(problems(&world, application).is_empty());
}

#[test]
fn worker_that_starts_after_a_rollback_is_not_down_until_it_crashes() {
    let mut world = World::new(98, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&with_worker());
    let application = first.application;
    wait_for_only_workers_of(&mut world, second.version);

    let job = job_of(&world.apply(&Command::Rollback(Rollback { application })).unwrap());
    world.finish(job);
    wait_for_only_workers_of(&mut world, first.version);

    // The worker has a long start check.
    let is_worker =
        |instance: &&Instance| instance.version == first.version && instance.instance_type.as_str() == "work";
    let worker = world.state.instances().values().find(is_worker).unwrap().clone();
    let process = world.hearts.get_mut(&worker.node).unwrap().processes.get_mut(&worker.id).unwrap();
    process.state = InstanceState::Starting;
    process.due = world.now.after(Span::seconds(30));
    world.run_for(2_000);

    assert_eq!(world.explain(application).lines[0], "state: deploying: `work` is starting");
    assert!(problems(&world, application).is_empty());

    world.hearts.get_mut(&worker.node).unwrap().crash(worker.id, world.now, 30_000);
    world.run_for(2_000);

    assert_eq!(world.explain(application).lines[0], "state: down: no instance of `work` is running");
    assert_eq!(kinds(&problems(&world, application)), [ProblemKind::Crash]);
}

#[test]
fn crash_advises_setting_a_variable_only_if_the_output_shows_that_it_is_missing() {
    let detail_after = |output: &str| {
        let mut world = World::new(89, 1);
        let application = world.deploy_ok(&hello(1)).application;
        let instance = world.state.instances().values().next().unwrap().clone();
        let heart = world.hearts.get_mut(&instance.node).unwrap();
        heart.crash(instance.id, world.now, 30_000);
        let failure = heart.processes.get_mut(&instance.id).unwrap().failure.as_mut().unwrap();
        failure.output_tail = output.to_owned();
        world.run_for(2_000);

        let found = problems(&world, application);
        found.into_iter().find(|problem| problem.kind == ProblemKind::Crash).unwrap().detail
    };

    let of_environment = detail_after("  File \"<frozen os>\", line 679, in __getitem__\nKeyError: 'SMTP_HOST'");
    let of_dictionary = detail_after("    prices['EUR']\nKeyError: 'EUR'");

    assert_eq!(of_environment, "it Exited; the application needs SMTP_HOST: run `pm env set hello SMTP_HOST`");
    assert_eq!(of_dictionary, "it Exited");
}

#[test]
fn dead_node_is_a_problem_until_it_returns_and_names_its_applications() {
    let mut world = World::new(92, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let node = NodeId(1);
    assert_eq!(outage_of(&world.state, node), None);

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.eventually("the node is down", 5_000, |world| world.state.is_silent(node));

    let found = problems(&world, application);
    assert_eq!(kinds(&found), [ProblemKind::NodeDown]);
    assert_eq!(found[0].summary, "node 1 (node1) is down");
    assert_eq!(found[0].remedies[0].command, "pm node show 1");
    let outage = outage_of(&world.state, node).unwrap();
    assert!(outage.since.is_some() && outage.since == found[0].at);
    assert_eq!((outage.applications[0].id, outage.applications[0].state), (application, Condition::Down));

    world.hearts.get_mut(&node).unwrap().is_connected = true;
    world.eventually("the problem is over", 20_000, |world| problems(world, application).is_empty());
}

#[test]
fn dead_node_names_the_placement_rule_that_excludes_the_other_nodes() {
    let mut world = World::new(99, 2);
    let node = NodeId(2);
    let mut description = world.state.node_records()[&node].node.description.clone();
    description.zone = Some("cellar".to_owned());
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    let mut spec = hello(1);
    spec.instance_types[0].placement.zone = Some("cellar".to_owned());
    let application = world.deploy_ok(&spec).application;

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.eventually("the node is down", 5_000, |world| world.state.is_silent(node));

    let found = problems(&world, application);
    assert_eq!(kinds(&found), [ProblemKind::NodeDown]);
    for part in ["no other node can run `web`", "`placement` requires cellar", "add one that matches `placement`"] {
        assert!(found[0].detail.contains(part), "{part} is missing in {found:?}");
    }
}

#[test]
fn full_disk_comes_before_a_failed_deployment() {
    let mut world = World::new(93, 1);
    let application = world.deploy_ok(&hello(1)).application;
    let (job, _) = world.deploy(&hello(1), Behaviour::FailsToStart, true).unwrap();
    world.finish(job);
    let with_free = |bytes: u64| {
        let observed = Observations { free_disk: [(NodeId(1), bytes)].into(), ..observations(&world) };
        problems_of(&world.state, &[application], &observed)
    };

    let full = with_free(1 << 20);

    assert_eq!(kinds(&full), [ProblemKind::FullDisk, ProblemKind::FailedDeployment]);
    assert_eq!(full[0].severity, ProblemSeverity::Outage);
    assert_eq!(with_free(100 << 20)[0].summary, "the disk of node 1 (node1) is nearly full");
    assert_eq!(kinds(&with_free(1 << 30)), [ProblemKind::FailedDeployment]);
}

#[test]
fn full_disk_keeps_the_time_of_its_first_sighting_until_it_has_space() {
    let mut world = World::new(97, 1);
    let applications = [world.deploy_ok(&hello(1)).application];
    let mut onsets = Onsets::default();
    let mut time_of_problem = |now: u64, free: Option<u64>| {
        let free_disk = free.map(|bytes| (NodeId(1), bytes)).into_iter().collect();
        let observed = Observations { now: Timestamp(now), free_disk, ..Observations::default() };
        let mut found = problems_of(&world.state, &applications, &observed);
        onsets.add_times(&applications, &mut found, &observed);
        found.first().and_then(|problem| problem.at)
    };

    assert_eq!(time_of_problem(1, Some(0)), Some(Timestamp(1)));
    assert_eq!(time_of_problem(2, None), None);
    assert_eq!(time_of_problem(3, Some(0)), Some(Timestamp(1)));
    assert_eq!(time_of_problem(4, Some(1 << 30)), None);
    assert_eq!(time_of_problem(5, Some(0)), Some(Timestamp(5)));
}

/// G15
#[test]
fn lock_names_the_head_of_the_queue_once_a_query_has_waited() {
    let mut world = World::new(94, 1);
    let application = deploy_with_service(&mut world);
    let session = |process, seconds, blocked_by: &[i32]| SlowSession {
        process,
        duration: Span::seconds(seconds),
        is_idle: blocked_by.is_empty(),
        blocked_by: blocked_by.to_vec(),
        query: "LOCK orders".to_owned(),
    };
    let lock_among = |sessions: Vec<SlowSession>| {
        let databases = [((application, "uploads".parse().unwrap()), DatabaseCheck::Sessions(sessions))].into();
        let found = problems_of(&world.state, &[application], &Observations { databases, ..observations(&world) });
        found.into_iter().find(|problem| problem.kind == ProblemKind::Lock)
    };

    let queue = lock_among(vec![session(8, 30, &[7]), session(9, 20, &[8]), session(7, 1, &[])]).unwrap();

    assert_eq!(queue.remedies[0].command, "pm service end-session hello uploads 7");
    assert_eq!(queue.at, Some(world.now.before(Span::seconds(30))));
    assert_eq!(lock_among(vec![session(7, 60, &[]), session(8, 1, &[7])]), None);
}

#[test]
fn explanation_of_a_healthy_application_leaves_out_its_stopped_releases() {
    let mut world = World::new(95, 1);
    let application = world.deploy_ok(&hello(1)).application;
    for _ in 0..3 {
        world.deploy_ok(&hello(1));
    }
    world.run_for(10_000);

    let lines = world.explain(application).lines;

    assert_eq!(lines[0], "state: running");
    assert!(!lines.iter().any(|line| line.starts_with("release 1 ") || line.starts_with("release 2 ")), "{lines:?}");
}

#[test]
fn attached_database_that_is_down_does_not_name_its_owner() {
    let (mut world, spec) = shop(96, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    let application = world.deploy_ok(&VersionSpec { application: "reports".parse().unwrap(), ..hello(1) }).application;
    let service = ServiceSpec { plugin: ATTACHED.parse().unwrap(), ..spec.services[0].clone() };
    let credentials = service_credentials(std::slice::from_ref(&service));
    let belongs_to = Some(ServiceReference { application: SHOP, service: name() });
    let attach = AttachService { application, name: name(), service: Some(service), belongs_to };
    let job = job_of(&world.apply(&Command::AttachService(attach)).unwrap());
    world.apply(&Command::RecordServices(RecordServices { job, credentials })).unwrap();
    world.finish(job);

    let node = world.state.server_of(SHOP, &name()).unwrap().data_node.unwrap();
    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.eventually("the database is down", 20_000, |world| {
        kinds(&problems(world, application)).contains(&ProblemKind::DatabaseDown)
    });

    let names_owner = |id| format!("{:?}", problems(&world, id)).contains(spec.application.as_str());
    assert!(names_owner(SHOP));
    assert!(!names_owner(application), "{:?}", problems(&world, application));
}
