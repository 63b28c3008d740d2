//! Recipes: manifests that `pm install` deploys, after it has asked their questions.

mod advisories;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::advisories::{CURRENT_VERSIONS, ENDS_OF_SUPPORT, SECURITY_HOLES};
use crate::id::ApplicationName;
use crate::time::{Span, Timestamp};

/// The age at which a review is too old for a release: most programs have had a security fix by then.
const REVIEW_AGE_MAX: Span = Span::seconds(90 * 24 * 3_600);

/// The section `recipe` of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipe {
    /// The recipe's name and version.
    pub id: RecipeVersion,
    /// The day on which its version and the advisories were last looked at.
    pub reviewed: Option<Timestamp>,
    /// True if the recipe was only run with a stand-in for its program.
    pub is_untried: bool,
    /// The name of the recipe's program, as its makers write it.
    pub title: String,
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
    /// The day on which the security fixes for that version end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supported_until: Option<Timestamp>,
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

impl Recipe {
    /// The reasons not to release a catalog that contains this recipe.
    pub fn stale_reasons(&self, now: Timestamp) -> Vec<String> {
        let name = &self.id.name;
        let review_warning = match self.reviewed {
            Some(reviewed) if self.id.supported_until.is_some() => {
                let is_stale = now.since(reviewed) > REVIEW_AGE_MAX;
                is_stale.then(|| format!("{name} was last reviewed on {}", day(reviewed)))
            }
            Some(_) | None => Some(format!("{name} lacks `reviewed` or `supported_until`")),
        };

        self.id.warnings(now).into_iter().chain(review_warning).collect()
    }
}

impl RecipeVersion {
    /// True if this is a later version than `other`. The parts are compared as numbers, so 1.10 follows 1.9.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        numbers(&self.version) > numbers(&other.version)
    }

    /// The version in the catalog of `pm`, if that is newer.
    pub fn newer_built_in(&self) -> Option<&'static str> {
        let (_, current) = CURRENT_VERSIONS.into_iter().find(|(name, _)| self.name.as_str() == *name)?;
        (numbers(current) > numbers(&self.version)).then_some(current)
    }

    /// The warning about a known security hole in this version, if it has one.
    pub fn security_warning(&self) -> Option<String> {
        let Self { name, version, .. } = self;
        let hole = SECURITY_HOLES
            .iter()
            .find(|hole| name.as_str() == hole.recipe && numbers(version) < numbers(hole.fixed_in))?;
        let effect = hole.effect;
        Some(format!("{name} {version} has a known vulnerability: {effect}"))
    }

    /// The warnings about a known security hole, and about support that has ended.
    pub fn warnings(&self, now: Timestamp) -> Vec<String> {
        let Self { name, version, supported_until } = self;
        let listed_end = ENDS_OF_SUPPORT.iter().find(|end| name.as_str() == end.recipe && version == end.version);
        let end = supported_until.or_else(|| parse_day(listed_end?.day)).filter(|end| *end < now);
        let support_warning = end.map(|end| format!("{name} {version} has had no security fixes since {}", day(end)));

        self.security_warning().into_iter().chain(support_warning).collect()
    }
}

/// The last moment of a day such as `2027-12-31`.
pub fn parse_day(text: &str) -> Option<Timestamp> {
    let day: jiff::civil::Date = text.parse().ok()?;
    Timestamp::parse(&format!("{day}T23:59:59Z"))
}

/// The day of a time, such as `2027-12-31`.
pub fn day(at: Timestamp) -> String {
    format!("{:.10}", at.to_string())
}

fn numbers(version: &str) -> Vec<u64> {
    version.split(|character: char| !character.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn installed(name: &str, version: &str) -> RecipeVersion {
        RecipeVersion {
            name: ApplicationName::parse(name).unwrap(),
            version: version.to_owned(),
            supported_until: None,
        }
    }

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let [old, new] = ["1.9.2", "1.10"].map(|version| installed("wiki", version));

        assert!(new.is_newer_than(&old));
        assert!(!old.is_newer_than(&new) && !old.is_newer_than(&old));
    }

    /// X1, X2
    #[test]
    fn released_versions_get_warnings_without_dates_of_their_own() {
        let now = parse_day("2026-12-30").unwrap();

        assert!(installed("gitea", "1.25.5").security_warning().unwrap().contains("CVE-2026-59774"));
        assert_eq!(installed("gitea", "28.4.0").warnings(now), [""; 0]);
        assert_eq!(
            installed("redmine", "5.0").warnings(now),
            ["redmine 5.0 has had no security fixes since 2025-09-21"]
        );
        assert_eq!(installed("mediawiki", "1.39").warnings(now).len(), 2);
    }

    #[test]
    fn recipe_is_stale_after_its_review_or_its_support() {
        let recipe = Recipe {
            id: RecipeVersion { supported_until: parse_day("2030-06-30"), ..installed("wiki", "2") },
            reviewed: parse_day("2030-01-01"),
            is_untried: false,
            title: String::new(),
            description: String::new(),
            questions: Vec::new(),
            first_steps: String::new(),
        };

        let counts =
            ["2030-03-01", "2030-06-30", "2030-07-01"].map(|day| recipe.stale_reasons(parse_day(day).unwrap()).len());

        assert_eq!(counts, [0, 1, 2]);
    }
}
