//! Random secrets.

use crate::error::{Error, Reason};

/// 32 random bytes in hexadecimal.
///
/// # Errors
/// If the system provides no random numbers.
pub fn random_text() -> Result<String, Error> {
    host::random_text().map_err(|error| Error::new("generate random bytes", Reason::Random(error)))
}
