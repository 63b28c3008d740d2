//! A minute of a cluster's clock, which is set ahead so that a test does not wait for a real one.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use common::time::Timestamp;

use crate::waiting::lasts;

const MINUTE_MS: u64 = 60_000;
const MINUTES_PER_HOUR: u64 = 60;
const HOURS_PER_DAY: u64 = 24;

/// The start of a minute in UTC. Crons that name it start then, and in no other minute of the test, however slow the
/// machine is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    time: Timestamp,
    seconds_ahead: u8,
}

impl Slot {
    /// A minute that starts this far in the future, on a clock that is [ahead](Self::seconds_ahead).
    ///
    /// # Errors
    /// If the clock is set before 1970.
    pub fn after(preparation: Duration) -> Result<Self> {
        let earliest = now_ms()? + u64::try_from(preparation.as_millis())?;
        let time = Timestamp(earliest.next_multiple_of(MINUTE_MS));
        let seconds_ahead = u8::try_from((time.0 - earliest) / 1000)?;
        Ok(Self { time, seconds_ahead })
    }

    /// The number of seconds by which the cluster's clock must be ahead; less than a minute.
    pub fn seconds_ahead(self) -> i64 {
        self.seconds_ahead.into()
    }

    /// The minute's start on the clock of the test and of applications, in milliseconds.
    pub fn real_ms(self) -> u64 {
        self.time.0 - u64::from(self.seconds_ahead) * 1000
    }

    /// The minute's start on the cluster's clock.
    pub fn time(self) -> Timestamp {
        self.time
    }

    /// The cron expression for this minute, once a day.
    pub fn runspec(self) -> String {
        let minutes = self.time.0 / MINUTE_MS;
        let hours = minutes / MINUTES_PER_HOUR;
        format!("{} {} * * *", minutes % MINUTES_PER_HOUR, hours % HOURS_PER_DAY)
    }

    /// Waits until `lead` before the minute starts.
    ///
    /// # Errors
    /// If that time has passed, because the test's preparation took too long.
    pub async fn wait_before(self, lead: Duration) -> Result<()> {
        let moment = self.real_ms() - u64::try_from(lead.as_millis())?;
        let remaining = moment.checked_sub(now_ms()?).context("the test was too slow to be ready for its slot")?;
        lasts(Duration::from_millis(remaining)).await;
        Ok(())
    }

    /// Waits until `lag` after the minute has started; returns immediately if that has passed.
    ///
    /// # Errors
    /// If the clock is set before 1970.
    pub async fn wait_past(self, lag: Duration) -> Result<()> {
        let moment = self.real_ms() + u64::try_from(lag.as_millis())?;
        lasts(Duration::from_millis(moment.saturating_sub(now_ms()?))).await;
        ensure!(now_ms()? >= self.real_ms(), "the clock was set back");
        Ok(())
    }
}

fn now_ms() -> Result<u64> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock stands after 1970")?;
    u64::try_from(since.as_millis()).context("the clock stands before the year 500 million")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expression_names_the_minute() {
        // 2026-11-20T14:05:00Z
        let slot = Slot { time: Timestamp(1_795_183_500_000), seconds_ahead: 0 };

        assert_eq!(slot.time.to_string(), "2026-11-20T14:05:00Z");
        assert_eq!(slot.runspec(), "5 14 * * *");
    }
}
