//! Weights: each visitor draws a number below 100, and gets the new release if its weight is above that.
//!
//! So raising the weight sends no visitor back, and each release gets other visitors.

use common::id::VersionNumber;
use common::time::Span;

use super::visitor::Visitor;

const COOKIE_NAME: &str = "release";

/// Longer than a release is tried.
const COOKIE_MAX_AGE: Span = Span::seconds(30 * 24 * 3600);

/// The visitor's number for a release. A visitor who has none draws it from `random`, and keeps it in a cookie.
pub(crate) fn bucket(version: VersionNumber, visitor: &mut Visitor, random: u64) -> u64 {
    let prefix = format!("r{version}.");
    if let Some(number) = visitor.cookie(COOKIE_NAME).and_then(|value| value.strip_prefix(&prefix)?.parse::<u64>().ok())
    {
        return number;
    }

    let number = random % 100;
    visitor.set_cookie(COOKIE_NAME, &format!("{prefix}{number}"), COOKIE_MAX_AGE);
    number
}
