//! The leader is killed again and again, at random moments around slots. No slot fires twice, a slot is only lost if
//! the policy allows it, and each record agrees with what the receiver saw.
//!
//! The soak run takes some twelve minutes; `PM_TEST_SEED` repeats its moments.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use common::api::{CronRunState, CronRunView};
use common::id::RunId;
use common::time::{Span, Timestamp};
use testing::rounds;

use crate::crons::leaders::{Fleet, GRACE, RATE, assert_every_slot_has_one_record};
use crate::crons::receiver::Call;
use crate::harness::eventually;

/// How long a busy leader takes to decide about a slot, in milliseconds of the fast clock: half a real second.
const MAX_DECISION_MS: u64 = 10_000;
/// The longest timeout of an attempt, in milliseconds of the fast clock.
const MAX_ATTEMPT_MS: u64 = 50_000;
/// Crons that are due in each slot, by what they do.
const CRONS: &str = "
    {runspec: \"* * * * *\", uri: /ok?plain-1, name: plain-1, timeout: 10s}
    {runspec: \"* * * * *\", uri: /ok?plain-2, name: plain-2, timeout: 10s}
    {runspec: \"* * * * *\", uri: /ok?plain-3, name: plain-3, timeout: 10s}
    {runspec: \"* * * * *\", uri: /ok?plain-4, name: plain-4, timeout: 10s}
    {runspec: \"* * * * *\", uri: /ok?allow, name: allow, timeout: 10s, overlap: allow}
    {runspec: \"* * * * *\", uri: /ok?replace, name: replace, timeout: 10s, overlap: replace}
    {runspec: \"* * * * *\", uri: /slow, name: slow, timeout: 50s}
    {runspec: \"* * * * *\", uri: /ok?retried, name: retried, timeout: 10s, retries: 3}
    {runspec: \"* * * * *\", uri: /fail, name: failing, timeout: 10s, retries: 1}
    {runspec: \"* * * * *\", uri: /ok?once, name: once, timeout: 10s, missed: once}
";

/// A leader that was killed.
#[derive(Debug)]
struct LeaderKill {
    member: u64,
    died: Timestamp,
    /// When the next leader was first seen.
    led: Timestamp,
    elapsed: Duration,
}

impl LeaderKill {
    /// True if no leader could fire this slot in time: the slot became due after the kill or right before it, and was
    /// too old when the next leader took over.
    fn explains_missed(&self, slot: Timestamp) -> bool {
        let fired_until = Timestamp((self.led.0 + MAX_DECISION_MS).saturating_sub(GRACE));
        slot.0 + MAX_DECISION_MS >= self.died.0 && slot <= fired_until
    }

    /// True if the killed leader had an attempt of this run under way when it died.
    fn explains_lost(&self, run: &CronRunView) -> bool {
        let ran_on_member = run.node.is_some_and(|node| node.0 == self.member);
        let started = run.started.unwrap();
        let longest = MAX_ATTEMPT_MS * u64::from(run.attempts);
        ran_on_member && started.0 <= self.died.0 && started.0 + longest >= self.died.0
    }
}

/// Every record that was ever read, in its newest form.
#[derive(Default)]
struct History(BTreeMap<String, BTreeMap<RunId, CronRunView>>);

impl History {
    async fn read(&mut self, fleet: &Fleet, names: &[String]) {
        for name in names {
            let recorded = self.0.entry(name.clone()).or_default();
            for run in fleet.runs(name).await {
                recorded.insert(run.id, run);
            }
        }
    }

    /// Reads until all records up to a slot are final, and leaves out what is newer.
    async fn settle(&mut self, fleet: &Fleet, names: &[String], last: Timestamp) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            self.read(fleet, names).await;
            for runs in self.0.values_mut() {
                runs.retain(|_, run| run.scheduled <= last);
            }
            let Some(open) = self.0.values().flat_map(BTreeMap::values).find(|run| !run.state.is_final()) else {
                return;
            };
            assert!(Instant::now() < deadline, "not final: {open:?}");
            tokio::task::yield_now().await;
        }
    }

    /// Checks the records of each cron against the calls that arrived, and returns statistics.
    fn check(&self, names: &[String], calls: &[Call]) -> String {
        let mut by_run: BTreeMap<RunId, Vec<&Call>> = BTreeMap::new();
        for call in calls {
            by_run.entry(RunId(call.run())).or_default().push(call);
        }

        let mut stats = String::new();
        for name in names {
            let runs: Vec<CronRunView> = self.0[name].values().cloned().collect();
            let mut states: BTreeMap<String, u64> = BTreeMap::new();
            for run in &runs {
                check_run(run, by_run.get(&run.id).map_or(&[], Vec::as_slice));
                *states.entry(format!("{:?}", run.state)).or_default() += run.count;
            }

            assert_no_slot_twice(name, &runs, &by_run);
            if name == "once" {
                // A run that makes up for missed slots stands for one of them.
                assert!(!runs.is_empty());
            } else {
                assert_every_slot_has_one_record(&runs);
            }
            writeln!(stats, "{name}: {} records, slots by outcome {states:?}", runs.len()).unwrap();
        }

        write!(stats, "{} calls in all", calls.len()).unwrap();
        stats
    }
}

impl History {
    /// Checks that a kill explains every missed slot and every lost run.
    fn check_losses(&self, kills: &[LeaderKill]) {
        for run in self.0.values().flat_map(BTreeMap::values) {
            match run.state {
                CronRunState::Missed => {
                    for slot in (run.scheduled.0..=run.last_scheduled.0).step_by(60_000).map(Timestamp) {
                        let is_excused = kills.iter().any(|kill| kill.explains_missed(slot));
                        assert!(is_excused, "{slot} of {run:?}: {kills:?}");
                    }
                }
                CronRunState::Lost => {
                    let is_excused = kills.iter().any(|kill| kill.explains_lost(run));
                    assert!(is_excused, "{run:?}: {kills:?}");
                }
                CronRunState::Succeeded
                | CronRunState::Failed
                | CronRunState::TimedOut
                | CronRunState::Replaced
                | CronRunState::Skipped
                | CronRunState::Waiting
                | CronRunState::Running
                | CronRunState::Backoff => {}
            }
        }
    }
}

/// Checks the record of one run against its calls.
fn check_run(run: &CronRunView, calls: &[&Call]) {
    let attempts: BTreeSet<u32> = calls.iter().map(|call| call.attempt()).collect();
    let reason = || format!("{run:?}: attempts {attempts:?} came");
    assert_eq!(attempts.len(), calls.len(), "an attempt was sent twice: {}", reason());
    assert!(attempts.iter().all(|attempt| *attempt <= run.attempts), "{}", reason());

    let slot = run.scheduled.to_string();
    for call in calls {
        assert_eq!(call.header("pm-cron-scheduled"), slot, "{}", reason());
    }

    let arrived = attempts.contains(&run.attempts);
    match run.state {
        CronRunState::Succeeded => {
            assert!(arrived && run.status == Some(200), "{}", reason());
        }
        // The receiver answers every request that arrives, so a run without a status did not arrive.
        CronRunState::Failed => assert_eq!(arrived, run.status.is_some(), "{}", reason()),
        CronRunState::Lost | CronRunState::TimedOut => {
            let is_unsent = ["not sent", "no instance"].iter().any(|prefix| run.outcome.starts_with(prefix));
            assert!(!(is_unsent && arrived), "{}", reason());
        }
        // The last attempt may have been replaced before it came.
        CronRunState::Replaced => assert_eq!(run.status, None, "{}", reason()),
        CronRunState::Skipped | CronRunState::Missed => {
            assert!(calls.is_empty(), "{}", reason());
        }
        CronRunState::Waiting | CronRunState::Running | CronRunState::Backoff => {
            panic!("not final: {}", reason());
        }
    }

    assert!(!run.outcome.is_empty(), "{}", reason());
}

/// No two runs of a cron were sent for one slot.
fn assert_no_slot_twice(name: &str, runs: &[CronRunView], calls: &BTreeMap<RunId, Vec<&Call>>) {
    let mut slots: BTreeMap<Timestamp, RunId> = BTreeMap::new();
    for run in runs.iter().filter(|run| calls.contains_key(&run.id)) {
        let earlier_run = slots.insert(run.scheduled, run.id);
        assert_eq!(earlier_run, None, "{name}: slot {} was fired twice", run.scheduled);
        let is_retried = matches!(name, "retried" | "failing");
        let max = if is_retried { 4 } else { 1 };
        assert!(calls[&run.id].len() <= max, "{run:?}");
    }
}

fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

/// The times in this file assume this rate of the clock.
const _: () = assert!(RATE == 20 && Span::seconds(12).0 == 12_000);

mod full {
    use super::*;

    #[tokio::test]
    async fn killed_leaders_fire_no_slot_twice_and_lose_none() {
        let kills: u64 = rounds(2, 6, 200);
        let mut random = Random(number_from_env("PM_TEST_SEED", 0x5eed));
        let mut fleet = Fleet::with(2, CRONS).await;
        let names: Vec<String> =
            fleet.client.crons(fleet.application).await.unwrap().into_iter().map(|cron| cron.name).collect();
        let mut history = History::default();
        eventually("crons fire", async || (!fleet.receiver.calls().is_empty()).then_some(())).await;

        let mut deaths = Vec::new();
        for _ in 0..kills {
            history.read(&fleet, &names).await;
            let leader = fleet.processes.leader().await;
            // Most kills fall between 12 s before a slot and 24 s after it: in real time, 0.6 s and 1.2 s.
            let next = fleet.wall.now().0.next_multiple_of(60_000);
            let moment = Timestamp((next + random.below(36_000)).saturating_sub(12_000));
            let remaining = fleet.wall.real_duration(moment.since(fleet.wall.now()));
            let until = Instant::now() + remaining;
            tokio::time::sleep_until(until.into()).await;

            fleet.processes.kill(leader);
            let killed = Instant::now();
            let died = fleet.wall.now();
            fleet.processes.leader().await;
            deaths.push(LeaderKill { member: leader, died, led: fleet.wall.now(), elapsed: killed.elapsed() });
            fleet.processes.launch(leader, "");
        }

        let quiet = Timestamp(fleet.wall.now().0.next_multiple_of(60_000) + 150_000);
        fleet.wait_until(quiet).await;
        history.settle(&fleet, &names, Timestamp(quiet.0 - 120_000)).await;

        let stats = history.check(&names, &fleet.receiver.calls());
        history.check_losses(&deaths);
        let mut elapsed: Vec<Duration> = deaths.iter().map(|kill| kill.elapsed).collect();
        elapsed.sort_unstable();
        println!("{kills} kills; next leader after {:?} (median)", elapsed.get(elapsed.len() / 2));
        println!("{stats}");
    }
}
