//! What a deployment does to the crons of the version before it.

use pacemaker_core::command::{Command, DeleteApplication, Deploy};
use pacemaker_core::records::crons::RunPhase;
use pacemaker_views::crons::views;

use crate::crons::world::{CronWorld, HOUR, MINUTE, SECOND, START, cron, with_crons};

#[test]
fn new_slots_go_to_the_new_release_and_none_is_lost_in_the_switch() {
    let mut world = CronWorld::new(1);
    let spec = with_crons("hello", vec![cron("tick", "* * * * *"), cron("old", "* * * * *")]);
    let application = world.deploy(&spec);
    world.run_for(20 * SECOND);
    // A slot passes while the new version becomes current.
    world.sleep_for(15 * SECOND);

    world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *"), cron("new", "* * * * *")]));
    world.run_for(MINUTE);

    let first = START + 30 * SECOND;
    assert_eq!(world.called_slots("tick"), [first, first + MINUTE]);
    assert!(world.calls.iter().all(|call| call.version.0 == 2));
    assert_eq!(world.called_slots("new"), [first + MINUTE]);
    assert_eq!(world.called_slots("old"), Vec::<u64>::new());
    let names: Vec<String> =
        views::crons(&world.state, application, world.wall()).unwrap().iter().map(common::api::CronView::key).collect();
    assert_eq!(names, ["web/new", "web/tick"]);
}

#[test]
fn request_to_the_old_release_finishes_and_is_not_retried_if_its_cron_is_gone() {
    let mut world = CronWorld::new(1);
    let mut old = cron("old", "* * * * *");
    old.retries = 3;
    let application = world.deploy(&with_crons("hello", vec![old]));
    world.duration = (20 * SECOND, 20 * SECOND);
    world.fails_one_in = 1;
    world.run_for(40 * SECOND);

    world.deploy(&with_crons("hello", vec![cron("new", "@yearly")]));
    assert_eq!(world.phases(application, "old"), [RunPhase::Running]);
    world.run_for(5 * MINUTE);

    assert_eq!(world.phases(application, "old"), [RunPhase::Failed]);
    assert_eq!(world.called_slots("old").len(), 1);
}

#[test]
fn retries_removed_by_the_new_release_are_not_attempted() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    tick.retries = 10;
    let application = world.deploy(&with_crons("hello", vec![tick.clone()]));
    world.fails_one_in = 1;
    world.run_for(HOUR - 20 * SECOND);
    let call_count = world.calls.len();
    assert!(matches!(world.phases(application, "tick")[..], [RunPhase::Backoff { .. }]));

    tick.retries = 0;
    world.deploy(&with_crons("hello", vec![tick]));
    world.run_for(10 * MINUTE);

    assert_eq!(world.calls.len(), call_count);
    let run = &world.runs(application, "tick")[0];
    assert_eq!(run.phase, RunPhase::Failed);
    assert!(run.words.contains("fewer retries"), "{run:?}");
}

#[test]
fn retries_added_by_the_new_release_do_not_apply_to_older_runs() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "0 * * * *");
    let application = world.deploy(&with_crons("hello", vec![tick.clone()]));
    world.fails_one_in = 1;
    world.duration = (MINUTE, MINUTE);
    world.run_for(HOUR - 20 * SECOND);
    assert_eq!(world.phases(application, "tick"), [RunPhase::Running]);

    tick.retries = 3;
    world.deploy(&with_crons("hello", vec![tick]));
    world.run_for(10 * MINUTE);

    assert_eq!(world.phases(application, "tick"), [RunPhase::Failed]);
    assert_eq!(world.calls.len(), 1);
}

#[test]
fn repeated_deployment_is_idempotent_even_with_a_different_cron_key() {
    let mut world = CronWorld::new(1);
    let deploy = |digit: &str| {
        let command = Command::Deploy(Deploy {
            workspace: "default".parse().unwrap(),
            spec: Box::new(with_crons("hello", vec![cron("tick", "@daily")])),
            manifest: String::new(),
            source: crate::generators::package("source").digest,
            promote: true,
            cron_key: Some(common::secret::Secret::new(digit.repeat(64))),
            revision: None,
            origin: None,
            package: None,
            settings_of: None,
            secrets: std::collections::BTreeMap::new(),
            backs_up: false,
        });
        command.with_key("again")
    };

    let first = world.apply(&deploy("a")).unwrap();
    let second = world.apply(&deploy("b")).unwrap();

    assert_eq!(first, second);
    let application = world.state.applications().values().next().unwrap();
    let key = application.cron_key.as_ref().unwrap();
    assert_eq!(key.reveal(), "a".repeat(64));
    assert!(!format!("{:?}", deploy("c")).contains("cccc"));
}

#[test]
fn crons_of_a_deleted_application_stop_firing_and_are_removed() {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "* * * * *");
    tick.retries = 3;
    let application = world.deploy(&with_crons("hello", vec![tick]));
    world.duration = (20 * SECOND, 20 * SECOND);
    world.run_for(35 * SECOND);
    assert_eq!(world.phases(application, "tick"), [RunPhase::Running]);

    world.apply(&Command::DeleteApplication(DeleteApplication { application })).unwrap();
    world.settle();
    assert!(world.state.applications().is_empty());
    world.run_for(5 * MINUTE);

    assert_eq!(world.called_slots("tick").len(), 1);
    assert!(views::crons(&world.state, application, world.wall()).is_none());
}
