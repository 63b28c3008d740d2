//! Archives of the write-ahead log: they stay small, keep their files, and outlive the machine of their server.

use std::collections::BTreeMap;

use common::api::recovery::ArchiveView;
use common::api::services::BackupPlan;
use common::digest::Digest;
use common::id::WorkspaceStub;
use common::manifest::service::POSTGRES;
use common::time::{Span, Timestamp};
use common::workspace::PREVIEW_OF;
use pacemaker_core::command::{
    AcceptLosses, Command, CreateWorkspace, Deploy, OrderRecovery, PlanBackups, RecordArchive, RecordRecovery,
    RejectionCode,
};
use pacemaker_core::data::archives::plans::{ArchiveGoal, archive_goal};
use pacemaker_core::data::archives::{ArchiveEvent, recovery};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::limits::{ARCHIVE_FILES_MAX, RECOVERY_WINDOW};
use pacemaker_core::lookups::copies;
use pacemaker_core::packages::stored::referenced_packages;
use pacemaker_core::records::backups::archives::{Archive, Chain, LogHead};
use pacemaker_core::records::backups::{Backup, BackupLocation};
use pacemaker_views::data::archives::plans::{files_to_merge, needs_base};
use pacemaker_views::data::lost_writes::problems_of_losses;
use pacemaker_views::notifications::alerts;

use super::lost_data::{SHOP, lead_for, lose_node, name, order_task, shop};
use super::protection::protect;
use crate::world::{Behaviour, World};

const MINUTE: Span = Span::seconds(60);

fn running_world(seed: u64) -> World {
    let (mut world, spec) = shop(seed, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    world
}

fn archive(world: &World) -> &Archive {
    &copies::backups_of(&world.state, SHOP, &name()).unwrap().archive
}

fn view(world: &World) -> ArchiveView {
    recovery::archive_view(&world.state, SHOP, &name(), world.now).unwrap()
}

fn record_event(world: &mut World, event: ArchiveEvent) {
    let command = Command::RecordArchive(RecordArchive { application: SHOP, service: name(), event: Box::new(event) });
    world.apply(&command).unwrap();
}

/// A stored file that reaches the present, and the head after it.
fn store_file(world: &mut World, content: &str) -> (Backup, LogHead) {
    let content = world.upload(&format!("{content} {}", world.now));
    let head = LogHead { lineage: "1/1".to_owned(), position: world.now.0, tail: Digest::of(b""), transactions: 0 };
    (Backup::new(world.now, content, BackupLocation::Pacemakers), head)
}

pub(super) fn base(world: &mut World) {
    let (base, head) = store_file(world, "base");
    let chain = Chain { major: 15, database: "shop".to_owned(), files: vec![base], unmerged: 0 };
    record_event(world, ArchiveEvent::Base { chain, head });
}

fn next_log_event(world: &mut World) -> ArchiveEvent {
    let (file, head) = store_file(world, "log");
    ArchiveEvent::Log {
        after: archive(world).head.clone().unwrap(),
        merges: !files_to_merge(archive(world)).is_empty(),
        file,
        head,
    }
}

/// Does the leader's work after a period with changes.
fn run_archive_round(world: &mut World, after: Span) {
    world.now = world.now.after(after);
    let event = next_log_event(world);
    record_event(world, event);
    if needs_base(archive(world), world.now) {
        base(world);
    }
}

fn recovery(to: Timestamp) -> OrderRecovery {
    OrderRecovery { application: SHOP, service: name(), to }
}

#[test]
fn weeks_of_writes_leave_a_one_week_recovery_window_in_few_files() {
    let mut world = running_world(1);
    base(&mut world);
    let first = archive(&world).chains[0].files[0].content.digest.clone();

    for _ in 0..130 {
        run_archive_round(&mut world, MINUTE);
    }
    assert_eq!(archive(&world).files().count(), 1 + 2 + 8);
    assert!(referenced_packages(&world.state).contains(&first));

    for _ in 0..12 * 24 {
        run_archive_round(&mut world, Span::seconds(3_600));
    }

    let [window] = view(&world).windows[..] else {
        panic!("{:?}", view(&world));
    };
    assert!(window.until.since(window.from) >= RECOVERY_WINDOW);
    assert!(archive(&world).files().count() <= ARCHIVE_FILES_MAX);
    assert!(!referenced_packages(&world.state).contains(&first));
}

#[test]
fn log_that_another_task_has_already_archived_is_ignored() {
    let mut world = running_world(2);
    base(&mut world);
    world.now = world.now.after(MINUTE);
    let late_event = next_log_event(&mut world);
    run_archive_round(&mut world, MINUTE);
    let before = archive(&world).clone();

    record_event(&mut world, late_event);

    assert_eq!(*archive(&world), before);
}

#[test]
fn archive_gap_is_reported_and_recovery_to_a_time_within_it_is_refused() {
    let mut world = running_world(3);
    base(&mut world);
    run_archive_round(&mut world, MINUTE);
    let time_in_gap = world.now.after(Span(1));
    world.now = world.now.after(MINUTE);

    record_event(&mut world, ArchiveEvent::Gap);
    base(&mut world);

    let problems = problems_of_losses(&world.state, world.now).join("\n");
    assert!(problems.contains(&format!("between {} and {}", Timestamp(time_in_gap.0 - 1), world.now)), "{problems}");
    assert!(alerts::alerts(&world.state, world.now).iter().any(|alert| alert.notification.text.contains("has a gap")));
    assert_eq!(view(&world).windows.len(), 2);

    let refusal = world.apply(&Command::OrderRecovery(recovery(time_in_gap)));
    assert_eq!(refusal.unwrap_err().code, RejectionCode::Invalid);
}

/// K12
#[test]
fn recovery_ends_before_a_lost_file_and_the_gap_is_reported_until_it_is_accepted() {
    let mut world = running_world(3);
    base(&mut world);
    for _ in 0..3 {
        run_archive_round(&mut world, MINUTE);
    }
    let files = archive(&world).chains[0].files.clone();

    record_event(&mut world, ArchiveEvent::Damaged(files[2].clone()));

    let copies = copies::copies_of(&world.state, &world.state.applications()[&SHOP], &name());
    assert_eq!(copies.last().unwrap().at, Some(files[1].at));
    assert_eq!(view(&world).latest, Some(files[1].at));
    assert!(needs_base(archive(&world), world.now));
    assert_eq!(archive(&world).chains[0].files, files, "the bucket may get the file back");

    assert_eq!(problems_of_losses(&world.state, world.now).len(), 1);
    world.apply(&Command::AcceptLosses(AcceptLosses { application: SHOP, until: world.now })).unwrap();
    assert_eq!(problems_of_losses(&world.state, world.now), [""; 0]);
}

#[test]
fn lost_base_leaves_the_previous_chain_until_the_bucket_has_it_again() {
    let mut world = running_world(3);
    for _ in 0..2 {
        base(&mut world);
        run_archive_round(&mut world, MINUTE);
        run_archive_round(&mut world, MINUTE);
    }
    let [old, new] = [0, 1].map(|index| archive(&world).chains[index].files.clone());
    let newest_copy =
        |world: &World| copies::copies_of(&world.state, &world.state.applications()[&SHOP], &name()).last().unwrap().at;

    record_event(&mut world, ArchiveEvent::Damaged(new[0].clone()));
    assert_eq!(newest_copy(&world), Some(old[2].at));
    record_event(&mut world, ArchiveEvent::Damaged(old[2].clone()));
    assert_eq!(newest_copy(&world), Some(old[1].at));

    record_event(&mut world, ArchiveEvent::Repaired(new[0].clone()));
    assert_eq!(newest_copy(&world), Some(new[2].at));
    assert!(problems_of_losses(&world.state, world.now)[0].contains(&format!("between {}", old[1].at)));
    record_event(&mut world, ArchiveEvent::Repaired(old[2].clone()));
    assert_eq!(problems_of_losses(&world.state, world.now), [""; 0]);
}

#[test]
fn point_in_time_recovery_works_after_the_machine_is_lost() {
    let (mut world, spec) = shop(4, POSTGRES);
    lose_node(&mut world, &spec);
    base(&mut world);
    let wanted = recovery(world.now);

    world.apply(&Command::OrderRecovery(wanted.clone())).unwrap();
    let record = RecordRecovery { order: wanted, outcome: Ok(Box::new(store_file(&mut world, "dump").0)) };
    world.apply(&Command::RecordRecovery(record)).unwrap();

    let number = view(&world).recovery.unwrap().backup;
    order_task(&mut world, BackupTask::Restore(number));
    lead_for(&mut world, 10_000);

    let backups = &copies::backups_of(&world.state, SHOP, &name()).unwrap().kept;
    assert!(backups.iter().any(|backup| Some(backup.number) == number));
    let goal = archive_goal(&world.state, SHOP, &name(), world.now);
    assert_eq!(goal, Some(ArchiveGoal::Wait), "its new server is empty");
}

#[test]
fn a_failing_archive_is_an_alert_until_it_works_again() {
    let mut world = running_world(199);

    record_event(&mut world, ArchiveEvent::Status(Some("full".to_owned())));
    let failing = alerts::alerts(&world.state, world.now);
    record_event(&mut world, ArchiveEvent::Status(None));

    let message = &failing[0].notification;
    assert!(message.title.contains("point-in-time") && message.text.starts_with("full"));
    assert_eq!(alerts::alerts(&world.state, world.now), []);
}

#[test]
fn lost_data_is_restored_from_the_archive_if_it_is_newer_than_the_backup() {
    let (mut world, spec) = shop(9, POSTGRES);
    lose_node(&mut world, &spec);
    base(&mut world);
    let mut chains = archive(&world).chains.clone();

    let source_with = |world: &mut World, chains: &[Chain]| {
        record_event(world, ArchiveEvent::Found(chains.to_vec()));
        order_task(world, BackupTask::Restore(None));
        let source = backups::pending_orders(&world.state).remove(0).order.source().cloned().unwrap();
        super::lost_data::record_outcome(world, Err("only a look".to_owned()));
        (source.place, source.at)
    };

    assert_eq!(source_with(&mut world, &[]), (BackupLocation::Archive, chains[0].until()));

    chains[0].files[0].at = world.now.after(MINUTE);

    assert_eq!(source_with(&mut world, &chains).1, chains[0].until(), "the index knows more");
}

#[test]
fn limit_on_files_drops_nothing_from_a_protected_archive() {
    let mut world = running_world(7);
    protect(&mut world, SHOP);

    for _ in 0..=ARCHIVE_FILES_MAX {
        world.now = world.now.after(MINUTE);
        base(&mut world);
    }

    assert!(archive(&world).files().count() > ARCHIVE_FILES_MAX);
}

#[test]
fn preview_has_no_archive_and_its_earlier_archive_is_dropped() {
    let mut world = running_world(9);
    let stub: WorkspaceStub = "shop-pr-7".parse().unwrap();
    let tags = BTreeMap::from([(PREVIEW_OF.to_owned(), SHOP.0.into())]);
    let workspace = CreateWorkspace { name: "preview".to_owned(), stub: stub.clone(), tags };
    world.apply(&Command::CreateWorkspace(workspace)).unwrap();
    let original = world.state.current_version_of(SHOP).unwrap().clone();
    let deploy = Deploy {
        workspace: stub.clone(),
        spec: original.spec.clone(),
        manifest: String::new(),
        source: original.source.digest,
        promote: true,
        cron_key: None,
        revision: None,
        origin: None,
        package: None,
        settings_of: None,
        secrets: BTreeMap::new(),
        backs_up: false,
    };
    world.apply(&Command::Deploy(deploy)).unwrap();
    lead_for(&mut world, 10_000);
    let preview = world.state.deployed_to(&stub, &original.spec.application).unwrap().id;
    let goal = |world: &World, id| archive_goal(&world.state, id, &name(), world.now.after(Span::seconds(3_600)));
    let record = |event| Command::RecordArchive(RecordArchive { application: preview, service: name(), event });

    assert_eq!(goal(&world, SHOP), Some(ArchiveGoal::Archive));
    assert_eq!(goal(&world, preview), Some(ArchiveGoal::Release));
    let plan = PlanBackups { application: preview, service: name(), plan: Some(BackupPlan { hours: 1, keep: 1 }) };
    assert_eq!(world.apply(&Command::PlanBackups(plan)).unwrap_err().code, RejectionCode::Invalid);

    let (file, head) = store_file(&mut world, "unscrubbed");
    let digest = file.content.digest.clone();
    let chain = Chain { major: 15, database: "shop".to_owned(), files: vec![file], unmerged: 0 };
    world.apply(&record(Box::new(ArchiveEvent::Base { chain, head }))).unwrap();
    let order = OrderRecovery { application: preview, service: name(), to: world.now };
    let refusal = world.apply(&Command::OrderRecovery(order)).unwrap_err();
    assert!(refusal.message.contains("a preview has no archive"), "{refusal}");
    assert_eq!(goal(&world, preview), Some(ArchiveGoal::Discard));

    world.apply(&record(Box::new(ArchiveEvent::Discarded))).unwrap();
    assert!(!referenced_packages(&world.state).contains(&digest));
    assert_eq!(goal(&world, preview), Some(ArchiveGoal::Release));
}

#[test]
fn merged_log_does_not_add_gigabytes_to_the_size_of_a_copy() {
    let mut world = running_world(90);
    let mut sized = |content, bytes| Backup { restored_size: Some(bytes), ..store_file(&mut world, content).0 };
    let files = vec![sized("base", 9 << 30), sized("log", 5_000), sized("merged by format 7", (4 << 30) + 700)];

    let chain = Chain { major: 15, database: "shop".to_owned(), files, unmerged: 0 };

    assert_eq!(chain.unpacked_bytes(), (9 << 30) + 5_700);
}
