//! Random numbers for secrets.

/// A number below `limit`; none if the system has no random numbers. With 64 bits, no number is noticeably more likely.
#[must_use]
pub fn random_below(limit: usize) -> Option<usize> {
    let number = getrandom::u64()
        .ok()?
        .checked_rem(u64::try_from(limit).ok()?)?;
    usize::try_from(number).ok()
}
