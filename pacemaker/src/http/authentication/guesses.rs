//! Slows down guessing of passwords, without locking anyone out.
//!
//! Wrong attempts are counted for a user at an address, and for the address alone. After the first few, each has to
//! wait twice as long as the one before, up to a minute. Attempts from another address do not wait, so guessing cannot
//! lock a user out. If a user's password is guessed from many addresses, each address has fewer free attempts. Unknown
//! users are counted in the same way, so that nothing tells them apart. Each pacemaker counts on its own, and forgets
//! after an hour.
//!
//! Codes of a second factor have only six digits, so wrong ones are counted for the user from all addresses together.
//! Only someone who knows the password can make a user wait this way.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use common::user::PersonName;
use http::StatusCode;
use http::header::RETRY_AFTER;

use crate::http::error::{ApiResult, Failure};

/// Free wrong attempts for a user from one address: people mistype.
const FREE: u32 = 5;
/// The same for all users at one address: an office may share one.
const FREE_OF_ADDRESS: u32 = 50;
/// Wrong attempts for a user from all addresses, after which each address has only one free attempt.
const MANY: u32 = 100;
/// The longest wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The longest wait after wrong codes. A guess has a chance of three in a million.
const CODE_WAIT_MAX: Duration = Duration::from_secs(900);
/// How long wrong attempts are remembered after the last one.
const KEPT: Duration = Duration::from_secs(3600);
/// The same for codes. With a shorter time, guessing in bursts would avoid the longest wait.
const CODES_KEPT: Duration = Duration::from_secs(24 * 3600);
/// The most counts that are kept, some megabytes; beyond that, the oldest tenth is forgotten.
const COUNTED_MAX: usize = 20_000;

/// What wrong attempts are counted for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    /// A user, from all addresses.
    Person(PersonName),
    /// An address, for all users.
    Address(Option<IpAddr>),
    /// A user at an address.
    Both(PersonName, Option<IpAddr>),
    /// The codes of a user's second factor.
    Codes(PersonName),
}

#[derive(Clone, Copy, Debug)]
struct FailedLogins {
    count: u32,
    last: Instant,
}

/// Counts wrong passwords.
#[derive(Debug, Default)]
pub(crate) struct Guesses(Mutex<HashMap<Subject, FailedLogins>>);

impl Guesses {
    /// Counts an attempt as wrong before the password is checked, or says how long to wait.
    pub(crate) fn take(&self, person: &PersonName, address: Option<IpAddr>) -> ApiResult<()> {
        answer(self.take_at(person, address, Instant::now()))
    }

    /// Takes back an attempt that turned out to be right.
    pub(crate) fn forgive(&self, person: &PersonName, address: Option<IpAddr>) {
        let [person, address, both] = subjects(person, address);
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.remove(&both);
        for subject in [person, address] {
            forgive_one(&mut counts, &subject);
        }
    }

    /// Counts an attempt that names no user, or says how long to wait.
    pub(crate) fn take_from(&self, address: Option<IpAddr>) -> ApiResult<()> {
        let subject = Subject::Address(address.map(network));
        answer(self.take_one(subject, FREE_OF_ADDRESS, Instant::now()))
    }

    /// Takes back such an attempt.
    pub(crate) fn forgive_from(&self, address: Option<IpAddr>) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        forgive_one(&mut counts, &Subject::Address(address.map(network)));
    }

    /// Counts a code as wrong before it is checked, or says how long to wait.
    pub(crate) fn take_code(&self, person: &PersonName) -> ApiResult<()> {
        answer(self.take_one(Subject::Codes(person.clone()), FREE, Instant::now()))
    }

    /// Forgets the wrong codes of a user.
    pub(crate) fn forgive_codes(&self, person: &PersonName) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.remove(&Subject::Codes(person.clone()));
    }

    fn take_one(&self, subject: Subject, free: u32, now: Instant) -> Option<Duration> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let wait = left(&counts, &subject, free, now);
        if wait.is_none() {
            count(&mut counts, [subject], now);
        }
        wait
    }

    fn take_at(
        &self,
        person: &PersonName,
        address: Option<IpAddr>,
        now: Instant,
    ) -> Option<Duration> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let [person, address, both] = subjects(person, address);
        let is_hunted = counts
            .get(&person)
            .is_some_and(|wrong| wrong.is_kept(&person, now) && wrong.count >= MANY);
        let free = if is_hunted { 1 } else { FREE };
        let wait = left(&counts, &both, free, now);
        let wait = wait.max(left(&counts, &address, FREE_OF_ADDRESS, now));
        if wait.is_none() {
            count(&mut counts, [person, address, both], now);
        }
        wait
    }
}

impl FailedLogins {
    fn is_kept(self, subject: &Subject, now: Instant) -> bool {
        let kept = match subject {
            Subject::Codes(_) => CODES_KEPT,
            Subject::Person(_) | Subject::Address(_) | Subject::Both(..) => KEPT,
        };
        now.saturating_duration_since(self.last) < kept
    }
}

type Counts = HashMap<Subject, FailedLogins>;

/// How long the next attempt still has to wait.
fn left(counts: &Counts, subject: &Subject, free: u32, now: Instant) -> Option<Duration> {
    let wrong = counts
        .get(subject)
        .filter(|wrong| wrong.is_kept(subject, now))?;
    let longest = match subject {
        Subject::Codes(_) => CODE_WAIT_MAX,
        Subject::Person(_) | Subject::Address(_) | Subject::Both(..) => WAIT_MAX,
    };
    wait_after(wrong.count, free, longest)
        .checked_sub(now.saturating_duration_since(wrong.last))
        .filter(|left| !left.is_zero())
}

fn count(counts: &mut Counts, subjects: impl IntoIterator<Item = Subject>, now: Instant) {
    if counts.len() >= COUNTED_MAX {
        counts.retain(|subject, wrong| wrong.is_kept(subject, now));
    }
    if counts.len() >= COUNTED_MAX {
        let mut times: Vec<Instant> = counts.values().map(|wrong| wrong.last).collect();
        times.sort_unstable();
        let cut = times.get(COUNTED_MAX / 10).copied().unwrap_or(now);
        // Otherwise, a flood of other names would reset the wait for codes. There is at most one such count per user.
        counts.retain(|subject, wrong| wrong.last > cut || matches!(subject, Subject::Codes(_)));
    }
    for subject in subjects {
        let wrong = counts.entry(subject.clone()).or_insert(FailedLogins {
            count: 0,
            last: now,
        });
        if !wrong.is_kept(&subject, now) {
            wrong.count = 0;
        }
        wrong.count = wrong.count.saturating_add(1);
        wrong.last = now;
    }
}

fn forgive_one(counts: &mut Counts, subject: &Subject) {
    if let Some(wrong) = counts.get_mut(subject) {
        wrong.count = wrong.count.saturating_sub(1);
    }
}

fn answer(wait: Option<Duration>) -> ApiResult<()> {
    let Some(wait) = wait else {
        return Ok(());
    };
    let seconds = wait.as_secs().saturating_add(1);
    Err(Failure::new(
        StatusCode::TOO_MANY_REQUESTS,
        "too_many_attempts",
        "Too many wrong attempts.",
        format!(
            "There were too many failed logins. Try again in {seconds}s, or ask an administrator for an invitation to choose a new password."
        ),
    )
    .with_header(RETRY_AFTER, seconds))
}

fn subjects(person: &PersonName, address: Option<IpAddr>) -> [Subject; 3] {
    let address = address.map(network);
    [
        Subject::Person(person.clone()),
        Subject::Address(address),
        Subject::Both(person.clone(), address),
    ]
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

fn wait_after(wrong: u32, free: u32, longest: Duration) -> Duration {
    let Some(beyond) = wrong.checked_sub(free) else {
        return Duration::ZERO;
    };
    host::Backoff::new(Duration::from_secs(1), longest).wait_after(beyond.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OFFICE: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(198, 18, 0, 1)));
    const ELSEWHERE: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(198, 18, 0, 2)));

    fn name(text: &str) -> PersonName {
        text.parse().unwrap()
    }

    #[test]
    fn guessing_is_slow_and_keeps_nobody_out() {
        let guesses = Guesses::default();
        let (ada, start) = (name("ada"), Instant::now());
        let second = Duration::from_secs(1);

        let mut now = start;
        let mut taken = 0;
        while now < start + KEPT {
            taken += u32::from(guesses.take_at(&ada, OFFICE, now).is_none());
            now += second;
        }
        assert!((60..75).contains(&taken), "{taken} attempts in an hour");

        assert_eq!(guesses.take_at(&ada, ELSEWHERE, now), None);
        guesses.forgive(&ada, ELSEWHERE);
        for _ in 0..FREE {
            assert_eq!(guesses.take_at(&ada, ELSEWHERE, now), None);
        }
        assert!(guesses.take_at(&ada, ELSEWHERE, now).is_some());
        assert_eq!(guesses.take_at(&ada, ELSEWHERE, now + KEPT), None);
    }

    #[test]
    fn first_attempt_from_an_address_is_free_while_many_guess() {
        let guesses = Guesses::default();
        let (ada, now) = (name("ada"), Instant::now());
        for last in 0..=200 {
            let address = Some(IpAddr::V6(Ipv6Addr::new(
                0x2001, 0xdb8, 0, last, 1, 2, 3, 4,
            )));
            assert_eq!(guesses.take_at(&ada, address, now), None);
        }
        assert_eq!(guesses.take_at(&ada, OFFICE, now), None);
        assert!(guesses.take_at(&ada, OFFICE, now).is_some());
        assert_eq!(guesses.take_at(&name("omar"), OFFICE, now), None);
    }

    #[test]
    fn codes_can_be_guessed_about_a_hundred_times_a_day() {
        let guesses = Guesses::default();
        let start = Instant::now();

        let seconds = (0..24 * 3600).map(|second| start + Duration::from_secs(second));
        let waits = seconds.map(|now| guesses.take_one(Subject::Codes(name("ada")), FREE, now));
        let taken = waits.filter(Option::is_none).count();

        assert!((96..115).contains(&taken), "{taken} attempts in a day");
        let after_a_pause = start + Duration::from_secs(26 * 3600);
        let burst = (0..600).map(|second| after_a_pause + Duration::from_secs(second));
        let waits = burst.map(|now| guesses.take_one(Subject::Codes(name("ada")), FREE, now));
        assert_eq!(waits.filter(Option::is_none).count(), 1);
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let guesses = Guesses::default();
        let mut now = Instant::now();
        for number in 0..COUNTED_MAX {
            let address = Some(IpAddr::from(u32::try_from(number).unwrap().to_be_bytes()));
            now += Duration::from_millis(1);
            guesses.take_at(&name(&format!("p{number}")), address, now);
        }
        let count = guesses.0.lock().unwrap().len();
        assert!(
            (COUNTED_MAX / 2..COUNTED_MAX + 3).contains(&count),
            "{count}"
        );
    }
}
