//! Answers the pacemakers' queries for statistics from seconds and minutes, grouped into steps.

use std::collections::BTreeMap;

use common::api::statistics::Question;
use common::statistics::PeriodMetrics;
use common::statistics::{Moment, Record, Window};
use common::time::Timestamp;

use super::minutes::Minutes;
use super::{MINUTE, STATISTICS_DIRECTORY, Statistics, machine};

impl Statistics {
    /// Returns the known statistics of the requested steps.
    ///
    /// A step consists of seconds if all of them are in memory, and otherwise of the minutes that started in it.
    pub(crate) fn answer(&self, query: &Question, now: Timestamp) -> Record {
        let clock_skew = i128::from(now.0) - i128::from(query.now.0);
        // Rounded, because the request took some milliseconds to arrive.
        let clock_skew = i64::try_from((clock_skew + 500).div_euclid(1000)).unwrap_or(0);
        let window = query.window().shifted(clock_skew);

        let (seconds_from, seconds, current_minute) = self.with_recent(|recent| {
            let seconds_from = if window.step < MINUTE {
                window.from
            } else {
                let since = recent.seconds.since().unwrap_or(u64::MAX);
                (0..window.count)
                    .map(|step| window.step_start(step))
                    .find(|start| *start >= since)
                    .unwrap_or_else(|| window.until())
            };
            (seconds_from, recent.seconds.between(seconds_from, window.until()), recent.minute.clone())
        });

        let mut steps = Steps { query, window, steps: BTreeMap::new() };
        if window.from < seconds_from {
            let minutes = Minutes::new(&self.data.join(STATISTICS_DIRECTORY));
            minutes.read(window.from, seconds_from, |start, minute| steps.add(start, minute));
            if (window.from..seconds_from).contains(&current_minute.start) {
                let mut bytes = Vec::new();
                current_minute.counts.write(&mut bytes);
                steps.add(current_minute.start, &bytes);
            }
        }
        for (second, chunks) in seconds {
            for chunk in chunks.iter().filter(|chunk| chunk.may_answer(query)) {
                steps.add(second, &chunk.bytes);
            }
        }

        Record { steps: steps.steps, ..machine::sizes(&self.data) }
    }
}

pub(super) fn has_requests(amount: &PeriodMetrics) -> bool {
    amount.latency.requests() > 0 || amount.errors > 0
}

/// The requested steps, while they are put together.
struct Steps<'a> {
    query: &'a Question,
    window: Window,
    steps: BTreeMap<u64, Moment>,
}

impl Steps<'_> {
    fn add(&mut self, time: u64, mut bytes: &[u8]) {
        let Some(step) = self.window.step_of(time) else {
            return;
        };
        let is_wanted = |application, amount: &PeriodMetrics| {
            self.query.application.is_none_or(|only| only == application)
                && (!self.query.needs_requests || has_requests(amount))
        };
        let moment = match self.query.by {
            Some(series) => Moment::read_within(&mut bytes, series, is_wanted),
            None => Moment::read_machine(bytes),
        };
        match moment {
            Ok(moment) => self.steps.entry(step).or_default().add_period(moment),
            Err(error) => tracing::warn!(%error, time, "could not read a part of the statistics"),
        }
    }
}
