//! An authority's rate limits: most apply to a domain, some to the whole account.

use std::collections::BTreeSet;

use common::time::{Span, Timestamp};

/// The pause after a rate limit, unless the authority names a pause.
pub(super) const DELAY: Span = Span::seconds(3 * 3600);
/// How many domains are refused in a row before the limit is assumed to apply to the account.
const REFUSED_DOMAINS_THRESHOLD: usize = 3;

/// Distinguishes the limits of a domain from the limits of the account.
#[derive(Debug, Default)]
pub(super) struct Limits {
    /// The authority that the limits belong to.
    authority: String,
    /// The domains that were refused in a row.
    domains: BTreeSet<String>,
    limited_until: Timestamp,
}

impl Limits {
    /// The time until which the authority must not be asked for anything.
    pub(super) fn limited_until(&self, authority: &str, now: Timestamp) -> Option<Timestamp> {
        let until = self.limited_until;
        // A longer pause was recorded by a clock that was ahead.
        let is_limited = self.authority == authority && now < until && until.since(now) <= DELAY;
        is_limited.then_some(until)
    }

    /// Records that the authority reported a rate limit for a hostname, and that it lasts until `until`.
    pub(super) fn record_refusal(&mut self, authority: &str, name: &str, until: Timestamp) {
        if self.authority != authority {
            *self = Self { authority: authority.to_owned(), ..Self::default() };
        }
        self.domains.insert(domain(name).to_owned());
        if self.domains.len() >= REFUSED_DOMAINS_THRESHOLD {
            self.domains.clear();
            self.limited_until = until;
        }
    }

    /// Records that the authority gave another answer for a hostname, so the account is not limited.
    pub(super) fn clear(&mut self) {
        self.domains.clear();
    }
}

/// A pause that an authority asked for, from a minute to a day. Asking once a day does not count against its limits.
pub(super) fn clamp_delay(delay: Span) -> Span {
    delay.clamp(Span::seconds(60), Span::seconds(24 * 3600))
}

/// The reason for a rate limit, with advice if the hostname is under a public wildcard DNS service. The advice comes
/// first, because long reasons are truncated.
pub(super) fn explain(name: &str, reason: String) -> String {
    let service = domain(name);
    let alternative = match service {
        "sslip.io" => "nip.io",
        "nip.io" => "sslip.io",
        _ => return reason,
    };
    format!(
        "everyone who uses {service} shares one quota of certificates, and strangers may have used it up: \
         choose another authority with `pm domain cert authority`, or \
         switch to your own domain or to a name under {alternative} with `pm cluster hostname`; {reason}"
    )
}

/// The last two labels of a hostname. All hostnames below `co.uk` are treated as one domain, so they do not count as
/// several.
fn domain(name: &str) -> &str {
    name.rmatch_indices('.').nth(1).map_or(name, |(dot, _)| &name[dot + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_under_a_shared_domain_offers_another_hostname() {
        let names = ["web.203-0-113-7.sslip.io", "203-0-113-7.nip.io", "turnip.io"];

        let [sslip, nip, own_domain] = names.map(|name| explain(name, "too many".to_owned()));

        assert!(sslip.ends_with("under nip.io with `pm cluster hostname`; too many"));
        assert!(nip.contains("under sslip.io"));
        assert_eq!(own_domain, "too many");
    }

    #[test]
    fn rate_limit_on_one_domain_does_not_block_others() {
        let mut limits = Limits::default();
        let now = Timestamp(1_000_000);
        for name in ["example.com", "a.example.com", "b.c.example.com", "a.test"] {
            limits.record_refusal("one", name, now.after(DELAY));
        }
        assert_eq!(limits.limited_until("one", now), None);

        limits.clear();
        limits.record_refusal("one", "b.test", now.after(DELAY));
        limits.record_refusal("one", "example.org", now.after(DELAY));
        assert_eq!(limits.limited_until("one", now), None, "not in a row");

        limits.record_refusal("one", "example.net", now.after(DELAY));

        let until = now.after(DELAY);
        assert_eq!(limits.limited_until("one", now), Some(until));
        assert_eq!(limits.limited_until("other", now), None);
        assert_eq!(limits.limited_until("one", until), None);
        assert_eq!(limits.limited_until("one", Timestamp(0)), None, "set back");
    }
}
