//! Values that must not be shown.

mod debug;
mod format;
mod masking;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::format::SecretFormat;
pub(crate) use self::masking::looks_like_secret;
pub use self::masking::{is_secret_name, masked_command_line, texts_to_mask};

/// The text that replaces a secret in output.
pub const MASK: &str = "•••";

/// A password or a key.
///
/// `Debug` hides it, and there is no `Display`, so it cannot appear in a log by accident. It is serialized in full,
/// because the replicated state stores it. No response of the API may include it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps `text` so that it is not shown.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The secret itself. Call this only where it is needed.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

/// A value that contains passwords: the credentials of a service.
///
/// Like [`Secret`], it is hidden in `Debug` output and serialized in full.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Hidden<T>(T);

impl<T> Hidden<T> {
    /// Wraps a value so that it is not shown.
    pub const fn new(value: T) -> Self {
        Self(value)
    }

    /// The value itself. Call this only where it is needed.
    pub const fn reveal(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hidden")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_the_secret() {
        let secret = Secret::new("open sesame".to_owned());

        let hidden = Hidden::new(vec!["open sesame"]);

        assert!(!format!("{secret:?} {hidden:?}").contains("sesame"));
        assert_eq!(hidden.reveal(), &["open sesame"]);
        assert_eq!(secret.reveal(), "open sesame");
    }
}
