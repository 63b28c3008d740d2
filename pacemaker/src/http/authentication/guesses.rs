//! Slows down guessing of passwords, without locking anyone out.
//!
//! Wrong attempts are counted for a user at an address, and for the address alone. After the first few, each attempt
//! has to wait twice as long as the previous one, up to a minute. Attempts from another address do not wait, so
//! guessing cannot lock a user out. If a user's password is guessed from many addresses, each address has fewer free
//! attempts. Unknown users are counted in the same way, so that the waits do not reveal which users exist. Each
//! pacemaker counts on its own, and forgets after an hour.
//!
//! Codes of a second factor have only six digits, so wrong codes are counted for the user from all addresses together.
//! Only someone who knows the password can make a user wait this way.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use common::user::UserName;
use http::StatusCode;
use http::header::RETRY_AFTER;
use parking_lot::Mutex;

use crate::http::error::{ApiResult, Failure};

/// Free wrong attempts for a user from one address: people mistype.
const FREE_ATTEMPTS: u32 = 5;
/// Free wrong attempts for all users at one address together: an office may share an address.
const FREE_PER_ADDRESS: u32 = 50;
/// Wrong attempts for a user from all addresses, after which each address has only one free attempt.
const ATTACK_THRESHOLD: u32 = 100;
/// The first wait.
const WAIT_MIN: host::Interval = host::Interval::new("login_delay", Duration::from_secs(1));
/// The longest wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The longest wait after wrong codes. A guess has a chance of three in a million.
const CODE_WAIT_MAX: Duration = Duration::from_secs(900);
/// How long wrong attempts are remembered after the last one.
const RETENTION: Duration = Duration::from_secs(3600);
/// How long wrong codes are remembered. With a shorter time, guessing in bursts would avoid the longest wait.
const CODE_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The most counts that are kept, which take some megabytes. Beyond that, the oldest tenth is forgotten.
const ENTRIES_MAX: usize = 20_000;

/// The key under which wrong attempts are counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    /// A user, from all addresses.
    User(UserName),
    /// An address, for all users.
    Address(Option<IpAddr>),
    /// A user at an address.
    Both(UserName, Option<IpAddr>),
    /// The codes of a user's second factor.
    Codes(UserName),
}

#[derive(Clone, Copy, Debug)]
struct FailedLogins {
    count: u32,
    last: Instant,
}

/// Counts wrong passwords.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle(Mutex<HashMap<Subject, FailedLogins>>);

impl LoginThrottle {
    /// Counts an attempt as wrong before the password is checked, or says how long to wait.
    pub(crate) fn take(&self, user: &UserName, address: Option<IpAddr>) -> ApiResult<()> {
        to_result(self.take_at(user, address, Instant::now()))
    }

    /// Takes back an attempt that turned out to be right.
    pub(crate) fn refund(&self, user: &UserName, address: Option<IpAddr>) {
        let [user, address, both] = subjects(user, address);
        let mut counts = self.0.lock();
        counts.remove(&both);
        for subject in [user, address] {
            refund_one(&mut counts, &subject);
        }
    }

    /// Counts an attempt that names no user, or says how long to wait.
    pub(crate) fn take_address(&self, address: Option<IpAddr>) -> ApiResult<()> {
        let subject = Subject::Address(address.map(network));
        to_result(self.take_one(subject, FREE_PER_ADDRESS, Instant::now()))
    }

    /// Takes back an attempt that [`Self::take_address`] has counted.
    pub(crate) fn refund_address(&self, address: Option<IpAddr>) {
        let mut counts = self.0.lock();
        refund_one(&mut counts, &Subject::Address(address.map(network)));
    }

    /// Counts a code as wrong before it is checked, or says how long to wait.
    pub(crate) fn take_code(&self, user: &UserName) -> ApiResult<()> {
        to_result(self.take_one(Subject::Codes(user.clone()), FREE_ATTEMPTS, Instant::now()))
    }

    /// Forgets the wrong codes of a user.
    pub(crate) fn reset_codes(&self, user: &UserName) {
        let mut counts = self.0.lock();
        counts.remove(&Subject::Codes(user.clone()));
    }

    fn take_one(&self, subject: Subject, free_attempts: u32, now: Instant) -> Option<Duration> {
        let mut counts = self.0.lock();
        let wait = wait_time(&counts, &subject, free_attempts, now);
        if wait.is_none() {
            count_failure(&mut counts, [subject], now);
        }
        wait
    }

    fn take_at(&self, user: &UserName, address: Option<IpAddr>, now: Instant) -> Option<Duration> {
        let mut counts = self.0.lock();
        let [user, address, both] = subjects(user, address);

        let is_attacked = counts
            .get(&user)
            .is_some_and(|failures| failures.is_recent(&user, now) && failures.count >= ATTACK_THRESHOLD);
        let free_attempts = if is_attacked { 1 } else { FREE_ATTEMPTS };
        let user_wait = wait_time(&counts, &both, free_attempts, now);
        let address_wait = wait_time(&counts, &address, FREE_PER_ADDRESS, now);

        let wait = user_wait.max(address_wait);
        if wait.is_none() {
            count_failure(&mut counts, [user, address, both], now);
        }
        wait
    }
}

impl FailedLogins {
    fn is_recent(self, subject: &Subject, now: Instant) -> bool {
        let retention = match subject {
            Subject::Codes(_) => CODE_RETENTION,
            Subject::User(_) | Subject::Address(_) | Subject::Both(..) => RETENTION,
        };
        now.saturating_duration_since(self.last) < retention
    }
}

type Counts = HashMap<Subject, FailedLogins>;

/// How long the next attempt still has to wait.
fn wait_time(counts: &Counts, subject: &Subject, free_attempts: u32, now: Instant) -> Option<Duration> {
    let failures = counts.get(subject).filter(|failures| failures.is_recent(subject, now))?;
    let max_delay = match subject {
        Subject::Codes(_) => CODE_WAIT_MAX,
        Subject::User(_) | Subject::Address(_) | Subject::Both(..) => WAIT_MAX,
    };

    wait_after(failures.count, free_attempts, max_delay)
        .checked_sub(now.saturating_duration_since(failures.last))
        .filter(|remaining| !remaining.is_zero())
}

fn count_failure(counts: &mut Counts, subjects: impl IntoIterator<Item = Subject>, now: Instant) {
    make_room(counts, now);

    for subject in subjects {
        let failures = counts.entry(subject.clone()).or_insert(FailedLogins { count: 0, last: now });
        if !failures.is_recent(&subject, now) {
            failures.count = 0;
        }
        failures.count = failures.count.saturating_add(1);
        failures.last = now;
    }
}

/// Forgets old counts if there are too many.
fn make_room(counts: &mut Counts, now: Instant) {
    if counts.len() >= ENTRIES_MAX {
        counts.retain(|subject, failures| failures.is_recent(subject, now));
    }

    if counts.len() >= ENTRIES_MAX {
        let mut times: Vec<Instant> = counts.values().map(|failures| failures.last).collect();
        times.sort_unstable();
        let cutoff = times.get(ENTRIES_MAX / 10).copied().unwrap_or(now);
        // Counts of codes stay, or a flood of other names would reset their wait. There is at most one per user.
        counts.retain(|subject, failures| failures.last > cutoff || matches!(subject, Subject::Codes(_)));
    }
}

fn refund_one(counts: &mut Counts, subject: &Subject) {
    if let Some(failures) = counts.get_mut(subject) {
        failures.count = failures.count.saturating_sub(1);
    }
}

fn to_result(wait: Option<Duration>) -> ApiResult<()> {
    let Some(wait) = wait else {
        return Ok(());
    };

    let seconds = wait.as_secs().saturating_add(1);
    Err(Failure::new(
        StatusCode::TOO_MANY_REQUESTS,
        "too_many_attempts",
        "Too many wrong attempts.",
        format!(
            "There were too many failed logins. Try again in {seconds}s, or ask an administrator for an invitation to \
             choose a new password."
        ),
    )
    .with_header(RETRY_AFTER, seconds))
}

fn subjects(user: &UserName, address: Option<IpAddr>) -> [Subject; 3] {
    let address = address.map(network);
    [Subject::User(user.clone()), Subject::Address(address), Subject::Both(user.clone(), address)]
}

/// With IPv6, everyone has as many addresses as they like, so the network is counted.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
    }
}

fn wait_after(failures: u32, free_attempts: u32, max_delay: Duration) -> Duration {
    let Some(excess) = failures.checked_sub(free_attempts) else {
        return Duration::ZERO;
    };
    host::Backoff::new(WAIT_MIN.get(), max_delay).wait_after(excess.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OFFICE_ADDRESS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(198, 18, 0, 1)));
    const OTHER_ADDRESS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(198, 18, 0, 2)));

    fn name(text: &str) -> UserName {
        text.parse().unwrap()
    }

    #[test]
    fn guessing_is_throttled_without_locking_users_out() {
        let throttle = LoginThrottle::default();
        let ada = name("ada");
        let start = Instant::now();
        let second = Duration::from_secs(1);

        let mut now = start;
        let mut allowed = 0;
        while now < start + RETENTION {
            allowed += u32::from(throttle.take_at(&ada, OFFICE_ADDRESS, now).is_none());
            now += second;
        }
        assert!((60..75).contains(&allowed), "{allowed} attempts in an hour");

        assert_eq!(throttle.take_at(&ada, OTHER_ADDRESS, now), None);
        throttle.refund(&ada, OTHER_ADDRESS);
        for _ in 0..FREE_ATTEMPTS {
            assert_eq!(throttle.take_at(&ada, OTHER_ADDRESS, now), None);
        }
        assert!(throttle.take_at(&ada, OTHER_ADDRESS, now).is_some());
        assert_eq!(throttle.take_at(&ada, OTHER_ADDRESS, now + RETENTION), None);
    }

    #[test]
    fn first_attempt_from_an_address_is_not_throttled_during_mass_guessing() {
        let throttle = LoginThrottle::default();
        let ada = name("ada");
        let now = Instant::now();

        for subnet in 0..=200 {
            let address = Some(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, subnet, 1, 2, 3, 4)));
            assert_eq!(throttle.take_at(&ada, address, now), None);
        }

        assert_eq!(throttle.take_at(&ada, OFFICE_ADDRESS, now), None);
        assert!(throttle.take_at(&ada, OFFICE_ADDRESS, now).is_some());
        assert_eq!(throttle.take_at(&name("omar"), OFFICE_ADDRESS, now), None);
    }

    #[test]
    fn codes_can_be_guessed_about_a_hundred_times_a_day() {
        let throttle = LoginThrottle::default();
        let start = Instant::now();

        let allowed = (0..24 * 3600)
            .map(|second| start + Duration::from_secs(second))
            .map(|now| throttle.take_one(Subject::Codes(name("ada")), FREE_ATTEMPTS, now))
            .filter(Option::is_none)
            .count();

        assert!((96..115).contains(&allowed), "{allowed} attempts in a day");

        let next_day = start + Duration::from_secs(26 * 3600);
        let allowed_in_burst = (0..600)
            .map(|second| next_day + Duration::from_secs(second))
            .map(|now| throttle.take_one(Subject::Codes(name("ada")), FREE_ATTEMPTS, now))
            .filter(Option::is_none)
            .count();
        assert_eq!(allowed_in_burst, 1);
    }

    #[test]
    fn record_of_failed_attempts_is_bounded() {
        let throttle = LoginThrottle::default();
        let mut now = Instant::now();

        for number in 0..ENTRIES_MAX {
            let address = Some(IpAddr::from(u32::try_from(number).unwrap().to_be_bytes()));
            now += Duration::from_millis(1);
            throttle.take_at(&name(&format!("p{number}")), address, now);
        }

        let count = throttle.0.lock().len();
        assert!((ENTRIES_MAX / 2..ENTRIES_MAX + 3).contains(&count), "{count}");
    }
}
