//! The leader dies, or is stopped, at the worst moments: each slot has one record, and that record
//! agrees with what the receiver saw.

use std::collections::BTreeMap;

use common::api::{CronRunState, CronRunView};
use common::id::{ApplicationId, RunId};
use common::time::Timestamp;
use pacemaker::WallClock;
use pacemaker_client::Client;
use rustix::process::Signal;
use tokio::time::Instant;

use crate::crons::process::Processes;
use crate::crons::receiver::Receiver;
use crate::crons::{NEVER, deploy, ended, key, manifest, node, node_client, real_now};
use crate::harness::eventually;
use crate::node::FakeNode;

/// A minute passes in three seconds. The 30 seconds in which a slot may be fired late then take one and a half real
/// seconds, which is longer than an election.
pub(super) const RATE: u32 = 20;
/// How long after its slot a run is being recorded and sent, in milliseconds of the fast clock: 22 real ms.
const AFTER_SLOT: u64 = 22 * RATE as u64;
/// How old a slot may be when it is fired, in milliseconds of the fast clock.
pub(super) const GRACE: u64 = 30_000;
/// Milliseconds until three pacemakers are a group and an application is deployed; until then the
/// clock goes as the log's does.
const DEPLOYED_WITHIN: u64 = 8_000;

/// Three pacemakers, and an application that records its calls.
pub(super) struct Fleet {
    pub(super) processes: Processes,
    pub(super) client: Client,
    pub(super) receiver: Receiver,
    pub(super) application: ApplicationId,
    pub(super) wall: WallClock,
    _node: FakeNode,
}

impl Fleet {
    pub(super) async fn with(quantity: u32, crons: &str) -> Self {
        Self::at_rate(RATE, quantity, crons).await
    }

    /// For manual runs. They are dated by the time of the log, so a fast clock would find them overdue.
    async fn in_real_time(crons: &str) -> Self {
        Self::at_rate(1, 1, crons).await
    }

    async fn at_rate(rate: u32, quantity: u32, crons: &str) -> Self {
        let start = Timestamp(real_now().0 + DEPLOYED_WITHIN);
        let processes = Processes::start(start, rate).await;
        let client = processes.client();
        let receiver = Receiver::new();
        let urls = processes.urls();
        let node = node(&node_client(&urls), &receiver, &urls[0]).await;
        let application = deploy(&client, &manifest(quantity, crons)).await;
        let fleet =
            Self { processes, client, receiver, application, wall: WallClock::scaled(start, rate), _node: node };
        fleet.wait_until(start).await;
        fleet
    }

    /// The runs of a cron, newest first. Retries until the request succeeds.
    pub(super) async fn runs(&self, cron: &str) -> Vec<CronRunView> {
        eventually("the runs are listed", async || {
            self.client.cron_runs(self.application, Some(cron), None, 100).await.ok()
        })
        .await
    }

    /// Waits until this clock has passed `time`.
    pub(super) async fn wait_until(&self, time: Timestamp) {
        eventually("time has passed", async || (self.wall.now() > time).then_some(())).await;
    }
}

/// When a leader died, and when the next leader was first seen.
struct LeaderCrash {
    died: Timestamp,
    led: Timestamp,
}

/// Lets a leader die at a crash point during its first slot. Returns the runs as they are three slots later, oldest
/// first.
async fn crash_at(point: &str, cron: &str) -> (Fleet, Vec<CronRunView>, LeaderCrash) {
    let mut fleet = Fleet::with(1, cron).await;
    let old_leader = fleet.processes.leader().await;
    for member in (1..=3).filter(|member| *member != old_leader) {
        fleet.processes.kill(member);
        fleet.processes.launch(member, point);
        fleet.processes.wait_until_following(member).await;
    }

    fleet.processes.leader().await;
    fleet.processes.kill(old_leader);
    let armed = fleet.processes.leader().await;
    // The other two members restart without a crash point, so either of them can be the next leader.
    fleet.processes.launch(old_leader, "");
    fleet.processes.wait_until_following(old_leader).await;
    let third = 6 - old_leader - armed;
    fleet.processes.kill(third);
    fleet.processes.launch(third, "");

    fleet.processes.wait_for_exit(armed).await;
    let died = fleet.wall.now();
    fleet.processes.leader().await;
    let led = fleet.wall.now();
    fleet.processes.launch(armed, "");

    fleet.wait_until(Timestamp(led.0 + 180_000)).await;
    let mut runs = fleet.runs("cron").await;
    runs.reverse();
    (fleet, runs, LeaderCrash { died, led })
}

/// The number of calls for each run and attempt.
fn calls(fleet: &Fleet) -> BTreeMap<(RunId, u32), usize> {
    let mut counts = BTreeMap::new();
    for call in fleet.receiver.calls() {
        *counts.entry((RunId(call.run()), call.attempt())).or_insert(0) += 1;
    }
    counts
}

/// Every minute from the first record to the last has one record.
pub(super) fn assert_every_slot_has_one_record(runs: &[CronRunView]) {
    let mut slots = BTreeMap::new();
    for run in runs {
        for slot in (run.scheduled.0..=run.last_scheduled.0).step_by(60_000) {
            assert!(slots.insert(slot, run.id).is_none(), "{run:?} twice");
        }
    }
    let first = slots.keys().next().unwrap();
    let last = slots.keys().last().unwrap();
    let expected: Vec<u64> = (*first..=*last).step_by(60_000).collect();
    assert_eq!(slots.keys().copied().collect::<Vec<_>>(), expected);
}

mod full {
    use super::*;

    #[tokio::test]
    async fn leader_that_dies_before_the_record_leaves_the_slot_to_the_next() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron}";
        let (fleet, runs, LeaderCrash { died, led }) = crash_at("before-record", cron).await;

        assert_every_slot_has_one_record(&runs);
        assert!(runs.iter().all(|run| run.state != CronRunState::Lost), "{runs:?}");
        let calls = calls(&fleet);
        assert!(calls.values().all(|count| *count == 1));

        let slot = Timestamp(died.0 / 60_000 * 60_000);
        let run = runs.iter().find(|run| (run.scheduled..=run.last_scheduled).contains(&slot)).unwrap();
        // On a busy machine, the new leader may need half a real second to decide.
        let is_too_late = led.0 + 10_000 > slot.0 + GRACE;
        if run.state == CronRunState::Missed {
            assert!(is_too_late, "led at {led}: {run:?}");
        } else {
            assert_eq!(run.state, CronRunState::Succeeded, "{run:?}");
            assert_eq!(calls.get(&(run.id, 1)), Some(&1), "{run:?}");
        }
    }

    #[tokio::test]
    async fn run_is_reported_lost_if_the_leader_dies_between_recording_and_sending_it() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron, timeout: 5s}";
        let (fleet, runs, _) = crash_at("before-request", cron).await;

        assert_every_slot_has_one_record(&runs);
        let lost: Vec<_> = runs.iter().filter(|run| run.state == CronRunState::Lost).collect();
        assert!(!lost.is_empty(), "{runs:?}");
        let calls = calls(&fleet);
        for run in lost {
            assert_eq!(calls.get(&(run.id, 1)), None, "{run:?}");
            assert!(!run.outcome.is_empty(), "{run:?}");
        }
        assert!(calls.values().all(|count| *count == 1), "{calls:?}");
    }

    #[tokio::test]
    async fn run_is_not_repeated_if_the_leader_dies_before_reporting_its_outcome() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron, timeout: 5s}";
        let (fleet, runs, _) = crash_at("after-answer", cron).await;

        assert_every_slot_has_one_record(&runs);
        let lost: Vec<_> = runs.iter().filter(|run| run.state == CronRunState::Lost).collect();
        assert!(!lost.is_empty(), "{runs:?}");
        let calls = calls(&fleet);
        for run in lost {
            assert_eq!(calls.get(&(run.id, 1)), Some(&1), "{run:?}");
        }
        assert!(calls.values().all(|count| *count == 1), "{calls:?}");
    }

    #[tokio::test]
    async fn retries_of_a_lost_run_carry_its_number() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron, timeout: 5s, retries: 3}";
        let (fleet, runs, _) = crash_at("after-answer", cron).await;

        assert_every_slot_has_one_record(&runs);
        let retried: Vec<_> = runs.iter().filter(|run| run.attempts > 1).collect();
        assert!(!retried.is_empty(), "{runs:?}");
        let calls = calls(&fleet);
        for run in retried {
            assert_eq!(run.state, CronRunState::Succeeded, "{run:?}");
            assert!(calls.contains_key(&(run.id, run.attempts)), "{run:?}");
        }
        assert!(calls.values().all(|count| *count == 1), "{calls:?}");
    }

    #[tokio::test]
    async fn leader_paused_across_a_slot_fires_nothing_when_it_resumes() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron}";
        let fleet = Fleet::with(1, cron).await;
        let leader = fleet.processes.leader().await;
        eventually("a slot has fired", async || (!fleet.receiver.calls().is_empty()).then_some(())).await;

        fleet.processes.signal(leader, Signal::STOP);
        let stopped = fleet.wall.now();
        fleet.processes.leader_except(leader).await;
        fleet.wait_until(Timestamp(stopped.0 + 150_000)).await;
        fleet.processes.signal(leader, Signal::CONT);
        let resumed = fleet.wall.now();
        fleet.wait_until(Timestamp(resumed.0 + 130_000)).await;

        let mut runs = fleet.runs("cron").await;
        runs.reverse();
        assert_every_slot_has_one_record(&runs);
        let calls = calls(&fleet);
        assert!(calls.values().all(|count| *count == 1), "{calls:?}");
        let stale = runs.iter().filter(|run| {
            run.node.is_some_and(|node| node.0 == leader)
                && run.started.is_some_and(|started| started > stopped && started < resumed)
        });
        assert_eq!(stale.count(), 0, "{runs:?}");
    }

    #[tokio::test]
    async fn leader_shut_down_right_after_a_slot_loses_no_run() {
        let cron = "{runspec: \"* * * * *\", uri: /ok, name: cron}";
        let mut fleet = Fleet::with(1, cron).await;
        let leader = fleet.processes.leader().await;
        eventually("a slot has fired", async || (!fleet.receiver.calls().is_empty()).then_some(())).await;

        // At this moment, the slot's run has been recorded but not yet sent.
        let slot = Timestamp((fleet.wall.now().0 + 10_000).next_multiple_of(60_000));
        let moment = Timestamp(slot.0 + AFTER_SLOT);
        let until = Instant::now() + fleet.wall.until(moment);
        tokio::time::sleep_until(until).await;
        fleet.processes.signal(leader, Signal::TERM);
        fleet.processes.wait_for_exit(leader).await;
        fleet.wait_until(Timestamp(slot.0 + 130_000)).await;

        let mut runs = fleet.runs("cron").await;
        runs.reverse();
        assert_every_slot_has_one_record(&runs);
        runs.retain(|run| run.scheduled <= slot);
        let is_good = |run: &CronRunView| run.state == CronRunState::Succeeded;
        assert!(runs.iter().all(is_good), "{runs:?}");
        let calls = calls(&fleet);
        assert!(calls.values().all(|count| *count == 1), "{calls:?}");
    }

    #[tokio::test]
    async fn log_of_a_run_is_read_through_any_pacemaker_while_its_runner_lives() {
        let cron = format!("{{runspec: \"{NEVER}\", uri: /ok, name: cron}}");
        let mut fleet = Fleet::in_real_time(&cron).await;
        let started = fleet.client.start_cron_run(fleet.application, "cron", &key()).await.unwrap();
        let run = ended(&fleet.client, started.id).await;
        assert_eq!(run.state, CronRunState::Succeeded, "{run:?}");
        let runner = run.node.unwrap().0;

        for member in 1..=3 {
            let client = fleet.processes.client_of(member);
            let log = client.cron_run_log(run.id, 0).await.unwrap();
            let text = String::from_utf8_lossy(&log.bytes).into_owned();
            assert!(text.contains("HTTP/1.1 200 OK\n"), "{member}: {text}");
            assert!(log.is_end);
            let rest = client.cron_run_log(run.id, log.next_offset).await.unwrap();
            assert!(rest.bytes.is_empty() && rest.is_end);
        }

        fleet.processes.kill(runner);
        let leader = fleet.processes.leader().await;
        let client = fleet.processes.client_of(leader);
        let problem = eventually("the log is said to be elsewhere", async || {
            let error = client.cron_run_log(run.id, 0).await.err()?;
            error.problem().cloned()
        })
        .await;
        assert_eq!((problem.status, &*problem.code), (503, "cron_log_unreachable"));
        assert!(problem.detail.contains(&format!("pacemaker {runner}")), "{problem:?}");
    }

    #[tokio::test]
    async fn outcome_of_a_deposed_leaders_request_still_arrives() {
        let cron = format!("{{runspec: \"{NEVER}\", uri: /gate, name: cron, timeout: 1h}}");
        let fleet = Fleet::in_real_time(&cron).await;
        let run = fleet.client.start_cron_run(fleet.application, "cron", &key()).await.unwrap();
        eventually("the request is under way", async || (!fleet.receiver.calls().is_empty()).then_some(())).await;
        let runner = fleet.client.cron_run(run.id).await.unwrap().node.unwrap().0;

        fleet.processes.signal(runner, Signal::STOP);
        fleet.processes.leader_except(runner).await;
        fleet.processes.signal(runner, Signal::CONT);
        eventually("it follows another", async || {
            let view = fleet.processes.client_of(runner).cluster().await.ok()?;
            view.leader.filter(|leader| leader.0 != runner)
        })
        .await;
        fleet.receiver.open_gate(true);
        let run = ended(&fleet.client, run.id).await;

        assert_eq!(run.state, CronRunState::Succeeded, "{run:?}");
        assert_eq!((run.attempts, run.node.map(|node| node.0)), (1, Some(runner)));
        assert_eq!(fleet.receiver.calls().len(), 1);
    }
}
