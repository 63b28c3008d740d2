//! Random keys.

/// A unique key; none if the system has no random numbers.
pub(crate) fn random_key() -> Option<String> {
    let high = getrandom::u64().ok()?;
    let low = getrandom::u64().ok()?;
    Some(format!("{high:016x}{low:016x}"))
}
