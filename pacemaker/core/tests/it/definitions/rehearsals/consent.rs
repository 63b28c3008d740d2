//! Promotions and rollbacks heed the verdicts of rehearsals.

use common::api::comparison::describe_warnings;
use common::api::rehearsals::{MigrationEffects, Rehearsal, SchemaChange, SchemaChangeKind, Verdict};
use common::id::{JobId, VersionNumber};
use common::schema::SchemaName;
use pacemaker_core::command::{Command, ContinueRehearsal, InterruptRehearsal, PromoteVersion, Rehearse, Restart};
use pacemaker_core::limits::REHEARSALS_KEPT;
use pacemaker_core::lookups::rehearsals::rehearsal_of_job;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::rehearsals::{RehearsalOrder, RehearsalStage};
use pacemaker_views::definition::baseline;
use pacemaker_views::notifications::alerts::alerts;

use super::{begin_proof, deploy_for_rehearsal, finish, lead_until, production, reach, visit};
use crate::definitions::risks::crash_repeatedly;
use crate::definitions::{DEFAULT, application, requests, run};
use crate::stories::job_of;
use crate::world::{Behaviour, World};

const NEW: VersionNumber = VersionNumber(2);

/// Lets a rehearsal find that its migration drops a column which the current release names.
fn finish_with_dropped_column(world: &mut World, job: JobId) -> Rehearsal {
    let stage = RehearsalStage::VisitingNew;
    reach(world, job, stage);
    let visited = |world: &World| visit(world, rehearsal_of_job(&world.state, job).unwrap());
    lead_until(world, |world| visited(world).is_some());

    let change = SchemaChange {
        database: format!("{}/shop.db", super::files(world, DEFAULT)),
        name: SchemaName { table: "orders".to_owned(), column: Some("coupon".to_owned()) },
        kind: SchemaChangeKind::Removed,
        rows: None,
        named_in: Some("models.py:7".to_owned()),
        is_accepted: false,
        is_problem: true,
    };
    let migration = Some(MigrationEffects { changes: vec![change], ..MigrationEffects::default() });
    let report = Box::new(Rehearsal { migration, ..visited(world).unwrap() });
    world.apply(&Command::ContinueRehearsal(ContinueRehearsal { job, stage, report, run: None })).unwrap();
    finish(world, job)
}

/// A cluster whose release 2 has failed its rehearsal.
fn after_failed_rehearsal() -> World {
    let mut world = production();
    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
    assert_eq!(finish_with_dropped_column(&mut world, job).verdict, Some(Verdict::Failed));
    world
}

fn promotion(world: &World) -> Command {
    Command::PromoteVersion(PromoteVersion(VersionTarget::new(application(world, DEFAULT).id, NEW)))
}

fn begin_again(world: &mut World) -> JobId {
    let application = application(world, DEFAULT).id;
    let command = Rehearse { application, release: Some(NEW), order: RehearsalOrder::default() };
    job_of(&world.apply(&Command::Rehearse(command)).unwrap())
}

fn rehearse_again(world: &mut World) -> Rehearsal {
    let job = begin_again(world);
    finish(world, job)
}

/// The warnings that a command would have.
fn warnings(world: &World, command: &Command) -> String {
    describe_warnings(&baseline::rehearse(world.state.clone(), command, world.now, &world.reports).unwrap().comparison)
}

#[test]
fn failed_release_needs_consent_however_many_rehearsals_follow_until_it_passes() {
    let mut world = after_failed_rehearsal();

    for _ in 0..=REHEARSALS_KEPT {
        let job = begin_proof(&mut world, DEFAULT);
        finish(&mut world, job);
    }
    let warning = warnings(&world, &promotion(&world));
    rehearse_again(&mut world);

    assert!(warning.contains("failed its rehearsal: the column `orders.coupon` is gone"), "{warning}");
    assert_eq!(warnings(&world, &promotion(&world)), "");
}

#[test]
fn rollback_across_the_migration_needs_consent_but_going_forward_does_not() {
    let mut world = after_failed_rehearsal();
    run(&mut world, |world| Ok(promotion(world)));

    let warning = warnings(&world, &requests::rollback(&world, DEFAULT));
    run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    assert!(warning.contains("the migration of release 2 breaks the older code"), "{warning}");
    assert!(warning.contains("`pm service restore hello kept --backup "), "{warning}");
    assert_eq!(warnings(&world, &promotion(&world)), "");
}

#[test]
fn release_fails_if_the_current_release_no_longer_starts_after_its_migration() {
    let mut world = production();
    let job = deploy_for_rehearsal(&mut world, RehearsalOrder::default());
    reach(&mut world, job, RehearsalStage::VisitingNew);

    let copy = super::copy(&world).unwrap().id;
    world.behaviours.insert((copy, VersionNumber(1)), Behaviour::FailsToStart);
    let result = finish(&mut world, job);

    assert_eq!(result.verdict, Some(Verdict::Failed));
    assert!(result.break_of_current_release().unwrap().message.contains("so a rollback is not safe"));
}

#[test]
fn restart_before_the_promotion_does_not_hide_the_migration() {
    let mut world = after_failed_rehearsal();
    run(&mut world, |world| Ok(Command::Restart(Restart { application: application(world, DEFAULT).id })));

    run(&mut world, |world| Ok(promotion(world)));

    assert!(warnings(&world, &requests::rollback(&world, DEFAULT)).contains("breaks the older code"));
}

#[test]
fn inconclusive_rehearsal_does_not_lift_a_failure() {
    let mut world = after_failed_rehearsal();
    let job = begin_again(&mut world);
    reach(&mut world, job, RehearsalStage::VisitingNew);

    world.apply(&Command::InterruptRehearsal(InterruptRehearsal { job, reason: "time limit".to_owned() })).unwrap();

    assert_eq!(finish(&mut world, job).verdict, Some(Verdict::Inconclusive));
    assert!(warnings(&world, &promotion(&world)).contains("failed its rehearsal"));
}

#[test]
fn rehearsal_on_migrated_data_does_not_clear_the_warning() {
    let mut world = after_failed_rehearsal();
    run(&mut world, |world| Ok(promotion(world)));
    run(&mut world, |world| Ok(requests::rollback(world, DEFAULT)));

    assert_eq!(rehearse_again(&mut world).verdict, Some(Verdict::Passed));
    run(&mut world, |world| Ok(promotion(world)));

    assert!(warnings(&world, &requests::rollback(&world, DEFAULT)).contains("breaks the older code"));
}

#[test]
fn automatic_rollback_does_not_go_to_a_release_that_the_migration_breaks_and_says_why() {
    let mut world = after_failed_rehearsal();
    run(&mut world, |world| Ok(promotion(world)));

    crash_repeatedly(&mut world);
    world.run_for(10_000);

    assert_eq!(application(&world, DEFAULT).current, Some(NEW));
    let texts: Vec<String> = alerts(&world.state, world.now).into_iter().map(|alert| alert.notification.text).collect();
    assert!(texts.iter().any(|text| text.contains("the migration of release 2 breaks the older code")), "{texts:?}");
}
