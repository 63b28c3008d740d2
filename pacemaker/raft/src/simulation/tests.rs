//! Runs the stories as tests, named after the cases in the catalog. Each seed runs in its own process.

use std::process::Command;

use testing::{need, rounds};

use super::runtime::seeded;
use super::stories::Scenario;
use super::world::Verdict;

/// Select the story and the seed.
const STORY_VARIABLE: &str = "PAASMAKER_SIMULATION_STORY";
const SEED_VARIABLE: &str = "PAASMAKER_SIMULATION_SEED";
/// Prints the whole trace if it is set.
const TRACE_VARIABLE: &str = "PAASMAKER_SIMULATION_TRACE";

/// The test that plays the selected story.
const RUNNER_TEST: &str = "simulation::tests::single_seed_passes";
/// The beginning of the line with the result of a run.
const SUMMARY_PREFIX: &str = "story ";

#[test]
fn killed_leader_loses_nothing_in_simulation() {
    run_seeds(Scenario::KillLeader, 6);
}

#[test]
fn killed_group_loses_nothing_in_simulation() {
    run_seeds(Scenario::KillAll, 5);
}

#[test]
fn power_loss_on_any_number_of_members_loses_nothing_in_simulation() {
    run_seeds(Scenario::PowerLoss, 12);
}

#[test]
fn isolated_leader_acknowledges_nothing_in_simulation() {
    run_seeds(Scenario::PartitionLeader, 5);
}

#[test]
fn leader_that_receives_nothing_is_replaced_in_simulation() {
    run_seeds(Scenario::OneWay, 5);
}

#[test]
fn partial_partition_keeps_one_leader_in_simulation() {
    run_seeds(Scenario::Bridge, 5);
}

#[test]
fn stalled_links_recover_in_any_order_in_simulation() {
    run_seeds(Scenario::Swizzle, 10);
}

#[test]
fn paused_leader_serves_no_stale_data_in_simulation() {
    run_seeds(Scenario::PauseLeader, 4);
}

#[test]
fn hung_peer_does_not_block_the_others_in_simulation() {
    run_seeds(Scenario::HungPeer, 4);
}

#[test]
fn membership_changes_survive_kills_in_simulation() {
    run_seeds(Scenario::Members, 8);
}

#[test]
fn failed_flush_is_never_acknowledged_in_simulation() {
    run_seeds(Scenario::FlushFails, 8);
}

#[test]
fn member_with_a_flipped_bit_stays_out_or_has_intact_data_in_simulation() {
    run_seeds(Scenario::BitTurns, 8);
}

#[test]
fn slow_disk_causes_no_elections_in_simulation() {
    run_seeds(Scenario::SlowDisk, 4);
}

#[test]
fn member_recovers_from_a_full_disk_automatically_in_simulation() {
    run_seeds(Scenario::FullDisk, 4);
}

#[test]
fn clock_jumps_do_not_stop_progress_in_simulation() {
    run_seeds(Scenario::SetClocks, 6);
}

#[test]
fn random_faults_lose_no_data() {
    run_seeds(Scenario::Mix, 24);
}

#[test]
fn same_seed_gives_the_same_trace() {
    for story in [Scenario::PowerLoss, Scenario::Members, Scenario::Mix] {
        let first = run_in_process(story, 1).unwrap();
        let second = run_in_process(story, 1).unwrap();
        assert_eq!(first, second, "{story:?}");
    }
}

/// The other tests run this test for each of their seeds. On its own, it plays a seed that they leave out.
#[test]
fn single_seed_passes() {
    let story = std::env::var(STORY_VARIABLE).unwrap_or_else(|_| Scenario::KillLeader.name());
    let seed = std::env::var(SEED_VARIABLE).unwrap_or_else(|_| "0".to_owned());
    let story =
        Scenario::ALL.into_iter().find(|scenario| scenario.name() == story).expect("the variable names a story");
    let seed: u64 = seed.parse().expect("the seed is a number");

    let verdict = run(story, seed, std::env::var(TRACE_VARIABLE).is_ok());

    eprintln!("{SUMMARY_PREFIX}{}", verdict.summary);
    for violation in &verdict.violations {
        eprintln!("wrong: {violation}");
    }
    assert!(verdict.violations.is_empty(), "{story:?} with seed {seed}");
}

#[cfg(tokio_unstable)]
fn run(story: Scenario, seed: u64, is_verbose: bool) -> Verdict {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()))
        .build()
        .expect("a runtime can be created");
    runtime.block_on(seeded(seed, story.run(seed, is_verbose)))
}

#[cfg(not(tokio_unstable))]
fn run(_: Scenario, _: u64, _: bool) -> Verdict {
    need::TOKIO_UNSTABLE.skip()
}

fn run_seeds(story: Scenario, weight: u16) {
    let seeds: u64 = rounds(1, weight.div_ceil(2), 10 * weight);
    let failed: Vec<String> = (1..=seeds).filter_map(|seed| run_in_process(story, seed).err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Returns the line with the result, or what went wrong, with the command that repeats the run.
fn run_in_process(story: Scenario, seed: u64) -> Result<String, String> {
    if cfg!(not(tokio_unstable)) {
        need::TOKIO_UNSTABLE.skip();
    }

    let executable = std::env::current_exe().map_err(|error| error.to_string())?;
    let output = Command::new(executable)
        .args([RUNNER_TEST, "--exact", "--nocapture"])
        .env(STORY_VARIABLE, story.name())
        .env(SEED_VARIABLE, seed.to_string())
        .output()
        .map_err(|error| error.to_string())?;

    let text = String::from_utf8_lossy(&output.stderr);
    let summary = text.lines().find(|line| line.starts_with(SUMMARY_PREFIX));
    match summary {
        Some(summary) if output.status.success() => Ok(summary.to_owned()),
        _ => {
            let mut last_lines: Vec<&str> = text.lines().rev().take(30).collect();
            last_lines.reverse();
            Err(format!(
                "{story:?} with seed {seed}:\n{}\n\
                 to repeat it: {STORY_VARIABLE}={} {SEED_VARIABLE}={seed} {TRACE_VARIABLE}=1 cargo test -p pacemaker-raft --lib {RUNNER_TEST} -- \
                 --exact --nocapture\n",
                last_lines.join("\n"),
                story.name(),
            ))
        }
    }
}
