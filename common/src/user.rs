//! The names that users log in with.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The longest name: more than enough for e-mail addresses.
const CHARACTERS_MAX: usize = 128;

/// The name that a user logs in with: an e-mail address or a short name.
///
/// Names are not case-sensitive, because phones capitalize the first letter.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct PersonName(String);

/// The text is not a valid user name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a user name is an e-mail address such as ada@example.com or a word such as ada: letters, digits and `.@+_-`, \
     {CHARACTERS_MAX} at most"
)]
pub struct PersonNameError;

impl PersonName {
    /// The name as displayed.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for PersonName {
    type Err = PersonNameError;

    fn from_str(text: &str) -> Result<Self, PersonNameError> {
        let text = text.trim();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".@+_-".contains(&byte);
        let begins_well = text.starts_with(|first: char| first.is_ascii_alphanumeric());
        if begins_well && text.len() <= CHARACTERS_MAX && text.bytes().all(is_allowed) {
            Ok(Self(text.to_ascii_lowercase()))
        } else {
            Err(PersonNameError)
        }
    }
}

impl TryFrom<String> for PersonName {
    type Error = PersonNameError;

    fn try_from(text: String) -> Result<Self, PersonNameError> {
        text.parse()
    }
}

impl From<PersonName> for String {
    fn from(name: PersonName) -> Self {
        name.0
    }
}

impl fmt::Display for PersonName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_the_same_however_it_is_typed() {
        let name: PersonName = " Ada@Example.COM\n".parse().unwrap();
        assert_eq!(name.as_str(), "ada@example.com");

        let long = "a".repeat(129);
        for wrong in ["", " ", "ada lovelace", "-ada", "@ada", "a/b", "ädä", &long] {
            assert_eq!(PersonName::from_str(wrong), Err(PersonNameError), "{wrong}");
        }
    }
}
