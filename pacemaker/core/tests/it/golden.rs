//! Snapshots of past releases: each must still load, for ever.
//!
//! `GOLDEN_WRITE=1` writes this release's snapshot again; do so only before the release is published.

mod protocols;

use std::collections::BTreeSet;

use common::api::CronRunState;
use common::cron::Zone;
use common::id::NodeId;
use common::protocol::ProtocolVersion;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use pacemaker_core::lookups::jobs;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::state::FormatError;
use pacemaker_core::{State, invariants};
use pacemaker_views::crons::planner::CronPlanner;
use pacemaker_views::crons::views::cron_runs;
use pacemaker_views::plan::plan;
use pacemaker_views::routes::table;

use crate::crons::world::{CronWorld, DAY, HOUR, MINUTE, SECOND, START, cron, with_crons};

/// A snapshot in the first release's format, of a cluster with everything in it.
const FORM_1: &[u8] = include_bytes!("golden/state-1.msgpack");
/// The same format with web crons: suspended, waiting, running, backing off, ended, missed.
const FORM_1_WITH_CRONS: &[u8] = include_bytes!("golden/state-1-crons.msgpack");

#[test]
fn snapshot_in_the_first_format_still_loads() {
    let state: State = rmp_serde::from_slice(FORM_1).unwrap();

    assert_eq!(invariants::invariants(&state), Vec::<String>::new());
    assert!(state.is_initialized());
    assert_eq!(state.nodes().len(), 3);
    assert_eq!(state.applications().len(), 3);
    assert!(!table::routes(&state).routes.is_empty());
    assert!(!jobs::jobs(&state, None, None, 100).is_empty());

    let reports = NodeReports { elected: Timestamp(u64::MAX), ..NodeReports::default() };
    assert!(plan(&state, &reports, Timestamp(u64::MAX)).len() < 256);

    let encoded = rmp_serde::to_vec_named(&state).unwrap();
    assert_eq!(rmp_serde::from_slice::<State>(&encoded).unwrap(), state);
}

#[test]
fn snapshot_with_crons_still_loads_and_they_keep_firing() {
    write_if_requested();

    let state: State = rmp_serde::from_slice(FORM_1_WITH_CRONS).unwrap();

    assert_eq!(invariants::invariants(&state), Vec::<String>::new());
    let application = *state.applications().keys().next().unwrap();
    let runs = cron_runs(&state, application, None, None, 1_000);
    for expected in [
        CronRunState::Waiting,
        CronRunState::Running,
        CronRunState::Backoff,
        CronRunState::Succeeded,
        CronRunState::Missed,
    ] {
        assert!(runs.iter().any(|run| run.state == expected), "{expected:?}");
    }

    let record = &state.applications()[&application];
    assert!(record.cron_key.is_some());
    assert!(record.crons.values().any(|cron| cron.suspended));

    let wall = Timestamp(START + 7 * DAY);
    let decisions = CronPlanner::default().plan(&state, wall, NodeId(9), &BTreeSet::new());
    assert!(!decisions.is_empty());

    let encoded = rmp_serde::to_vec_named(&state).unwrap();
    assert_eq!(rmp_serde::from_slice::<State>(&encoded).unwrap(), state);
}

#[test]
fn snapshot_from_a_newer_pm_version_is_rejected_with_the_reason() {
    let mut value = serde_json::to_value(State::default()).unwrap();
    let found = ProtocolVersion(ProtocolVersion::CURRENT.0 + 1);
    value["format"] = found.0.into();

    let error = serde_json::from_value::<State>(value).unwrap_err();

    assert!(error.to_string().contains(&FormatError { found }.to_string()), "{error}");
}

/// A state with cron runs in many different phases.
fn sample_state() -> State {
    let mut world = CronWorld::new(1);
    let mut tick = cron("tick", "*/5 * * * *");
    tick.retries = 3;
    tick.timezone = Zone::parse("Europe/Paris").unwrap();
    tick.username = Some("cron".to_owned());
    tick.password = Some(Secret::new("sesame".to_owned()));
    let mut slow = cron("slow", "0 * * * *");
    slow.timeout = Span::seconds(3_600);
    let crons = vec![tick, slow, cron("rest", "@daily"), cron("hand", "@yearly")];
    let application = world.deploy(&with_crons("hello", crons));

    world.fails_one_in = 2;
    world.run_for(HOUR);
    world.suspend(application, "rest");
    world.sleep_for(3 * HOUR);
    world.duration = (HOUR, HOUR);
    world.run_for(30 * MINUTE);

    world.duration = (SECOND, SECOND);
    world.fails_one_in = 1;
    while !world.phases(application, "tick").iter().any(|phase| matches!(phase, RunPhase::Backoff { .. })) {
        world.run_for(SECOND / 2);
    }
    world.start_run(application, "hand").unwrap();
    world.state
}

#[expect(clippy::disallowed_methods, reason = "the one file that a person asks this test to write")]
fn write_if_requested() {
    if std::env::var("GOLDEN_WRITE").is_ok() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/golden/state-1-crons.msgpack");
        let bytes = rmp_serde::to_vec_named(&sample_state()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}
