//! Nightly backups, the disk space that they may take, and their test restores.

use std::collections::BTreeSet;

use common::api::application_problems::ProblemKind;
use common::api::backups::{TestDepth, TestRestore};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName};
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, CommitPackage, OrderBackup, PlanBackups, RecordBackup, RecordTestRestore};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::data::backups::nightly::{self, NO_SPACE, due_nightly, nightly_usage};
use pacemaker_views::data::backups::test_restores;
use pacemaker_views::notifications::alerts::alerts;
use pacemaker_views::problems::{Observations, problems_of};

use super::backups::{back_up, numbers, order_task, record_outcome, service, world};
use super::files::{deploy_spec, with_files};
use crate::world::World;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The first minute from now at which a nightly backup of an application is due.
fn next_due(world: &World, application: ApplicationId, utc_offset: i32) -> Option<Timestamp> {
    (0..3 * DAY / MINUTE)
        .map(|minute| world.now.after(Span(minute * MINUTE)))
        .find(|now| due_nightly(&world.state, *now, utc_offset).contains(&(application, service())))
}

fn advance(world: &mut World, milliseconds: u64) {
    world.now = world.now.after(Span(milliseconds));
}

/// Makes a backup of data that is too large for a full test each time.
fn back_up_large(world: &mut World) {
    let order = order_task(world, BackupTask::Make, None);
    let content: PackageReference = world.upload("large");
    let command = Command::RecordBackup(RecordBackup {
        reading: None,
        application: ApplicationId(1),
        service: service(),
        order,
        outcome: Ok(Some((content, BackupLocation::Pacemakers))),
        restored_size: Some(1 << 30),
        packs: None,
    });
    world.apply(&command).unwrap();
}

/// Records the result of the test that is due.
fn record_test(world: &mut World, failure: Option<&str>) {
    let due = test_restores::due_tests(&world.state, world.now).remove(0);
    let command = Command::RecordTestRestore(RecordTestRestore {
        application: due.application,
        service: due.service,
        test: TestRestore {
            backup: due.backup.number,
            depth: due.depth,
            at: world.now,
            took: Span(1),
            contents: None,
            failure: failure.map(str::to_owned),
        },
    });
    world.apply(&command).unwrap();
}

fn due_test(world: &World) -> Option<(u64, TestDepth, bool)> {
    let due = test_restores::due_tests(&world.state, world.now).pop()?;
    Some((due.backup.number, due.depth, due.can_wait))
}

#[test]
fn services_are_backed_up_after_ten_minutes_and_then_at_night_at_different_times() {
    let mut world = world(181);
    for name in ["two", "three", "four"] {
        let mut spec = with_files();
        spec.application = ApplicationName::parse(name).unwrap();
        let job = deploy_spec(&mut world, &spec);
        world.finish(job);
    }

    let first = next_due(&world, ApplicationId(4), 0).unwrap();
    assert_eq!(first.since(world.now), Span(10 * MINUTE));
    assert_eq!(problems_of_backups(&world.state, first), [""; 0]);

    world.now = first;
    for (application, service) in due_nightly(&world.state, first, 0) {
        world
            .apply(&Command::OrderBackup(OrderBackup {
                application,
                service,
                task: BackupTask::Make,
                belongs_to: None,
            }))
            .unwrap();
        let package = world.upload("first");
        super::lost_data::record_outcome(&mut world, Ok(Some((package, BackupLocation::Pacemakers))));
    }
    let times: BTreeSet<Timestamp> = (1..=4).map(|id| next_due(&world, ApplicationId(id), 7_200).unwrap()).collect();

    assert_eq!(times.len(), 4);
    for time in times {
        let local_hour = (time.0 + 2 * HOUR) % DAY / HOUR;
        assert!((1..=5).contains(&local_hour), "{time}");
        assert!(time.since(world.now).0 <= DAY + HOUR + MINUTE, "{time}");
    }
}

#[test]
fn nightly_backup_is_made_once_a_day_until_it_is_turned_off() {
    let mut world = world(182);
    advance(&mut world, 10 * MINUTE);
    back_up(&mut world, None);
    let application = ApplicationId(1);
    let first = next_due(&world, application, 0).unwrap();
    world.now = first;

    back_up(&mut world, None);
    let second = next_due(&world, application, 0).unwrap();
    let off = Command::PlanBackups(PlanBackups { application, service: service(), plan: None });
    world.apply(&off).unwrap();

    assert!(second.since(first).0.abs_diff(DAY) <= MINUTE);
    assert_eq!(next_due(&world, application, 0), None);
}

#[test]
fn failed_backup_is_retried_in_an_hour_or_the_next_night_if_it_did_not_fit() {
    for (reason, delay) in [("the server is away", HOUR), (NO_SPACE, DAY)] {
        let mut world = world(183);
        advance(&mut world, 10 * MINUTE);
        back_up(&mut world, None);
        world.now = next_due(&world, ApplicationId(1), 0).unwrap();
        let order = order_task(&mut world, BackupTask::Make, None);
        let failed_at = world.now;

        record_outcome(&mut world, order, Err(reason.to_owned()));

        let next = next_due(&world, ApplicationId(1), 0).unwrap();
        assert!(next.since(failed_at).0.abs_diff(delay) <= 2 * MINUTE, "{reason}");
    }
}

#[test]
fn freeing_space_deletes_old_nightly_backups_but_not_the_newest_or_manual_ones() {
    let mut world = world(184);
    for by in [None, Some("laura"), None, None] {
        back_up(&mut world, by);
    }
    let surplus = |bytes| -> Vec<u64> {
        nightly::surplus_backups(&world.state, bytes).iter().map(|command| command.number).collect()
    };

    let usage = nightly_usage(&world.state, ApplicationId(1), &service()).unwrap();

    assert_eq!((usage.total, usage.reserved, usage.budget(79)), (21, 0, 25));
    assert_eq!([surplus(0), surplus(7), surplus(1_000)], [vec![], vec![1], vec![1, 3]]);
}

#[test]
fn small_backups_are_each_tested_in_full_and_a_large_directory_once_a_week() {
    let mut world = world(185);
    back_up(&mut world, None);
    assert_eq!(due_test(&world), Some((1, TestDepth::Full, false)));
    record_test(&mut world, None);
    assert_eq!(due_test(&world), None);

    back_up_large(&mut world);

    assert_eq!(due_test(&world), None);
    advance(&mut world, 6 * DAY);
    assert_eq!(due_test(&world), Some((2, TestDepth::Full, true)));
    advance(&mut world, DAY);
    assert_eq!(due_test(&world), Some((2, TestDepth::Full, false)));
}

#[test]
fn failed_test_advises_correcting_its_cause_before_another_backup() {
    let mut world = world(186);
    back_up(&mut world, None);

    record_test(&mut world, Some("an index is not unique."));

    let advice = "an index is not unique. First correct the cause";
    let observed = Observations { now: world.now, ..Observations::default() };
    let problems = problems_of(&world.state, &[ApplicationId(1)], &observed);
    let problem = problems.iter().find(|problem| problem.kind == ProblemKind::FailedBackup).unwrap();
    assert!(problem.detail.contains(advice), "{problem:?}");
    let commands: Vec<&str> = problem.remedies.iter().map(|remedy| remedy.command.as_str()).collect();
    assert_eq!(commands, ["pm service show hello uploads", "pm service backup hello uploads"]);

    let of_cluster = problems_of_backups(&world.state, world.now);
    assert!(of_cluster[0].contains(advice), "{of_cluster:?}");
}

#[test]
fn failed_test_is_a_problem_and_keeps_the_last_good_backup_until_one_succeeds() {
    let mut world = world(186);
    back_up(&mut world, None);
    record_test(&mut world, None);

    for _ in 0..8 {
        back_up(&mut world, None);
        record_test(&mut world, Some("a table is missing"));
    }

    assert_eq!(numbers(&world), [1, 3, 4, 5, 6, 7, 8, 9]);
    let problems = problems_of_backups(&world.state, world.now);
    assert!(problems[0].contains("could not be restored in a test: a table is missing"), "{problems:?}");
    assert_eq!(due_test(&world), None);

    advance(&mut world, 6 * HOUR);
    record_test(&mut world, None);
    assert_eq!(problems_of_backups(&world.state, world.now), [""; 0]);
    assert_eq!(numbers(&world), [3, 4, 5, 6, 7, 8, 9]);
}

/// F6
#[test]
fn backup_near_the_limit_of_the_pacemakers_is_reported_until_it_shrinks() {
    let mut world = world(189);

    for (mebibytes, is_reported) in [(716_u64, false), (717, true), (100, false)] {
        let order = order_task(&mut world, BackupTask::Make, None);
        let content = PackageReference { digest: Digest::of(&mebibytes.to_le_bytes()), size: mebibytes << 20 };
        world.apply(&Command::CommitPackage(CommitPackage { package: content.clone() })).unwrap();
        let command = Command::RecordBackup(RecordBackup {
            reading: None,
            application: ApplicationId(1),
            service: service(),
            order,
            outcome: Ok(Some((content, BackupLocation::Pacemakers))),
            restored_size: None,
            packs: None,
        });
        world.apply(&command).unwrap();
        world.run_for(1_000);

        let observed = Observations { now: world.now, ..Observations::default() };
        let problems = problems_of(&world.state, &[ApplicationId(1)], &observed);
        let names_limit = |text: &str| text.contains("has 717 MiB, and backups over the limit of 1 GiB fail");
        let reports = [
            problems.iter().any(|problem| problem.kind == ProblemKind::LargeBackup && names_limit(&problem.detail)),
            problems_of_backups(&world.state, world.now).iter().any(|problem| names_limit(problem)),
            alerts(&world.state, world.now).iter().any(|alert| names_limit(&alert.notification.text)),
        ];
        assert_eq!(reports, [is_reported; 3], "{mebibytes} MiB");
    }
}
