//! The health of a running instance, computed from one response after the other. Pure.
//!
//! ```text
//!          `unhealthy_after` failures            `restart_after` failures
//!  Ready ────────────────────────────► Unready ────────────────────────────► restarted
//!    ▲                                    │
//!    └────────── one good answer ─────────┘
//! ```
//! An instance that has not been healthy since its start is not restarted for that: it probably lacks a database, or
//! something else that a restart does not bring back.

use common::application::HealthSpec;

/// The state after the responses so far.
#[derive(Debug)]
pub(crate) struct HealthState {
    failures: u32,
    was_healthy: bool,
    is_ready: bool,
}

/// The effect of a response on the health of an instance.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Nothing.
    Same,
    /// The instance receives requests again.
    Ready,
    /// The instance receives no requests, for this reason.
    Unready(String),
    /// The instance must be restarted, for this reason.
    MustRestart(String),
}

impl HealthState {
    /// The state of an instance that has just passed its start check, or that was adopted in this state.
    pub(crate) const fn begin(is_ready: bool) -> Self {
        Self { failures: 0, was_healthy: is_ready, is_ready }
    }

    /// Applies the next response of the health path.
    pub(crate) fn record(&mut self, spec: &HealthSpec, answer: Result<(), String>) -> Verdict {
        let Err(reason) = answer else {
            self.failures = 0;
            self.was_healthy = true;
            let was_ready = std::mem::replace(&mut self.is_ready, true);
            return if was_ready { Verdict::Same } else { Verdict::Ready };
        };

        self.failures = self.failures.saturating_add(1);
        if self.was_healthy && spec.restart_after > 0 && self.failures >= spec.restart_after {
            let times = self.failures;
            return Verdict::MustRestart(format!("{reason}; it has failed {times} times in a row"));
        }
        if self.is_ready && self.failures >= spec.unhealthy_after {
            self.is_ready = false;
            return Verdict::Unready(reason);
        }
        Verdict::Same
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    fn verdicts(mut state: HealthState, answers: &str) -> Vec<char> {
        let spec = HealthSpec { unhealthy_after: 2, restart_after: 4, ..samples::health() };
        let answers = answers.chars().map(|answer| match answer {
            '+' => Ok(()),
            _ => Err("no".to_owned()),
        });
        answers
            .map(|answer| match state.record(&spec, answer) {
                Verdict::Same => '.',
                Verdict::Ready => 'r',
                Verdict::Unready(_) => 'u',
                Verdict::MustRestart(_) => 'h',
            })
            .collect()
    }

    #[test]
    fn consecutive_failures_stop_traffic_and_then_restart_the_process() {
        let changes = verdicts(HealthState::begin(true), "-+--+-+----");

        assert_eq!(String::from_iter(changes), "...ur...u.h");
    }

    #[test]
    fn instance_that_was_never_healthy_is_not_restarted() {
        let changes = verdicts(HealthState::begin(false), "--------+----");

        assert_eq!(String::from_iter(changes), "........r.u.h");
    }
}
