//! The rule that decides whether a release with a weight is worse than the current one.
//!
//! The release must be twice as bad, and by a margin that visitors notice. So chance alone rarely rolls a release back,
//! and neither does a failing database, which affects both releases.

use common::api::statistics::Point;
use common::time::Span;

/// The period of the requests that are compared.
pub const WINDOW: Span = Span::seconds(300);

/// The fewest requests to the current release that are worth comparing with.
const BASELINE_MIN: u64 = 20;
/// Fewer errors can be one visitor who reloads a page.
const ERRORS_MIN: u64 = 10;
/// With fewer requests, the 95th percentile only measures a cold start.
const LATENCY_REQUESTS_MIN: u64 = 100;
/// The margins: one percentage point of errors, and a tenth of a second.
const ERROR_MARGIN_PER_MILLE: u64 = 10;
const LATENCY_MARGIN_MS: u64 = 100;

/// The figures that show that `new` is worse than `current`; none if it is not.
pub fn regression(new: &Point, current: &Point) -> Option<String> {
    let p95_ms = |point: &Point| point.p95_us.unwrap_or(0) / 1000;
    if more_errors(new, current) {
        return Some(format!(
            "{} of its {} requests failed, compared with {} of {} for the current release",
            new.errors, new.requests, current.errors, current.requests
        ));
    }

    let is_slower = new.requests >= LATENCY_REQUESTS_MIN && is_worse(new, current, p95_ms, LATENCY_MARGIN_MS);
    is_slower.then(|| {
        format!(
            "the 95th percentile of its {} requests took {}ms, compared with {}ms for the current release",
            new.requests,
            p95_ms(new),
            p95_ms(current)
        )
    })
}

/// True if clearly more requests fail in `new`.
pub fn more_errors(new: &Point, current: &Point) -> bool {
    let per_mille = |point: &Point| point.errors.saturating_mul(1000).checked_div(point.requests).unwrap_or(0);
    new.errors >= ERRORS_MIN && is_worse(new, current, per_mille, ERROR_MARGIN_PER_MILLE)
}

fn is_worse(new: &Point, current: &Point, metric: fn(&Point) -> u64, margin: u64) -> bool {
    current.requests >= BASELINE_MIN && metric(new) > metric(current).saturating_mul(2).saturating_add(margin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_difference_with_enough_requests_is_a_regression() {
        let point = |(requests, errors, p95_us)| Point { requests, errors, p95_us: Some(p95_us), ..Point::default() };

        for (new, current, is_worse) in [
            ((10, 10, 1000), (200, 0, 1000), true),
            ((9, 9, 1000), (200, 0, 1000), false),
            ((1000, 10, 1000), (9000, 0, 1000), false),
            ((100, 60, 1000), (900, 400, 1000), false),
            ((100, 100, 1000), (19, 0, 1000), false),
            ((100, 0, 201_000), (900, 0, 50_000), true),
            ((100, 0, 200_000), (900, 0, 50_000), false),
            ((99, 0, 900_000), (900, 0, 50_000), false),
        ] {
            assert_eq!(regression(&point(new), &point(current)).is_some(), is_worse, "{new:?} {current:?}");
        }
    }
}
