//! Answers the pacemakers' queries for statistics from seconds and minutes, grouped into steps.

use std::collections::BTreeMap;

use common::api::statistics::Question;
use common::statistics::{Moment, Record, Window};
use common::time::Timestamp;

use super::minutes::Minutes;
use super::{DIRECTORY, MINUTE, Statistics, machine};

impl Statistics {
    /// Returns the known statistics of the requested steps.
    ///
    /// A step consists of seconds if all of them are in memory, and otherwise of the minutes that started in it.
    pub(crate) fn answer(&self, question: &Question, now: Timestamp) -> Record {
        let ahead = i128::from(now.0) - i128::from(question.now.0);
        // Rounded, because the request took some milliseconds to arrive.
        let ahead = i64::try_from((ahead + 500).div_euclid(1000)).unwrap_or(0);
        let window = question.window().moved(ahead);
        let (first, seconds, minute) = self.kept(|kept| {
            let since = kept.seconds.since().unwrap_or(u64::MAX);
            let first = (0..window.count).find(|step| window.begin(*step) >= since);
            let first = first.map_or_else(|| window.until(), |step| window.begin(step));
            let first = match window.step < MINUTE {
                true => window.from,
                false => first,
            };
            let seconds = kept.seconds.between(first, window.until());
            (first, seconds, kept.minute.clone())
        });

        let mut steps = Steps {
            question,
            window,
            steps: BTreeMap::new(),
        };
        if window.from < first {
            let minutes = Minutes::of(&self.data.join(DIRECTORY));
            minutes.read(window.from, first, |begin, minute| steps.add(begin, minute));
            let (begin, minute) = minute;
            if (window.from..first).contains(&begin) {
                let mut bytes = Vec::new();
                minute.write(&mut bytes);
                steps.add(begin, &bytes);
            }
        }
        for (second, bytes) in seconds {
            steps.add(second, &bytes);
        }
        Record {
            steps: steps.steps,
            ..machine::sizes(&self.data)
        }
    }
}

/// The requested steps, while they are put together.
struct Steps<'a> {
    question: &'a Question,
    window: Window,
    steps: BTreeMap<u64, Moment>,
}

impl Steps<'_> {
    fn add(&mut self, time: u64, mut bytes: &[u8]) {
        let Some(step) = self.window.step_of(time) else {
            return;
        };
        let moment = match self.question.by {
            Some(series) => Moment::read_within(&mut bytes, series, self.question.application),
            None => Moment::read_machine(bytes),
        };
        match moment {
            Ok(moment) => self.steps.entry(step).or_default().then(moment),
            Err(error) => tracing::warn!(%error, time, "could not read a part of the statistics"),
        }
    }
}
