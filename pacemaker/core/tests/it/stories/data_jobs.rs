//! Backups, restores and moves as jobs: what they wait for, and what an abort or a lost machine leaves.

use common::api::backups::{BackupWarning, FileConsistency};
use common::application::ServiceSpec;
use common::digest::Digest;
use common::id::{JobId, NodeId, ServiceName};
use common::job::JobState;
use common::manifest::service::FILESYSTEM;
use common::time::Span;
use pacemaker_core::command::{
    AbortJob, BackUpSet, Command, DrainNode, MoveFiles, RecordBackup, RecordLoaded, RemoveNode, RestoreSet, StartRun,
};
use pacemaker_core::data::backups::{self, BackupTask};
use pacemaker_core::lookups::copies;
use pacemaker_core::protection::plan::{GapHandling, PointDepth, PointRequest, plan_point};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::backups::{BackupLocation, BackupReadInfo};
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::data::obstacles;
use pacemaker_views::protection::gaps_of_backups;
use pacemaker_views::routes::table;

use super::MAIN;
use super::lost_data::{SHOP, lead_for, name, order_task, record_outcome, runs_on, shop};
use super::nodes::silence;
use super::protection::protect;
use crate::world::{Behaviour, World};

/// An application with the directories `db` and `more`, and a set of backups. Returns its node too.
fn backed_up() -> (World, NodeId) {
    let (mut world, mut spec) = shop(91, FILESYSTEM);
    spec.services.push(ServiceSpec { name: ServiceName::parse("more").unwrap(), ..spec.services[0].clone() });
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 5_000);
    back_up_set(&mut world, BackUpSet { application: SHOP, is_for_cluster: false });
    let node = runs_on(&world, SHOP)[0];
    (world, node)
}

fn back_up_set(world: &mut World, command: BackUpSet) {
    world.apply(&Command::BackUpSet(command)).unwrap();
    for _ in 0..2 {
        let package = world.upload("backup");
        record_outcome(world, Ok(Some((package, BackupLocation::Pacemakers))));
    }
}

/// Records that the pending order at this position has copied its data.
pub(super) fn record_loaded(world: &mut World, position: usize) {
    let due = backups::pending_orders(&world.state).remove(position);
    world.apply(&Command::RecordLoaded(RecordLoaded::of(&due))).unwrap();
}

fn running_job(world: &World) -> JobId {
    obstacles::data_jobs(&world.state).next().unwrap()
}

fn restore_set(world: &mut World) {
    world.apply(&Command::RestoreSet(RestoreSet { application: SHOP, set: None })).unwrap();
}

#[test]
fn restore_set_replaces_nothing_until_fully_loaded_and_needs_no_free_node() {
    let (mut world, node) = backed_up();
    world.apply(&Command::DrainNode(DrainNode { node })).unwrap();
    restore_set(&mut world);
    let job = running_job(&world);

    record_loaded(&mut world, 0);
    lead_for(&mut world, 2_000);
    assert_eq!(runs_on(&world, SHOP), [node]);
    assert!(obstacles::progress_of(&world.state, job).unwrap().contains("of the set"));

    record_loaded(&mut world, 1);
    assert!(world.apply(&Command::AbortJob(AbortJob { job })).is_err());
    record_outcome(&mut world, Ok(None));
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), []);
    assert!(table::routes(&world.state).lookup(MAIN).unwrap().hold);
    record_outcome(&mut world, Ok(None));

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert_eq!(runs_on(&world, SHOP), [node]);
    assert_eq!(world.state.applications()[&SHOP].versions.len(), 1);
}

#[test]
fn aborting_one_restore_ends_its_set_and_discards_what_was_loaded() {
    let (mut world, _) = backed_up();
    restore_set(&mut world);
    record_loaded(&mut world, 1);
    let job = running_job(&world);
    let other_restore = backups::pending_orders(&world.state).remove(1);

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    assert_eq!(world.job(job).state, JobState::Aborted);
    assert_eq!(obstacles::data_jobs(&world.state).count(), 0);
    let discarded = &copies::backups_of(&world.state, SHOP, &other_restore.service).unwrap().discarded;
    assert!(discarded.contains(&other_restore.order.loaded_number()));
}

#[test]
fn aborted_move_leaves_the_application_on_its_original_node() {
    let (mut world, node) = backed_up();
    let target = NodeId(node.0 % 3 + 1);
    world.apply(&Command::MoveFiles(MoveFiles { application: SHOP, service: name(), node: target })).unwrap();
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), [node], "during the first pass");

    record_loaded(&mut world, 0);
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), []);

    let again = RecordLoaded { is_undone: true, ..RecordLoaded::of(&backups::pending_orders(&world.state)[0]) };
    world.apply(&Command::RecordLoaded(again)).unwrap();
    lead_for(&mut world, 5_000);
    assert_eq!(runs_on(&world, SHOP), [node], "during another attempt");
    record_loaded(&mut world, 0);

    world.apply(&Command::AbortJob(AbortJob { job: running_job(&world) })).unwrap();
    lead_for(&mut world, 5_000);

    assert_eq!(runs_on(&world, SHOP), [node]);
}

#[test]
fn restore_on_a_dead_machine_suggests_a_fix_that_works() {
    let (mut world, node) = backed_up();
    order_task(&mut world, BackupTask::Restore(None));
    record_loaded(&mut world, 0);
    let job = running_job(&world);
    silence(&mut world, node);
    lead_for(&mut world, 10_000);
    let advice = obstacles::progress_of(&world.state, job).unwrap();
    assert!(advice.contains(&format!("`pm node remove {node}`")), "{advice}");

    world.apply(&Command::RemoveNode(RemoveNode { node, loses_data: true })).unwrap();
    restore_set(&mut world);
    record_outcome(&mut world, Ok(None));
    record_outcome(&mut world, Ok(None));
    lead_for(&mut world, 5_000);

    assert_eq!(world.job(job).state, JobState::Failed);
    assert_eq!(runs_on(&world, SHOP).len(), 1);
}

#[test]
fn cluster_backups_do_not_evict_other_backups() {
    let (mut world, _) = backed_up();

    for _ in 0..9 {
        back_up_set(&mut world, BackUpSet { application: SHOP, is_for_cluster: true });
    }

    let backups = &copies::backups_of(&world.state, SHOP, &name()).unwrap().kept;
    assert_eq!(backups.iter().map(|backup| backup.number).collect::<Vec<_>>(), [1, 9, 10]);
}

#[test]
fn no_command_runs_and_no_version_goes_live_while_files_are_replaced() {
    let (mut world, node) = backed_up();
    let current = world.state.applications()[&SHOP].current_version().unwrap().clone();
    let run = Command::StartRun(StartRun {
        target: VersionTarget { application: SHOP, version: current.number },
        instance_type: current.spec.instance_types[0].name.clone(),
        node,
        command_line: None,
        program: "import".to_owned(),
        command: None,
    });
    world.apply(&run).unwrap();
    order_task(&mut world, BackupTask::Restore(None));

    record_loaded(&mut world, 0);

    assert!(world.state.applications()[&SHOP].runs.is_empty());
    assert!(world.apply(&run).is_err());

    let (job, _) = world.deploy(&current.spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 5_000);
    assert_eq!(world.state.applications()[&SHOP].current, Some(current.number));
    record_outcome(&mut world, Ok(None));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

/// Makes a backup of `db` whose client reports this.
fn back_up_with(world: &mut World, consistency: FileConsistency, warnings: Vec<BackupWarning>) {
    order_task(world, BackupTask::Make);
    let stored = Ok(Some((world.upload("backup"), BackupLocation::Pacemakers)));
    let reading = Some(BackupReadInfo { began: world.now, consistency: Some(consistency), warnings });
    let record = RecordBackup { reading, ..RecordBackup::of(&backups::pending_orders(&world.state)[0], stored) };
    world.apply(&Command::RecordBackup(record)).unwrap();
}

#[test]
fn point_whose_backup_lacks_a_file_needs_an_approval_before_other_code() {
    let (mut world, _) = backed_up();
    protect(&mut world, SHOP);
    let unreadable = BackupWarning { file: Some("private".to_owned()), message: "`private` is left out.".to_owned() };
    back_up_with(&mut world, FileConsistency::Frozen(Span(5)), vec![unreadable, BackupWarning::new("It is odd.")]);

    let handling = |depth| {
        let request = PointRequest { application: SHOP, depth, id: Digest::of(b"request"), disk: None };
        let gaps = gaps_of_backups(&world.state, &request, &plan_point(&world.state, &request, world.now));
        Vec::from_iter(gaps.iter().map(|gap| gap.handling))
    };

    assert_eq!(handling(PointDepth::Exact), [GapHandling::Wait, GapHandling::Warn]);
    assert_eq!(handling(PointDepth::Recent), [GapHandling::Warn; 2]);
}

#[test]
fn last_backup_in_which_a_file_was_sound_stays_until_the_file_is_repaired() {
    let (mut world, _) = backed_up();
    let back_up = |world: &mut World, bad_files: &[&str]| {
        let warn = |file: &&str| BackupWarning { file: Some((*file).to_owned()), message: format!("`{file}` is bad.") };
        back_up_with(world, FileConsistency::Frozen(Span(5)), bad_files.iter().map(warn).collect());
    };
    let oldest = |world: &World| {
        let kept = &copies::backups_of(&world.state, SHOP, &name()).unwrap().kept;
        [kept[0].number, kept[1].number]
    };

    back_up(&mut world, &[]);
    back_up(&mut world, &["upload.db"]);
    back_up(&mut world, &["upload.db"]);
    for _ in 0..9 {
        back_up(&mut world, &["upload.db", "site.db"]);
    }

    assert_eq!(oldest(&world), [2, 4]);
    let problems = problems_of_backups(&world.state, world.now).join("\n");
    assert!(problems.contains("`site.db` is bad. Backup 4 is from before that, and is kept."), "{problems}");

    for _ in 0..9 {
        back_up(&mut world, &["another.db", BackupWarning::OTHER_FILES]);
    }
    assert_eq!(oldest(&world), [2, 4], "the files are still bad, but no longer named");

    back_up(&mut world, &[]);
    assert_eq!(oldest(&world), [17, 18]);
}

#[test]
fn inconsistent_backups_do_not_evict_the_last_consistent_one() {
    let (mut world, _) = backed_up();
    let live = std::iter::repeat_n(FileConsistency::Live("the disk is full".to_owned()), 9);

    for consistency in [FileConsistency::Frozen(Span(5))].into_iter().chain(live) {
        back_up_with(&mut world, consistency, Vec::new());
    }

    assert_eq!(copies::backups_of(&world.state, SHOP, &name()).unwrap().kept[0].number, 2);
}
