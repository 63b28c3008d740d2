//! Formats statistics as tables, the busiest first.

use std::cmp::Reverse;

use common::api::statistics::{NodePoint, NodeSeries, NodeStatistics, Point, Series, Statistics};
use common::id::NodeId;
use common::size::ByteSize;
use common::time::{Span, latency};

use crate::commands::status::optional;
use crate::terminal::output::table;

/// The columns of every table.
const METRIC_COLUMNS: [&str; 7] = ["REQUESTS/S", "ERRORS/S", "P95", "IN/S", "OUT/S", "MEMORY", "CPU"];

pub(super) fn applications(statistics: &Statistics) -> String {
    if statistics.series.is_empty() {
        let empty_text = "There are no applications; `pm deploy DIR` deploys one.\n";
        return format!("{empty_text}{}", silent_notice(&statistics.silent));
    }

    let header = [&["APPLICATION", "WORKSPACE"], &METRIC_COLUMNS[..]].concat();
    let rows = busiest(statistics).map(|(series, point)| {
        let names = vec![series.name.to_string(), series.workspace.to_string()];
        [names, metric_cells(point, statistics.step)].concat()
    });
    table(&header, rows) + &silent_notice(&statistics.silent)
}

pub(super) fn instances(statistics: &Statistics) -> String {
    if statistics.series.is_empty() {
        return format!("No instances.\n{}", silent_notice(&statistics.silent));
    }

    let header = [&["INSTANCE", "TYPE", "RELEASE", "NODE"], &METRIC_COLUMNS[..]].concat();
    let rows = busiest(statistics).map(|(series, point)| {
        let names = vec![
            optional(series.instance.as_ref()),
            optional(series.instance_type.as_ref()),
            optional(series.version.as_ref()),
            optional(series.node.as_ref()),
        ];
        [names, metric_cells(point, statistics.step)].concat()
    });
    table(&header, rows) + &silent_notice(&statistics.silent)
}

pub(super) fn nodes(statistics: &NodeStatistics) -> String {
    let last = |series: &NodeSeries| series.points.last().copied().unwrap_or_default();
    let mut nodes: Vec<_> = statistics.nodes.iter().collect();
    nodes.sort_by_key(|series| (Reverse(last(series).cpu_milli), series.node));

    let header = ["NODE", "NAME", "CPU", "CORES", "MEMORY", "DISK FREE"];
    let rows = nodes.into_iter().map(|series| {
        let NodePoint { cpu_milli, memory, disk_free } = last(series);
        // The measurements are only shown if the CPU load is known.
        let measurement = |text: String| if cpu_milli.is_some() { text } else { optional::<String>(None) };
        let share = cpu_milli.unwrap_or(0).saturating_mul(100) / series.cores_milli.max(1);
        vec![
            series.node.to_string(),
            series.name.clone(),
            measurement(format!("{share} %")),
            (series.cores_milli / 1000).to_string(),
            measurement(format!("{} of {}", ByteSize(memory), ByteSize(series.memory_size))),
            measurement(format!("{} of {}", ByteSize(disk_free), ByteSize(series.disk_size))),
        ]
    });
    table(&header, rows) + &silent_notice(&statistics.silent)
}

/// All series, each with its last point.
fn busiest(statistics: &Statistics) -> impl Iterator<Item = (&Series, Point)> {
    let last = |series: &Series| series.points.last().copied().unwrap_or_default();
    let mut rows: Vec<_> = statistics.series.iter().map(|series| (series, last(series))).collect();
    rows.sort_by_key(|(series, point)| {
        let load = (point.requests, point.cpu_milli, point.memory);
        (Reverse(load), &series.name, series.instance)
    });
    rows.into_iter()
}

fn metric_cells(point: Point, step: Span) -> Vec<String> {
    vec![
        rate(point.requests, step),
        rate(point.errors, step),
        optional(point.p95_us.map(latency).as_ref()),
        ByteSize(per_second(point.bytes_in, step)).to_string(),
        ByteSize(per_second(point.bytes_out, step)).to_string(),
        ByteSize(point.memory).to_string(),
        format!("{} %", point.cpu_milli / 10),
    ]
}

fn per_second(count: u64, step: Span) -> u64 {
    count.saturating_mul(1000) / step.0.max(1)
}

/// A number per second, with a decimal if it is small.
fn rate(count: u64, step: Span) -> String {
    let tenths = per_second(count.saturating_mul(10), step);
    match tenths {
        0 if count > 0 => "<0.1".to_owned(),
        0 => "0".to_owned(),
        1..100 => format!("{}.{}", tenths / 10, tenths % 10),
        _ => (tenths / 10).to_string(),
    }
}

/// A line that lists the nodes that did not respond.
fn silent_notice(nodes: &[NodeId]) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let nodes = nodes.join(", ");
    format!("without data of these nodes, which do not respond: {nodes}; `pm node list` shows their state\n")
}

#[cfg(test)]
mod tests {
    use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
    use common::time::Timestamp;

    use super::*;

    fn series(name: &str, point: Point) -> Series {
        Series {
            application: ApplicationId(1),
            name: ApplicationName::parse(name).unwrap(),
            workspace: WorkspaceStub::parse("default").unwrap(),
            instance_type: None,
            version: None,
            instance: None,
            node: None,
            points: vec![point],
        }
    }

    #[test]
    fn the_busiest_application_comes_first() {
        let busy = Point {
            requests: 5000,
            errors: 3,
            p95_us: Some(12_345),
            bytes_out: 50_000_000,
            memory: 100 << 20,
            cpu_milli: 1500,
            ..Point::default()
        };
        let statistics = Statistics {
            from: Timestamp(0),
            step: Span::seconds(5),
            series: vec![series("idle", Point::default()), series("busy", busy)],
            silent: vec![NodeId(3)],
        };

        let text = applications(&statistics);

        let lines: Vec<&str> = text.lines().collect();
        let cells: Vec<&str> = lines[1].split_whitespace().collect();
        let expected = "busy default 1000 0.6 12ms 0 B 9.5 MiB 100 MiB 150 %";
        assert_eq!(cells.join(" "), expected);
        assert!(lines[2].starts_with("idle"), "{text}");
        assert!(lines[3].contains("do not respond: 3;"), "{text}");
    }

    #[test]
    fn low_request_rate_is_not_rounded_to_zero() {
        let step = Span::seconds(60);
        for (count, text) in [(0, "0"), (1, "<0.1"), (30, "0.5"), (600, "10")] {
            assert_eq!(rate(count, step), text);
        }
    }
}
