//! Small graphs as SVG, which need no script.

use common::api::statistics::Point;
use common::id::{NodeId, VersionNumber};
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use maud::{Html, html};

const WIDTH: u64 = 600;
const HEIGHT: u64 = 100;

/// The figure in a caption is from one of this many last steps; the very last step may just have begun.
const RECENT_STEPS: usize = 2;

/// True if a node has measured an instance in this step. The API fills other steps with zeros.
pub(crate) const fn is_measured(point: &Point) -> bool {
    point.memory > 0
}

/// True if the requests of a step are known. While a node is silent, zero may mean that its router had them all.
pub(crate) const fn has_request_count(point: &Point, silent_nodes: &[NodeId]) -> bool {
    point.requests > 0 || (is_measured(point) && silent_nodes.is_empty())
}

/// The fewest steps in a graph, so that the first figures do not look like a trend.
const STEPS_SHOWN_MIN: usize = 5;

/// The points from the first point with figures on. The time before that would only be an empty area.
pub(crate) fn fitted<T>(points: &[T], has_figures: impl Fn(&T) -> bool) -> &[T] {
    let first = points.iter().position(has_figures).unwrap_or(0);
    let start = first.min(points.len().saturating_sub(STEPS_SHOWN_MIN));
    points.get(start..).unwrap_or_default()
}

/// A line of a graph.
#[derive(Debug)]
pub(crate) struct Line {
    /// The label, if the graph has several lines.
    pub(crate) name: &'static str,
    /// The CSS class: `first`, `second` for the line to compare with it, or `errors`.
    pub(crate) class: &'static str,
    /// The values, oldest first; none where data is missing.
    pub(crate) values: Vec<Option<u64>>,
}

/// The time that graphs cover, and when releases began.
#[derive(Debug)]
pub(crate) struct TimeAxis {
    pub(crate) from: Timestamp,
    pub(crate) length: Span,
    pub(crate) releases: Vec<(Timestamp, VersionNumber)>,
}

impl TimeAxis {
    fn marks(&self) -> Html {
        html! {
            @for (at, number) in self.releases.iter().filter(|(at, _)| *at >= self.from) {
                @let x = (at.since(self.from).0.saturating_mul(WIDTH) / self.length.0.max(1)).min(WIDTH);
                path .release d={ "M" (x) " 0V" (HEIGHT) } { title { "Release " (number) } }
            }
        }
    }
}

/// The unit of a graph's values.
#[derive(Clone, Copy)]
pub(crate) struct Unit {
    format: fn(u64) -> String,
    is_binary: bool,
}

impl Unit {
    pub(crate) const BYTES: Self = Self::binary(|bytes| ByteSize(bytes).to_string());

    pub(crate) const fn decimal(format: fn(u64) -> String) -> Self {
        Self { format, is_binary: false }
    }

    /// A unit whose round numbers are powers of two.
    pub(crate) const fn binary(format: fn(u64) -> String) -> Self {
        Self { format, is_binary: true }
    }

    /// The top of the axis: the first round number from the highest value on.
    fn limit(self, highest: u64) -> u64 {
        if self.is_binary {
            return highest.checked_next_power_of_two().unwrap_or(highest);
        }

        std::iter::successors(Some(100_u64), |power| power.checked_mul(10))
            .flat_map(|power| [1, 2, 5].map(|digit| power.saturating_mul(digit)))
            .find(|limit| *limit >= highest)
            .unwrap_or(highest)
    }
}

/// A graph with its title, latest values and axes.
pub(crate) fn graph(title: &str, axis: &TimeAxis, lines: &[Line], unit: Unit) -> Html {
    let format_value = unit.format;
    let values = || lines.iter().flat_map(|line| line.values.iter().flatten());
    let highest = values().copied().max();
    let limit = highest.filter(|value| *value > 0).map(|value| unit.limit(value));
    let has_gaps = lines.iter().any(|line| line.values.contains(&None));

    html! {
        figure .graph {
            figcaption {
                span { (title) }
                @for line in lines {
                    @let newest = line.values.iter().rev().take(RECENT_STEPS).find_map(|value| *value);
                    span .key .(line.class) {
                        @if !line.name.is_empty() { (line.name) " " }
                        b { @match newest { Some(value) => (format_value(value)), None => "–" } }
                    }
                }
            }
            div .plot {
                div .values { span { (limit.map(format_value).unwrap_or_default()) } span { "0" } }
                (drawing(lines, limit.unwrap_or(0), &axis.marks()))
                div .times {
                    span { (axis.length.rounded()) " ago" }
                    @if has_gaps || highest.is_none() { span .gap { "no data" } }
                    span { "now" }
                }
            }
        }
    }
}

/// A graph without labels, for a table row.
pub(crate) fn sparkline(values: &[Option<u64>], label: &str) -> Html {
    let values = fitted(values, Option::is_some).to_vec();
    let highest = values.iter().flatten().copied().max().unwrap_or(0);
    let lines = [Line { name: "", class: "first", values }];
    html! { span .spark title=(label) { (drawing(&lines, highest, &html! {})) } }
}

fn drawing(lines: &[Line], highest: u64, marks: &Html) -> Html {
    let rises_above_zero = |line: &Line| line.values.iter().flatten().any(|value| *value > 0);

    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
            @if let Some(line) = lines.first() { path .gap d=(gaps(&line.values)) {} }
            (marks)
            @for (index, line) in lines.iter().enumerate() {
                // A further line that stays at zero would only hide the first.
                @if index == 0 || rises_above_zero(line) {
                    path .(line.class) d=(path(&line.values, highest)) {}
                }
            }
        }
    }
}

/// The SVG path that shades the steps without data.
fn gaps(values: &[Option<u64>]) -> String {
    let last_index = u64::try_from(values.len().saturating_sub(1)).unwrap_or(1).max(1);
    let mut path = String::new();
    let mut start: u64 = 0;

    for run in values.chunk_by(|a, b| a.is_none() == b.is_none()) {
        let end = start + u64::try_from(run.len()).unwrap_or(0);
        if run.first() == Some(&None) {
            let left = start.saturating_sub(1) * WIDTH / last_index;
            let right = end.min(last_index) * WIDTH / last_index;
            path += &format!("M{left} 0H{right}V{HEIGHT}H{left}z");
        }
        start = end;
    }
    path
}

/// The SVG path through the known values, with gaps where data is missing.
fn path(values: &[Option<u64>], highest: u64) -> String {
    let last_index = u64::try_from(values.len().saturating_sub(1)).unwrap_or(1).max(1);
    let mut path = String::new();
    let mut continues_line = false;

    for (index, value) in (0..).zip(values) {
        let Some(value) = value else {
            continues_line = false;
            continue;
        };

        let x = index * WIDTH / last_index;
        // Leave room for the width of the line at the top and bottom.
        let height = u128::from(*value) * u128::from(HEIGHT - 4) / u128::from(highest.max(1));
        let y = HEIGHT - 2 - u64::try_from(height).unwrap_or(0);
        // Draw a dot, so that a single value between two gaps is visible.
        path += &if continues_line { format!("L{x} {y}") } else { format!("M{x} {y}h.1") };
        continues_line = true;
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_graph_begins_with_its_first_figures_but_keeps_a_few_steps() {
        let points: Vec<u64> = (0..60).collect();
        let start = |first| fitted(&points, |point| *point >= first)[0];

        assert_eq!([start(20), start(59), start(99)], [20, 55, 0]);
    }

    #[test]
    fn axes_end_at_round_numbers() {
        let unit = |is_binary| Unit { format: |value| value.to_string(), is_binary };

        assert_eq!([7, 1_300, 5_000, 5_001].map(|value| unit(false).limit(value)), [100, 2_000, 5_000, 10_000]);
        assert_eq!(unit(true).limit(23 << 20), 32 << 20);
    }

    #[test]
    fn missing_values_are_drawn_as_gaps() {
        let values = [Some(0), Some(10), None, Some(5)];

        assert_eq!(path(&values, 10), "M0 98h.1L200 2M600 50h.1");
        assert_eq!(gaps(&values), "M200 0H600V100H200z");
        assert_eq!(path(&[], 0), "");
    }
}
