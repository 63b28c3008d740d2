//! The names that users log in with.

use std::str::FromStr;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The longest name: more than enough for e-mail addresses.
const CHARACTERS_MAX: usize = 128;

/// The name that a user logs in with: an e-mail address or a short name.
///
/// Names are not case-sensitive, because phones capitalize the first letter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(rename = "PersonName")]
#[derive(Display, Into)]
pub struct UserName(String);

/// The text is not a valid user name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a user name is an e-mail address such as ada@example.com or a word such as ada: letters, digits and `.@+_-`, \
     {CHARACTERS_MAX} at most"
)]
pub struct UserNameError;

impl UserName {
    /// The name as displayed.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for UserName {
    type Err = UserNameError;

    fn from_str(text: &str) -> Result<Self, UserNameError> {
        let text = text.trim();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".@+_-".contains(&byte);
        let has_valid_start = text.starts_with(|first: char| first.is_ascii_alphanumeric());

        if has_valid_start && text.len() <= CHARACTERS_MAX && text.bytes().all(is_allowed) {
            Ok(Self(text.to_ascii_lowercase()))
        } else {
            Err(UserNameError)
        }
    }
}

crate::try_from_string!(UserName);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_the_same_however_it_is_typed() {
        let name: UserName = " Ada@Example.COM\n".parse().unwrap();
        assert_eq!(name.as_str(), "ada@example.com");

        let long = "a".repeat(129);
        for invalid in ["", " ", "ada lovelace", "-ada", "@ada", "a/b", "ädä", &long] {
            assert_eq!(UserName::from_str(invalid), Err(UserNameError), "{invalid}");
        }
    }
}
