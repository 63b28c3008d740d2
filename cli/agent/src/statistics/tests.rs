//! Tests of queries for seconds and minutes, before and after a restart.

use common::api::statistics::{Question, SeriesGrouping, StatisticsQuery};
use common::id::{ApplicationId, InstanceId, InstanceTypeName, VersionNumber};
use common::statistics::{Latency, PeriodMetrics, Record, Subject, Window};

use super::*;

/// A start time that is not on a minute boundary.
const START: u64 = 1_800_000_030;

fn subject(instance: u64) -> Subject {
    Subject {
        application: ApplicationId(1),
        instance_type: InstanceTypeName::parse("web").ok(),
        version: Some(VersionNumber(1)),
        instance: Some(InstanceId(instance)),
    }
}

/// Two instances with one request per second each.
fn collector(data: &Path) -> StatisticsCollector {
    let statistics = Statistics::new(data);
    let counters: Counters = Box::new(|_, sample| {
        for instance in [1, 2] {
            let amount = PeriodMetrics { latency: Latency::new(vec![1]), memory: 1 << 20, ..PeriodMetrics::default() };
            sample.add(subject(instance), amount);
        }
    });
    statistics.add("router", counters);
    StatisticsCollector::new(statistics)
}

fn run(collector: &mut StatisticsCollector, from: u64, seconds: u64) {
    for second in from..from + seconds {
        collector.tick(Timestamp((second + 1) * 1000 + 3), Span(1000));
    }
}

fn run_query(collector: &StatisticsCollector, last: u64, step: u64, now: u64) -> Record {
    let query = StatisticsQuery { last: Some(last), step: Some(step), ..StatisticsQuery::default() };
    let now = Timestamp(now * 1000 + 500);
    let Window { from, step, count } = Window::of(&query, now);
    let request = Question {
        from,
        step,
        count,
        by: Some(SeriesGrouping::Application),
        application: None,
        needs_requests: false,
        now,
    };
    collector.statistics.answer(&request, now)
}

/// The requests and memory of each step.
fn amounts(record: &Record) -> Vec<(u64, u64)> {
    record
        .steps
        .values()
        .flat_map(|sample| sample.amounts.values())
        .map(|amount| (amount.latency.requests(), amount.memory))
        .collect()
}

#[test]
fn recent_steps_are_computed_from_per_second_samples() {
    let dir = tempfile::tempdir().unwrap();
    let mut collector = collector(dir.path());
    run(&mut collector, START, 200);

    let seconds = run_query(&collector, 4, 1, START + 201);
    let minutes = run_query(&collector, 180, 60, START + 201);

    assert_eq!(amounts(&seconds), [(2, 2 << 20); 4]);
    assert_eq!(amounts(&minutes), [(120, 2 << 20); 3]);
    assert!(minutes.cores_milli > 0);
}

#[test]
fn per_minute_totals_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut before = collector(dir.path());
    run(&mut before, START, 150);
    before.end_minute();
    drop(before);

    let mut after = collector(dir.path());
    run(&mut after, START + 155, 5);

    // 30 seconds, a complete minute, and a minute in two parts.
    let total = run_query(&after, 300, 300, START + 161);
    assert_eq!(amounts(&total), [(2 * 155, 2 << 20)]);
    // The seconds before the restart are lost.
    assert_eq!(amounts(&run_query(&after, 30, 10, START + 161)), [(10, 2 << 20)]);
}

#[test]
fn queries_are_corrected_for_clock_skew() {
    let dir = tempfile::tempdir().unwrap();
    let mut collector = collector(dir.path());
    run(&mut collector, START, 10);
    let now = Timestamp((START + 11) * 1000);
    let request = Question {
        needs_requests: false,
        from: START - 3600,
        step: 10,
        count: 1,
        by: None,
        application: None,
        now: Timestamp(now.0 - 3_600_000),
    };

    let record = collector.statistics.answer(&request, now);

    assert_eq!(record.steps.len(), 1);
    assert!(record.steps[&0].amounts.is_empty());
    assert!(record.steps[&0].machine.is_some());
}

#[test]
fn statistics_keep_working_when_disk_writes_fail() {
    let dir = tempfile::tempdir().unwrap();
    let mut collector = collector(dir.path());
    std::fs::write(dir.path().join(STATISTICS_DIRECTORY), "in the way").unwrap();

    run(&mut collector, START, 100);

    assert!(collector.is_failing);
    assert_eq!(amounts(&run_query(&collector, 4, 1, START + 101)).len(), 4);
}
