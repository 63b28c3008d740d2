//! Random secrets.

use crate::error::{Error, Reason};

/// 32 random bytes in hexadecimal.
///
/// # Errors
/// If the system provides no random numbers.
pub fn random_text() -> Result<String, Error> {
    let mut bytes = [0_u8; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::new("generate random bytes", Reason::Random(error)))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
