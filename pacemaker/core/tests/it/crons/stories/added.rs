//! Crons that are added by command.

use common::id::ApplicationId;
use pacemaker_core::command::{AddCron, Command, RejectionCode, RemoveCron};
use pacemaker_core::invariants::crons::active_cron_runs;
use pacemaker_views::crons::views;

use crate::crons::world::{CronWorld, MINUTE, SECOND, START, cron, with_crons};

fn add(application: ApplicationId, name: &str, runspec: &str) -> Command {
    Command::AddCron(AddCron { application, instance_type: None, spec: Box::new(cron(name, runspec)) })
}

fn remove(application: ApplicationId, name: &str) -> Command {
    let cron = name.to_owned();
    Command::RemoveCron(RemoveCron { application, cron })
}

#[test]
fn added_cron_runs_across_deployments_until_it_is_removed() {
    let mut world = CronWorld::new(1);
    let spec = with_crons("hello", Vec::new());
    let application = world.deploy(&spec);

    world.apply(&add(application, "tick", "* * * * *")).unwrap();
    world.run_for(MINUTE);
    world.deploy(&spec);
    world.run_for(MINUTE);
    world.apply(&remove(application, "tick")).unwrap();
    world.run_for(2 * MINUTE);

    let first = START + 30 * SECOND;
    assert_eq!(world.called_slots("tick"), [first, first + MINUTE]);
    assert_eq!(views::crons(&world.state, application, world.wall()), Some(vec![]));
}

#[test]
fn added_cron_overrides_a_later_one_of_the_manifest_until_it_is_removed() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", Vec::new()));
    world.apply(&add(application, "tick", "@yearly")).unwrap();

    world.deploy(&with_crons("hello", vec![cron("tick", "* * * * *")]));
    world.run_for(3 * MINUTE);
    world.apply(&remove(application, "web/tick")).unwrap();
    world.run_for(MINUTE);

    assert_eq!(world.called_slots("tick"), [START + 30 * SECOND + 3 * MINUTE]);
    assert_eq!(world.runs(application, "tick").len(), 1);
}

#[test]
fn cron_of_the_manifest_is_neither_replaced_nor_removed() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", vec![cron("tick", "@daily")]));

    let added = world.apply(&add(application, "tick", "@hourly"));
    let removed = world.apply(&remove(application, "tick"));

    assert_eq!(added.unwrap_err().code, RejectionCode::Invalid);
    assert_eq!(removed.unwrap_err().code, RejectionCode::CronNotFound);
}

#[test]
fn run_in_progress_finishes_after_its_cron_is_removed() {
    let mut world = CronWorld::new(1);
    let application = world.deploy(&with_crons("hello", Vec::new()));
    world.apply(&add(application, "tick", "* * * * *")).unwrap();
    world.duration = (20 * SECOND, 20 * SECOND);
    world.run_for(40 * SECOND);

    world.apply(&remove(application, "tick")).unwrap();
    world.run_for(2 * MINUTE);

    assert_eq!(world.called_slots("tick").len(), 1);
    assert_eq!(active_cron_runs(&world.state), 0);
}
