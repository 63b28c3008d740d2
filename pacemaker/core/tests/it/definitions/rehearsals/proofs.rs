//! The schedule of proofs of recovery, their alert, and the report.

use common::api::proofs::{ApplicationRecovery, ProofStatus};
use common::api::rehearsals::{ProblemKind, Rehearsal, Verdict};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, RejectionCode, ScheduleProofs};
use pacemaker_core::lookups::rehearsals::rehearsal_of_job;
use pacemaker_core::records::rehearsals::RehearsalStage;
use pacemaker_views::data::backups::proofs::due_proofs;
use pacemaker_views::data::backups::proofs::report::recovery_report;
use pacemaker_views::notifications::alerts::alerts;

use super::{begin_proof, finish, kinds, leader_command, production, reach, world_without_backup};
use crate::definitions::{DEFAULT, application};
use crate::world::World;

const fn hours(count: u64) -> Span {
    Span::seconds(count * 3_600)
}

fn schedule(world: &World, every: Option<Span>) -> Command {
    Command::ScheduleProofs(ScheduleProofs { application: application(world, DEFAULT).id, every })
}

fn set_schedule(world: &mut World, every: Option<Span>) {
    let command = schedule(world, every);
    world.apply(&command).unwrap();
}

fn is_due(world: &World, now: Timestamp) -> bool {
    !due_proofs(&world.state, now).is_empty()
}

fn recovery(world: &World, now: Timestamp) -> ApplicationRecovery {
    let all = Vec::from_iter(world.state.applications().keys().copied());
    let mut rows = recovery_report(&world.state, &all, now).applications;
    assert_eq!(rows.len(), 1, "{rows:#?}");
    rows.remove(0)
}

fn has_alert(world: &World, now: Timestamp) -> bool {
    alerts(&world.state, now).iter().any(|alert| alert.notification.cause.ends_with("/recovery"))
}

#[test]
fn proof_is_due_at_once_and_then_after_each_interval() {
    let mut world = production();
    assert!(!is_due(&world, world.now));

    set_schedule(&mut world, Some(hours(48)));
    assert!(is_due(&world, world.now));
    let job = begin_proof(&mut world, DEFAULT);
    assert!(!is_due(&world, world.now));
    finish(&mut world, job);

    let proven = recovery(&world, world.now);
    assert_eq!(proven.status, ProofStatus::Proven);
    assert_eq!(proven.proof.unwrap().job, job);
    assert!(!is_due(&world, world.now.after(hours(47))));
    assert!(is_due(&world, world.now.after(hours(48))));
}

#[test]
fn proof_that_is_a_day_late_is_overdue_even_if_the_schedule_is_set_again() {
    let mut world = production();
    set_schedule(&mut world, Some(hours(24)));
    let late = world.now.after(hours(25));
    assert!(!has_alert(&world, world.now.after(hours(23))));

    world.now = world.now.after(hours(20));
    set_schedule(&mut world, Some(hours(48)));

    assert_eq!(recovery(&world, late).status, ProofStatus::Overdue);
    assert!(has_alert(&world, late));
}

#[test]
fn failed_proof_is_reported_and_repeated_until_its_schedule_is_removed() {
    let mut world = world_without_backup();
    set_schedule(&mut world, Some(hours(168)));

    let job = begin_proof(&mut world, DEFAULT);
    finish(&mut world, job);

    let failed = recovery(&world, world.now);
    assert_eq!(failed.status, ProofStatus::Failed);
    assert_eq!(failed.failed_job, Some(job));
    assert!(failed.describe_loss().starts_with("all of "), "{failed:#?}");
    assert!(has_alert(&world, world.now));
    assert!(!is_due(&world, world.now.after(hours(5))));
    assert!(is_due(&world, world.now.after(hours(6))));

    set_schedule(&mut world, None);
    assert!(!has_alert(&world, world.now));
    assert_eq!(recovery(&world, world.now).status, ProofStatus::Failed);
}

/// H2
#[test]
fn proof_fails_for_written_files_that_no_backup_has() {
    let mut world = production();
    let job = begin_proof(&mut world, DEFAULT);
    reach(&mut world, job, RehearsalStage::Concluding);
    let instances = world.reports.hearts.values_mut().flat_map(|heart| &mut heart.report.instances);
    for usage in instances.flat_map(|report| &mut report.usage) {
        usage.written.irreplaceable = vec!["config.php".to_owned().try_into().unwrap()];
    }

    let command = leader_command(&world, rehearsal_of_job(&world.state, job).unwrap()).unwrap();
    world.apply(&command).unwrap();

    let result = finish(&mut world, job);
    assert_eq!((result.verdict, kinds(&result)), (Some(Verdict::Failed), vec![ProblemKind::NoBackup]));
    assert!(result.problems[0].message.contains("`pm keep hello config.php`"), "{result:#?}");
}

/// Runs a proof in which every page redirects.
fn prove_with_redirects(world: &mut World) -> Rehearsal {
    let job = begin_proof(world, DEFAULT);
    reach(world, job, RehearsalStage::VisitingBefore);

    let mut command = leader_command(world, rehearsal_of_job(&world.state, job).unwrap()).unwrap();
    let Command::ContinueRehearsal(visit) = &mut command else { panic!("{command:?}") };
    for page in &mut visit.report.pages {
        page.before.as_mut().unwrap().status = Some(302);
    }
    world.apply(&command).unwrap();

    finish(world, job)
}

#[test]
fn proof_without_a_working_page_is_reported_as_inconclusive_in_spite_of_an_earlier_proof() {
    let mut world = production();
    set_schedule(&mut world, Some(hours(168)));
    let earlier = begin_proof(&mut world, DEFAULT);
    finish(&mut world, earlier);

    let result = prove_with_redirects(&mut world);

    let report = recovery(&world, world.now);
    assert_eq!((result.verdict, kinds(&result)), (Some(Verdict::Inconclusive), vec![ProblemKind::NoWorkingPage]));
    assert_eq!(report.status, ProofStatus::Unproven);
    assert!(report.notes.iter().any(|note| note.contains("was inconclusive")), "{report:#?}");
    assert!(has_alert(&world, world.now));
    assert!(!is_due(&world, world.now.after(hours(167))) && is_due(&world, world.now.after(hours(168))));
}

#[test]
fn schedule_below_an_hour_is_refused() {
    let mut world = production();

    let command = schedule(&world, Some(Span::seconds(60)));

    assert_eq!(world.apply(&command).unwrap_err().code, RejectionCode::Invalid);
}
