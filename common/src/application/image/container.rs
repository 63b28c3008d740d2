//! The parts of an image's manifest that give it the meaning of a service in a compose file.
//!
//! With `environment`, an application's variables are only the values for `${NAME}`, as `.env` is in Compose:
//!
//! ```text
//! own_templates ──► the pacemaker opens the secrets ──► fill_templates ──► the shim fills the arguments
//! ```
//! Arguments are filled last, so that no secret is written to the records of a process.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ImageSpec;
use super::interpolation::{Part, RESULT_MAX_BYTES, WORDS, interpolate, names, parts};
use crate::launch::{quoted, split};

/// The prefix of the variables that hold the values for commands and files. No process sees them.
pub const VALUE_PREFIX: &str = "PM_SETTING_";

/// The prefix of an argument that is a template. Manifests cannot contain it.
const ARGUMENT_MARKER: char = '\u{2}';

/// The variables, files and lifetime of an image's process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ContainerSpec {
    /// The container's only variables, as templates. If this is set, its commands are templates too.
    pub environment: Option<BTreeMap<String, String>>,
    /// True if it gets the application's variables in addition.
    pub inherits: bool,
    /// The templates of files, by their paths in the image.
    pub contents: BTreeMap<String, String>,
    /// The volumes and files that it cannot change.
    pub read_only: Vec<String>,
    /// The exits after which it starts again.
    pub restart: RestartPolicy,
    /// The point at which a standalone type counts as started.
    pub ready: Readiness,
}

/// The exits after which a process starts again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestartPolicy {
    /// Restart after every exit.
    #[default]
    Always,
    /// Restart only after a nonzero exit code.
    OnFailure,
    /// Never restart.
    Never,
}

/// The point at which a standalone process counts as started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Readiness {
    /// The process has run for `standalone_wait`.
    #[default]
    Started,
    /// The container's health check has passed.
    Healthy,
    /// The process has exited with code 0.
    Completed,
}

impl ContainerSpec {
    /// True if nothing is set. The field is then omitted.
    pub fn is_usual(&self) -> bool {
        *self == Self::default()
    }

    /// True if its process gets nothing but the variables under `environment`.
    pub const fn is_isolated(&self) -> bool {
        self.environment.is_some() && !self.inherits
    }

    /// Marks the words of one of the container's commands that [`fill_argument`] must fill.
    pub fn mark_arguments(&self, mut words: Vec<String>) -> Vec<String> {
        if self.environment.is_some() {
            for word in words.iter_mut().filter(|word| word.contains('$')) {
                word.insert(0, ARGUMENT_MARKER);
            }
        }
        words
    }
}

/// Fills a template with the variables that begin with [`VALUE_PREFIX`].
pub fn fill_values(template: &str, variables: &BTreeMap<String, String>) -> String {
    let value_of = |name: &str| variables.get(&format!("{VALUE_PREFIX}{name}")).cloned();
    interpolate(template, &value_of).text
}

/// Fills an argument if it is marked as a template. Only the value of a reference with [`WORDS`] can become several
/// arguments, or none.
pub fn fill_argument(argument: &str, variables: &BTreeMap<String, String>) -> Vec<String> {
    let Some(template) = argument.strip_prefix(ARGUMENT_MARKER) else {
        return vec![argument.to_owned()];
    };

    let filled = fill_values(template, variables);
    if !template.contains(WORDS) || filled.len() > RESULT_MAX_BYTES {
        return vec![filled];
    }

    let line = parts(template).map(|part| match part {
        Part::Text(text) => quoted(text),
        Part::Reference { name, modifier } => {
            let value = fill_values(&format!("${{{name}{modifier}}}"), variables);
            if modifier.starts_with(WORDS) { value } else { quoted(&value) }
        }
    });
    // Splitting fails on an unmatched quote, so a value such as "it's" stays one word.
    split(&line.collect::<String>()).unwrap_or_else(|_| vec![filled])
}

impl ImageSpec {
    /// The templates of its variables, commands and files.
    pub fn templates(&self) -> impl Iterator<Item = &String> {
        let ContainerSpec { environment, contents, .. } = &self.container;
        let health = self.health.iter().flat_map(|health| &health.arguments);
        let commands = self.entrypoint.iter().chain(&self.command).chain(health);
        // Commands are templates only if `environment` is set.
        let command_templates = environment.is_some().then_some(commands).into_iter().flatten();

        environment.iter().flat_map(BTreeMap::values).chain(command_templates).chain(contents.values())
    }

    /// The names that its templates refer to, directly or through the variables in `env`.
    pub fn referenced_names(&self, env: &BTreeMap<String, String>) -> BTreeSet<String> {
        let direct: BTreeSet<String> = self.templates().flat_map(|template| names(template)).collect();
        let indirect: Vec<String> =
            direct.iter().filter_map(|name| env.get(name)).flat_map(|value| names(value)).collect();
        direct.into_iter().chain(indirect).collect()
    }

    /// The templates of the variables that its process needs. `type_settings` has the names of the settings that apply
    /// only to its type.
    pub(crate) fn own_templates<'a>(
        &self,
        env: &BTreeMap<String, String>,
        type_settings: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, String> {
        let mut templates = self.container.environment.clone().unwrap_or_default();
        if self.container.environment.is_some() {
            templates.extend(type_settings.map(|name| (name.to_owned(), format!("${name}"))));
        }

        // Logs mask the referenced values too, even if a variable has only a part of its text from a secret.
        for name in self.referenced_names(env) {
            templates.insert(format!("{VALUE_PREFIX}{name}"), format!("${name}"));
        }

        templates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reference_with_the_suffix_is_split_into_words() {
        let values = [("A", "--title 'my shop' -v"), ("B", "x y"), ("Q", "it's")];
        let variables = values.map(|(name, value)| (format!("{VALUE_PREFIX}{name}"), value.to_owned())).into();
        let fill = |template: &str| fill_argument(&format!("{ARGUMENT_MARKER}{template}"), &variables);

        assert_eq!(fill("${A[@]}"), ["--title", "my shop", "-v"]);
        assert_eq!(fill("${B}=${B[@]}"), ["x y=x", "y"]);
        assert_eq!(fill("${UNSET[@]:--a b}"), ["-a", "b"]);
        assert_eq!(fill("${UNSET[@]}"), [""; 0]);
        assert_eq!(fill("${Q[@]}"), ["it's"]);
        assert_eq!(fill("${B}"), ["x y"]);
    }
}
