//! Random keys.

/// A unique key; none if the system has no random numbers.
pub(crate) fn random_key() -> Option<String> {
    let parts = (getrandom::u64().ok()?, getrandom::u64().ok()?);
    Some(format!("{:016x}{:016x}", parts.0, parts.1))
}
