//! Intervals that the tests can set, so that they need not wait for them or race against them.

use std::time::Duration;

/// The variable with the tests' values, as in `archive=5000,login_delay=60000`. The numbers are milliseconds.
pub const INTERVALS_VARIABLE: &str = "PM_TEST_INTERVALS";

/// A fixed time with a name.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    name: &'static str,
    default: Duration,
}

impl Interval {
    /// An interval that tests set by this name.
    pub const fn new(name: &'static str, default: Duration) -> Self {
        Self { name, default }
    }

    /// The length of the interval. Only a debug build reads [`INTERVALS_VARIABLE`], so nothing changes the length in
    /// the program that users get.
    pub fn get(self) -> Duration {
        if !cfg!(debug_assertions) {
            return self.default;
        }
        self.length_in(&std::env::var(INTERVALS_VARIABLE).unwrap_or_default())
    }

    fn length_in(self, settings: &str) -> Duration {
        settings
            .split(',')
            .filter_map(|pair| pair.split_once('='))
            .rfind(|(name, _)| *name == self.name)
            .and_then(|(_, milliseconds)| milliseconds.parse().ok())
            .map_or(self.default, Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_has_its_default_unless_it_is_named() {
        let interval = Interval::new("tea", Duration::from_secs(180));

        assert_eq!(interval.length_in("").as_secs(), 180);
        assert_eq!(interval.length_in("teapot=1000").as_secs(), 180);
        assert_eq!(interval.length_in("egg=1000,tea=2000").as_secs(), 2);
    }
}
