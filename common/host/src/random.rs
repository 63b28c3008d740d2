//! Random numbers for secrets.

/// A number below `limit`; none if the system has no random numbers. With 64 bits, no number is noticeably more likely.
pub fn random_below(limit: usize) -> Option<usize> {
    let number = getrandom::u64().ok()?.checked_rem(u64::try_from(limit).ok()?)?;
    usize::try_from(number).ok()
}

/// 32 random bytes in hexadecimal.
///
/// # Errors
/// If the system provides no random numbers.
pub fn random_text() -> Result<String, getrandom::Error> {
    let mut bytes = [0_u8; 32];
    getrandom::fill(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
