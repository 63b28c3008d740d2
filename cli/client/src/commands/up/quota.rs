//! Gets a new cluster past the quota of certificates that all users of its default domain share.

use common::api::certificates::MissingCertificate;
use common::time::Span;

/// The default wildcard DNS service.
pub(super) const DEFAULT_SERVICE: &str = "sslip.io";
/// A service that resolves the same names, and has a quota of its own.
pub(super) const OTHER_SERVICE: &str = "nip.io";
/// The longest rate limit to wait for. The quota refills all the time, and this allows two more attempts.
pub(super) const RETRY_LIMIT: Span = Span::seconds(150);

/// True if the authority allows no further attempt while `pm up` waits.
pub(super) fn is_exhausted(missing: &MissingCertificate) -> bool {
    missing.limited_since.zip(missing.again).is_some_and(|(since, again)| again.since(since) > RETRY_LIMIT)
}

#[cfg(test)]
mod tests {
    use common::time::Timestamp;

    use super::*;

    /// X14
    #[test]
    fn only_a_long_rate_limit_exhausts_the_quota() {
        let check = |limited_since, seconds: u64| {
            is_exhausted(&MissingCertificate {
                name: "paasmaker.203-0-113-7.sslip.io".to_owned(),
                why: "too many".to_owned(),
                again: Some(Timestamp(seconds * 1000)),
                limited_since,
            })
        };

        assert!(!check(Some(Timestamp(0)), 125));
        assert!(check(Some(Timestamp(0)), 185));
        assert!(!check(None, 3600));
    }
}
