//! Tests of queries for seconds and minutes, before and after a restart.

use common::api::statistics::{Question, SeriesOf, StatisticsQuery};
use common::id::{ApplicationId, InstanceId, InstanceTypeName, VersionNumber};
use common::statistics::{Amount, Latency, Record, Subject, Window};

use super::*;

/// Not at the start of a minute.
const BEGIN: u64 = 1_800_000_030;

fn subject(instance: u64) -> Subject {
    Subject {
        application: ApplicationId(1),
        instance_type: InstanceTypeName::parse("web").ok(),
        version: Some(VersionNumber(1)),
        instance: Some(InstanceId(instance)),
    }
}

/// Two instances with one request per second each.
fn keeper(data: &Path) -> StatisticsCollector {
    let statistics = Statistics::new(data);
    let counters: Counters = Box::new(|_, moment| {
        for instance in [1, 2] {
            let amount = Amount {
                latency: Latency::new(vec![1]),
                memory: 1 << 20,
                ..Amount::default()
            };
            moment.add(subject(instance), amount);
        }
    });
    statistics.add("router", counters);
    StatisticsCollector::new(statistics)
}

fn run(keeper: &mut StatisticsCollector, from: u64, seconds: u64) {
    for second in from..from + seconds {
        keeper.tick(Timestamp((second + 1) * 1000 + 3), Span(1000));
    }
}

fn ask(keeper: &StatisticsCollector, last: u64, step: u64, now: u64) -> Record {
    let query = StatisticsQuery {
        last: Some(last),
        step: Some(step),
        ..StatisticsQuery::default()
    };
    let now = Timestamp(now * 1000 + 500);
    let Window { from, step, count } = Window::of(&query, now);
    let question = Question {
        from,
        step,
        count,
        by: Some(SeriesOf::Application),
        application: None,
        now,
    };
    keeper.statistics.answer(&question, now)
}

/// The requests and memory of each step.
fn amounts(record: &Record) -> Vec<(u64, u64)> {
    let moments = record.steps.values();
    let amounts = moments.flat_map(|moment| moment.amounts.values());
    amounts
        .map(|amount| (amount.latency.requests(), amount.memory))
        .collect()
}

#[test]
fn steps_are_made_of_seconds_while_these_are_here() {
    let place = tempfile::tempdir().unwrap();
    let mut keeper = keeper(place.path());
    run(&mut keeper, BEGIN, 200);

    let seconds = ask(&keeper, 4, 1, BEGIN + 201);
    let minutes = ask(&keeper, 180, 60, BEGIN + 201);

    assert_eq!(amounts(&seconds), [(2, 2 << 20); 4]);
    assert_eq!(amounts(&minutes), [(120, 2 << 20); 3]);
    assert!(minutes.cores_milli > 0);
}

#[test]
fn minutes_are_there_after_a_restart_and_for_as_long_as_it_took() {
    let place = tempfile::tempdir().unwrap();
    let mut before = keeper(place.path());
    run(&mut before, BEGIN, 150);
    before.end_minute();
    drop(before);

    let mut after = keeper(place.path());
    run(&mut after, BEGIN + 155, 5);

    // 30 seconds, a complete minute, and one in two parts.
    let all = ask(&after, 300, 300, BEGIN + 161);
    assert_eq!(amounts(&all), [(2 * 155, 2 << 20)]);
    // The seconds before the restart are lost.
    assert_eq!(amounts(&ask(&after, 30, 10, BEGIN + 161)), [(10, 2 << 20)]);
}

#[test]
fn a_clock_that_differs_moves_nothing() {
    let place = tempfile::tempdir().unwrap();
    let mut keeper = keeper(place.path());
    run(&mut keeper, BEGIN, 10);
    let now = Timestamp((BEGIN + 11) * 1000);
    let question = Question {
        from: BEGIN - 3600,
        step: 10,
        count: 1,
        by: None,
        application: None,
        now: Timestamp(now.0 - 3_600_000),
    };

    let record = keeper.statistics.answer(&question, now);

    assert_eq!(record.steps.len(), 1);
    assert!(record.steps[&0].amounts.is_empty());
    assert!(record.steps[&0].machine.is_some());
}

#[test]
fn a_disk_that_takes_nothing_stops_nothing() {
    let place = tempfile::tempdir().unwrap();
    let mut keeper = keeper(place.path());
    std::fs::write(place.path().join(DIRECTORY), "in the way").unwrap();

    run(&mut keeper, BEGIN, 100);

    assert!(keeper.is_failing);
    assert_eq!(amounts(&ask(&keeper, 4, 1, BEGIN + 101)).len(), 4);
}
