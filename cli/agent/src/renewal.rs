//! Decides when to renew a certificate, when to retry, and how prominently to log failures. Pure: time and randomness
//! are arguments.
//!
//! ```text
//! signed ───────── half of its life ──spread──┬───────────── three quarters ───────────── end
//!                                              renewed here    failures are errors from here on
//! ```

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use common::time::{Span, Timestamp};
use host::Backoff;

/// After half of a certificate's life, renewals are spread over this fraction of the rest, so that nodes that started
/// together do not renew together: three hours for a certificate of one day.
const SPREAD_DIVISOR: u64 = 4;
/// The waits after failed renewals, before jitter adds up to half of each.
const RENEWAL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Failed attempts between two warnings, once the wait has reached its maximum: ten minutes.
const ATTEMPTS_PER_WARNING: u32 = 10;
/// The first failures are all logged as warnings, because they show the cause.
const FIRST_WARNINGS: u32 = 3;

/// The lifetime of a certificate, with a random number that differs for each certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CertificateLifetime {
    /// When half of its life has passed.
    midpoint: Timestamp,
    /// When it expires.
    end: Timestamp,
    jitter: u64,
}

/// How prominently to log a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// A recent warning reported the same problem, and there is still time.
    Quiet,
    /// An administrator may want to know.
    Warning,
    /// An administrator must act: the node is cut off from its cluster, or soon will be.
    Error,
}

impl CertificateLifetime {
    /// The random number is a hash of the certificate's text.
    pub(crate) fn new(midpoint: Timestamp, end: Timestamp, certificate: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        certificate.hash(&mut hasher);
        Self { midpoint, end, jitter: hasher.finish() }
    }

    /// When the certificate is due for renewal.
    pub(crate) fn renew_at(self) -> Timestamp {
        let spread = self.end.since(self.midpoint).0 / SPREAD_DIVISOR;
        self.midpoint.after(Span(self.jitter % spread.max(1)))
    }

    /// The wait after this many consecutive failures.
    pub(crate) fn delay(self, failures: u32) -> Duration {
        let delay = RENEWAL_BACKOFF.wait_after(failures);
        // Jitter, so that nodes that failed together do not retry together.
        let percent = u32::try_from(self.jitter % 50).unwrap_or(0);
        delay + delay * percent / 100
    }

    /// How prominently to log the latest of this many consecutive failures.
    pub(crate) fn severity(self, failures: u32, now: Timestamp) -> Severity {
        let remaining = self.end.since(now);
        if remaining.0 <= self.end.since(self.midpoint).0 / 2 {
            Severity::Error
        } else if failures <= FIRST_WARNINGS || failures.is_multiple_of(ATTEMPTS_PER_WARNING) {
            Severity::Warning
        } else {
            Severity::Quiet
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MILLIS: u64 = 3_600_000;

    fn one_day(certificate: &str) -> CertificateLifetime {
        CertificateLifetime::new(Timestamp(12 * HOUR_MILLIS), Timestamp(24 * HOUR_MILLIS), certificate)
    }

    #[test]
    fn renewals_of_certificates_issued_together_are_spread_over_three_hours() {
        let times: Vec<u64> = (0..1_000).map(|node| one_day(&format!("certificate {node}")).renew_at().0).collect();

        assert!(times.iter().all(|at| (12 * HOUR_MILLIS..15 * HOUR_MILLIS).contains(at)));
        for quarter in 0..12 {
            let start = 12 * HOUR_MILLIS + quarter * HOUR_MILLIS / 4;
            let window = start..start + HOUR_MILLIS / 4;
            let count = times.iter().filter(|at| window.contains(at)).count();
            assert!((40..140).contains(&count), "{count} in quarter {quarter}");
        }

        // The time is the same for the same certificate, so a restart does not change it.
        assert_eq!(one_day("one").renew_at(), one_day("one").renew_at());
    }

    #[test]
    fn retry_delays_grow_with_jitter_up_to_a_limit() {
        let lifetime = one_day("one");
        assert_eq!(lifetime.delay(1).as_secs(), 1);
        assert!(lifetime.delay(4) >= lifetime.delay(3));
        assert!(lifetime.delay(u32::MAX) < Duration::from_secs(90));
        let delays: std::collections::BTreeSet<Duration> =
            (0..40).map(|node| one_day(&node.to_string()).delay(7)).collect();
        assert!(delays.len() > 10, "{delays:?}");
    }

    #[test]
    fn failures_log_occasional_warnings_and_then_errors_near_expiry() {
        let lifetime = one_day("one");
        let early = Timestamp(13 * HOUR_MILLIS);
        let logged: Vec<u32> =
            (1..=40).filter(|failures| lifetime.severity(*failures, early) == Severity::Warning).collect();
        assert_eq!(logged, [1, 2, 3, 10, 20, 30, 40]);

        for late in [18 * HOUR_MILLIS, 23 * HOUR_MILLIS, 30 * HOUR_MILLIS] {
            assert_eq!(lifetime.severity(17, Timestamp(late)), Severity::Error);
        }
    }

    #[test]
    fn certificate_with_zero_lifetime_is_renewed_immediately() {
        let lifetime = CertificateLifetime::new(Timestamp(5), Timestamp(5), "one");
        assert_eq!(lifetime.renew_at(), Timestamp(5));
        assert_eq!(lifetime.severity(1, Timestamp(5)), Severity::Error);
    }
}
