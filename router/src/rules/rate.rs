//! Limits the rate of each address, with the generic cell rate algorithm: it needs one instant per address.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use common::rules::RequestRate;

/// An address is remembered until at least this many others have come. That takes up to 13 MB per limit.
const ADDRESSES_MAX: usize = 100_000;

/// The sender whose requests are counted together: an address, and perhaps the hash of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RateKey {
    address: IpAddr,
    name_hash: u64,
}

impl RateKey {
    pub(crate) fn of(address: IpAddr) -> Self {
        Self { address: client_key(address), name_hash: 0 }
    }

    pub(crate) fn with_name(self, name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(name.as_bytes());
        Self { address: self.address, name_hash: hasher.finish() }
    }
}

/// The recent requests of each address.
#[derive(Debug)]
pub(crate) struct RateLimit {
    period: Duration,
    /// The time in which an address earns one request.
    interval: Duration,
    /// The instant at which each address has its whole allowance again.
    recent: HashMap<RateKey, Instant>,
    older: HashMap<RateKey, Instant>,
    /// When `recent` replaces `older`, whose entries have all expired by then.
    rotate_at: Option<Instant>,
}

impl RateLimit {
    pub(crate) fn new(rate: RequestRate) -> Self {
        let period = rate.per.duration();
        Self {
            period,
            interval: period / rate.count.max(1),
            recent: HashMap::new(),
            older: HashMap::new(),
            rotate_at: None,
        }
    }

    /// The time until the address may send a request; zero if it may now.
    pub(crate) fn wait(&self, key: RateKey, now: Instant) -> Duration {
        self.next_refill(key, now).saturating_duration_since(now + self.period)
    }

    /// Counts a request; false if it is above the limit.
    pub(crate) fn take(&mut self, key: RateKey, now: Instant) -> bool {
        let refilled = self.next_refill(key, now);
        if refilled > now + self.period {
            return false;
        }

        if self.recent.len() >= ADDRESSES_MAX || self.rotate_at.is_none_or(|at| at <= now) {
            self.older = std::mem::take(&mut self.recent);
            self.rotate_at = Some(now + self.period);
        }
        self.recent.insert(key, refilled);
        true
    }

    fn next_refill(&self, key: RateKey, now: Instant) -> Instant {
        let stored = self.recent.get(&key).or_else(|| self.older.get(&key));
        stored.map_or(now, |refilled| now.max(*refilled)) + self.interval
    }
}

/// An IPv6 client can choose any address of its /64.
fn client_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use common::time::Span;

    use super::*;

    const TEN: RequestRate = RequestRate { count: 10, per: Span::seconds(1) };

    #[test]
    fn ipv6_subnet_gets_one_burst_and_then_the_steady_rate() {
        let mut limit = RateLimit::new(TEN);
        let start = Instant::now();

        let allowed = (0..5000).filter(|ms| {
            let address = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, *ms);
            limit.take(RateKey::of(address.into()), start + Duration::from_millis((*ms).into()))
        });

        assert_eq!(allowed.count(), 10 + 49);
    }

    #[test]
    fn many_addresses_neither_fill_the_memory_nor_lock_others_out() {
        let mut limit = RateLimit::new(TEN);
        let now = Instant::now();

        assert!((0..250_000_u32).all(|number| limit.take(RateKey::of(number.to_be_bytes().into()), now)));
        assert!(limit.recent.len() + limit.older.len() <= 2 * ADDRESSES_MAX);
    }
}
