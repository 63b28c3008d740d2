//! The keys that scale an instance type with demand: `scale` and `sleep`.

use super::super::limits::QUANTITY_MAX;
use super::super::quantity;
use super::super::rule::{self, Rule, require};
use super::super::shape::{Key, Shape, Table};
use crate::application::SLEEP_MIN;

/// The allowed range for the load of one instance. The maximum is more than any program can handle.
const LOAD: Shape = Shape::Whole(1..=1_000_000);

pub(super) static SCALE: Table = Table(&[
    Key::optional("min", "The fewest instances; 1 by default.", Shape::Whole(0..=QUANTITY_MAX)),
    Key::required("max", "The most instances.", Shape::Whole(1..=QUANTITY_MAX)),
    Key::optional("requests", "The requests per second for one instance.", LOAD),
    Key::optional("latency", "The time within which 95 % of the requests should be answered.", Shape::Text(&LATENCY)),
    Key::optional(
        "cpu",
        "The share of `limits.cpu`, or else of one core, that an instance should use; 70% if no other load is set.",
        Shape::Text(&PERCENT),
    ),
    Key::optional(
        "url",
        "The path at which the application returns the number of waiting and running tasks.",
        Shape::Text(&rule::URI),
    ),
    Key::optional("backlog", "The tasks for one instance; 1 by default.", LOAD),
    Key::optional(
        "cooldown",
        "How long the demand must stay lower before each step down; 5m by default.",
        Shape::Text(&rule::UP_TO_A_DAY),
    ),
]);

pub(super) static SLEEP: Rule = Rule {
    expected: "a length of time from 5s to 1y, such as 30m or 6h",
    check: |text| require(quantity::span_within(text, SLEEP_MIN.0, 365 * 86_400_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

static LATENCY: Rule = Rule {
    expected: "a length of time from 1ms to 1m, such as 500ms",
    check: |text| require(quantity::span_within(text, 1, 60_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

static PERCENT: Rule = Rule {
    expected: "a share from 1% to 100%, such as 70%",
    check: |text| require(quantity::percent(text).is_some()),
    pattern: Some("^[0-9]{1,3} ?%?$"),
};
