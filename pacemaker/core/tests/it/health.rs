//! The rules for hung instances.

use common::time::Span;
use pacemaker_views::health::hung::restart_delay;

#[test]
fn restart_delay_doubles_from_ten_seconds_to_about_ten_minutes() {
    let delays = [1, 2, 3, 7, 8, u32::MAX].map(restart_delay);

    assert_eq!(delays, [10, 20, 40, 640, 640, 640].map(Span::seconds));
}
