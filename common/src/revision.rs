//! The commit that a version was deployed from, if its source was under version control.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum length of each string in a revision, in characters. Clients must truncate longer strings.
pub const TEXT_MAX_CHARACTERS: usize = 200;
/// How many digits of a commit's hash to display.
const SHORT_DIGITS: usize = 7;

/// A commit, with what people recognize it by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revision {
    /// The full hash.
    pub commit: String,
    /// The author.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
    /// True if there were uncommitted changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_changed: bool,
}

impl Revision {
    /// True if no text is too long.
    pub fn fits_limits(&self) -> bool {
        [&self.commit, &self.author, &self.subject].iter().all(|text| text.chars().count() <= TEXT_MAX_CHARACTERS)
    }
}

/// For example, `1a2b3c4+ Mend the cart`. The plus sign marks uncommitted changes.
impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let short_commit: String = self.commit.chars().take(SHORT_DIGITS).collect();
        let mark = if self.is_changed { "+" } else { "" };
        write!(f, "{short_commit}{mark} {}", self.subject)
    }
}
