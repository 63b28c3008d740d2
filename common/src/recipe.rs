//! Recipes: manifests that `pm install` deploys, after it has asked their questions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::ApplicationName;

/// The section `recipe` of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// Its name and version.
    pub id: RecipeVersion,
    /// One line for the list of recipes.
    pub description: String,
    /// The settings to ask for.
    pub questions: Vec<RecipeQuestion>,
    /// The text to print after the installation, with `${URL}`, `${APP}` and the names of questions.
    pub first_steps: String,
}

/// The recipe that a release was installed from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecipeVersion {
    /// The name of the recipe.
    pub name: ApplicationName,
    /// The version of the program that it installs.
    pub version: String,
}

/// A question whose answer becomes a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecipeQuestion {
    /// The name of the setting.
    pub name: String,
    /// The text to show.
    pub prompt: String,
    /// The answer if the user gives none.
    pub default: Option<String>,
    /// True for a secret, which is generated and shown once if the user gives none.
    pub is_password: bool,
}

impl RecipeVersion {
    /// True if this is a later version than another. Numbers are compared as such, so 1.10 follows 1.9.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let numbers = |version: &str| -> Vec<u64> {
            let parts = version.split(|one: char| !one.is_ascii_digit());
            parts.filter_map(|part| part.parse().ok()).collect()
        };
        numbers(&self.version) > numbers(&other.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let [old, new] = ["1.9.2", "1.10"].map(|version| RecipeVersion {
            name: ApplicationName::parse("wiki").unwrap(),
            version: version.to_owned(),
        });

        assert!(new.is_newer_than(&old));
        assert!(!old.is_newer_than(&new) && !old.is_newer_than(&old));
    }
}
