//! The effort of a run: its tier, the number of rounds, and whether speed counts.

use std::env;
use std::time::Duration;

/// A tier of `scripts/test`, which is a profile in `.config/nextest.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The smoke tier, and `--gate`.
    Default,
    /// `--all`.
    All,
    /// `--soak`.
    Soak,
}

impl Tier {
    /// The tier of this run.
    pub fn current() -> Self {
        match env::var("NEXTEST_PROFILE").as_deref() {
            Ok("all") => Self::All,
            Ok("soak") => Self::Soak,
            _ => Self::Default,
        }
    }
}

/// Picks the number of rounds or seeds for this run's tier. `PM_TEST_ROUNDS` overrides it.
///
/// # Panics
/// If that variable is not a number.
pub fn rounds<T: From<u16>>(default: u16, all: u16, soak: u16) -> T {
    T::from(match (env::var("PM_TEST_ROUNDS"), Tier::current()) {
        (Ok(text), _) => text.parse().expect("PM_TEST_ROUNDS is a number"),
        (_, Tier::Default) => default,
        (_, Tier::All) => all,
        (_, Tier::Soak) => soak,
    })
}

/// Prints a measured time. Its limit applies only under `scripts/bench-faults`, where a test has the machine to itself.
///
/// # Panics
/// If the time exceeds the limit under `scripts/bench-faults`.
#[expect(clippy::print_stdout, reason = "the benchmark shows these lines")]
pub fn check_speed(subject: &str, time: Duration, limit: Duration) {
    println!("{subject}: {time:.1?} (limit: {limit:.1?})");
    let is_benchmark = env::var("NEXTEST_PROFILE").is_ok_and(|profile| profile == "speed");
    assert!(!is_benchmark || time <= limit, "{subject} took too long");
}
