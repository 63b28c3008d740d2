//! Overlap, retries, missed slots, versions: what the manifest says is what happens.

use common::api::{CronRunState, CronRunView};
use common::time::Timestamp;

use crate::crons::leaders::assert_every_slot_has_one_record;
use crate::crons::{NEVER, World, ended, key, node};
use crate::harness::{Pacemaker, config, eventually};

/// Long enough that at least one slot becomes too old to be fired late.
const OUTAGE: u64 = 150_000;

#[tokio::test]
async fn forbidden_overlap_skips_slots_while_a_run_is_in_progress() {
    let world = World::fast(1, "{runspec: \"* * * * *\", uri: /gate, name: cron, timeout: 1h}").await;

    let skipped = world.wait_for_run("cron", CronRunState::Skipped).await;
    assert!(!skipped.outcome.is_empty());
    assert_eq!(world.receiver.calls().len(), 1);
    let refused = world.client.start_cron_run(world.application, "cron", &key()).await.unwrap_err();
    assert_eq!(refused.status(), Some(409), "{refused}");

    world.receiver.open_gate(true);
    world.wait_for_run("cron", CronRunState::Succeeded).await;
    eventually("slots are run again", async || (world.receiver.calls().len() >= 2).then_some(())).await;

    let mut runs = world.runs("cron").await;
    runs.reverse();
    assert_every_slot_has_one_record(&runs);
}

#[tokio::test]
async fn allowed_overlap_runs_side_by_side() {
    let crons = "{runspec: \"* * * * *\", uri: /gate, name: cron, timeout: 1h, overlap: allow}";
    let world = World::fast(1, crons).await;

    eventually("two run at once", async || {
        let views = world.client.crons(world.application).await.ok()?;
        (views[0].running.len() >= 2).then_some(())
    })
    .await;
    world.receiver.open_gate(true);
    world.wait_for_run("cron", CronRunState::Succeeded).await;

    assert_eq!(world.receiver.dropped(), 0);
}

#[tokio::test]
async fn replacing_overlap_drops_the_request_of_the_old_run() {
    let crons = "{runspec: \"* * * * *\", uri: /gate, name: cron, timeout: 1h, overlap: replace}";
    let world = World::fast(1, crons).await;

    let replaced = world.wait_for_run("cron", CronRunState::Replaced).await;
    eventually("its request is dropped", async || (world.receiver.dropped() >= 1).then_some(())).await;
    world.receiver.open_gate(true);
    let succeeded = world.wait_for_run("cron", CronRunState::Succeeded).await;

    assert!(succeeded.id > replaced.id);
    let again = world.client.cron_run(replaced.id).await.unwrap();
    assert_eq!(again.state, CronRunState::Replaced, "{again:?}");
    // Never two at once: the old request is over before the new one begins.
    let calls = world.receiver.calls();
    let dropped_before: Vec<u32> = calls.iter().map(|call| call.dropped_before).collect();
    assert_eq!(dropped_before[..2], [0, 1], "{dropped_before:?}");
    let log = world.log(replaced.id).await;
    assert!(log.contains("replaced it"), "{log}");
}

#[tokio::test]
async fn failed_run_is_retried_under_the_same_number_and_counted() {
    let crons = format!("{{runspec: \"{NEVER}\", uri: /fail, name: cron, retries: 2}}");
    let world = World::fast(1, &crons).await;

    for failures in 1..=3 {
        let run = world.run("cron").await;
        assert_eq!((run.state, run.attempts), (CronRunState::Failed, 3), "{run:?}");
        let calls = world.receiver.calls();
        let attempts: Vec<u32> =
            calls.iter().filter(|call| call.run() == run.id.0).map(super::receiver::Call::attempt).collect();
        assert_eq!(attempts, [1, 2, 3]);
        let view = &world.client.crons(world.application).await.unwrap()[0];
        assert_eq!(view.failures, failures);
    }

    let metrics = world.pacemaker.request(reqwest::Method::GET, "/metrics").send().await.unwrap().text().await.unwrap();
    assert!(metrics.contains("pm_pacemaker_crons_failing 1"), "{metrics}");
}

#[tokio::test]
async fn slots_of_an_outage_are_missed_or_run_once_as_the_manifest_says() {
    let crons = "
        {runspec: \"* * * * *\", uri: /ok?skip, name: skip}
        {runspec: \"* * * * *\", uri: /ok?once, name: once, missed: once}
    ";
    let world = World::fast(1, crons).await;
    world.wait_for_run("skip", CronRunState::Succeeded).await;
    world.wait_for_run("once", CronRunState::Succeeded).await;

    let wall = world.wall;
    let receiver = world.receiver.clone();
    let address = world.pacemaker.address.to_string();
    let application = world.application;
    let directory = world.directory;
    drop(world.client);
    world.pacemaker.crash();
    let since = wall.now();
    // Half a minute after a slot, so that only `missed: once` still runs it.
    let last_slot = Timestamp((since.0 + OUTAGE) / 60_000 * 60_000);
    eventually("the outage lasts", async || (wall.now() > Timestamp(last_slot.0 + 31_000)).then_some(())).await;

    let mut config = config(directory.path());
    config.advertise = address;
    config.wall_clock = wall;
    let pacemaker = Pacemaker::start_with(config).await;
    let client = pacemaker.administrator();
    let _node = node(&pacemaker.node(), &receiver, &pacemaker.url).await;
    let started = wall.now();
    eventually("slots are run again", async || (wall.now() > Timestamp(started.0 + 130_000)).then_some(())).await;

    let runs = async |cron: &str| -> Vec<CronRunView> {
        let mut runs = client.cron_runs(application, Some(cron), None, 100).await.unwrap();
        runs.reverse();
        runs
    };
    let skip = runs("skip").await;
    assert_every_slot_has_one_record(&skip);
    let missed: Vec<_> = skip.iter().filter(|run| run.state == CronRunState::Missed).collect();
    let [missed] = &*missed else { panic!("{skip:?}") };
    assert!(missed.count >= 2, "{missed:?}");

    let calls = receiver.calls_of("/ok?once");
    let once = runs("once").await;
    let is_sent = |run: &&CronRunView| run.scheduled > since && run.attempts > 0;
    let caught_up = once.iter().find(is_sent).unwrap();
    // A slow start makes the outage longer.
    let outage_end = last_slot..=started;
    assert!(outage_end.contains(&caught_up.scheduled), "{once:?}");
    let sent = calls.iter().filter(|call| call.run() == caught_up.id.0);
    assert_eq!(sent.count(), 1);
}

#[tokio::test]
async fn new_slots_go_to_the_new_release_while_old_requests_finish() {
    let world = World::fast(1, "{runspec: \"* * * * *\", uri: /gate, name: cron, timeout: 1h}").await;
    let old = world.wait_for_run("cron", CronRunState::Running).await;

    world.deploy(1, "{runspec: \"* * * * *\", uri: /ok, name: cron, overlap: allow}").await;
    eventually("the new version is called", async || (!world.receiver.calls_of("/ok").is_empty()).then_some(())).await;
    assert_eq!(world.receiver.dropped(), 0);
    world.receiver.open_gate(true);
    let finished = ended(&world.client, old.id).await;

    assert_eq!(finished.state, CronRunState::Succeeded, "{finished:?}");
    assert_eq!(world.receiver.calls_of("/gate").len(), 1);
}

#[tokio::test]
async fn pacemaker_that_stops_records_the_requests_that_it_drops() {
    let crons = format!("{{runspec: \"{NEVER}\", uri: /gate, name: cron, timeout: 1h}}");
    let world = World::with(1, &crons).await;
    let run = world.start("cron").await;
    eventually("the request is under way", async || (!world.receiver.calls().is_empty()).then_some(())).await;

    let address = world.pacemaker.address.to_string();
    let directory = world.directory;
    world.pacemaker.stop().await.unwrap();
    eventually("its request is dropped", async || (world.receiver.dropped() == 1).then_some(())).await;
    let mut config = config(directory.path());
    config.advertise = address;
    let pacemaker = Pacemaker::start_with(config).await;

    let run = pacemaker.administrator().cron_run(run.id).await.unwrap();
    assert_eq!(run.state, CronRunState::Lost, "{run:?}");
    assert!(run.outcome.contains("stopped"), "{run:?}");
}

#[tokio::test]
async fn command_fails_with_the_name_of_its_only_node_if_that_is_silent() {
    let crons = format!("{{runspec: \"{NEVER}\", command: clean, name: cron, timeout: 20s}}");
    let world = World::with(1, &crons).await;
    let World { client, application, _node: heart, .. } = world;
    drop(heart);

    let started = client.start_cron_run(application, "cron", &key()).await.unwrap();
    let run = ended(&client, started.id).await;

    assert_eq!(run.state, CronRunState::Failed, "{run:?}");
    assert!(run.outcome.contains("(testing) does not answer"), "{run:?}");
}
