//! The values for `${NAME}` in a compose file.
//!
//! Variables and commands keep their references, which the cluster fills from the application's settings. So the values
//! of `.env` stay out of the manifest, which everyone who sees the application can read.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::{Interpolated, Part, interpolate, names, parts};
use common::manifest::variable_name;
use common::secret::{SecretFormat, is_secret_name, texts_to_mask};

use crate::draft::settings::ComposeSettings;
use crate::source::{DetectionError, Source};

/// The file with the values for `${NAME}`.
pub(super) const ENV_FILE: &str = ".env";

/// The variable that names the compose files.
pub(super) const FILE_LIST: &str = "COMPOSE_FILE";

/// The variable that names the profiles to enable.
pub(super) const PROFILE_LIST: &str = "COMPOSE_PROFILES";

/// The size at which interpolation stops expanding a value. Such a long string is invalid in a manifest.
pub(super) const VALUE_MAX_BYTES: usize = 64 << 10;

/// The deepest nesting of defaults; real files have three levels.
const DEPTH_MAX: usize = 16;

/// The variables of a project.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// The values in `.env`, which become secret settings.
    pub(super) local: BTreeMap<String, String>,
    /// The templates that a catalog's conventions define, which become `application.env`.
    pub(super) shared: BTreeMap<String, String>,
    /// The secrets that the cluster generates.
    pub(super) generated: BTreeMap<String, SecretFormat>,
    /// The names of the settings that the application has.
    pub(super) existing: BTreeSet<String>,
    /// The variables that Compose sets itself.
    built_in: BTreeMap<String, String>,
    /// The names in `local` that come from included projects.
    included: BTreeSet<String>,
    /// The settings that are not secret. They take the place of a missing `.env`.
    stored: BTreeMap<String, String>,
    /// The names whose values have become part of the manifest.
    visible: RefCell<BTreeSet<String>>,
}

impl Scope {
    /// Only the variables that Compose sets itself.
    pub(super) fn without_files(name: &str) -> Self {
        let built_in = [("PWD", "."), ("COMPOSE_PROJECT_NAME", name)];
        Self { built_in: built_in.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), ..Self::default() }
    }

    pub(super) fn read(name: &str, source: &Source<'_>) -> Result<Self, DetectionError> {
        let variables = &source.existing.variables;
        let stored = variables.clone().into_iter().filter(|(name, value)| {
            source.compose.follows_settings && !value.is_empty() && !is_secret_name(name) && !value.contains("${{")
        });

        Ok(Self {
            stored: stored.collect(),
            local: read_file(source, ENV_FILE)?.unwrap_or_default(),
            existing: variables.keys().cloned().collect(),
            ..Self::without_files(name)
        })
    }

    /// Adds the defaults of an included project. Fails with a name to which another included project gave a different
    /// value.
    pub(super) fn include(&mut self, values: BTreeMap<String, String>) -> Result<(), String> {
        for (name, value) in values {
            match self.local.get(&name) {
                Some(other) if *other != value && self.included.contains(&name) => {
                    return Err(name);
                }
                Some(_) => {}
                None => {
                    self.local.insert(name.clone(), value);
                    self.included.insert(name);
                }
            }
        }
        Ok(())
    }

    /// The value of a variable, as far as the project's files or the readable settings have it.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        let local = |name: &str| {
            self.local.get(name).or_else(|| self.built_in.get(name)).or_else(|| self.stored.get(name)).cloned()
        };
        local(name).or_else(|| Some(interpolate(self.shared.get(name)?, &local).text))
    }

    /// Replaces the references in a template.
    pub(super) fn fill(&self, template: &str) -> Interpolated {
        interpolate(template, &|name| self.value(name))
    }

    /// Interpolates a string that appears in the manifest or affects it, and records the names that the string
    /// references.
    pub(super) fn fill_visible(&self, template: &str) -> Interpolated {
        self.visible.borrow_mut().extend(names(template));
        self.fill(template)
    }

    /// Adds the values that `fill_visible` used to the settings, where a deployment without `.env` can read them.
    pub(super) fn record_visible(&self, settings: &mut ComposeSettings) {
        let visible = self.visible.borrow();
        for (name, value) in &self.local {
            if visible.contains(name) && !self.is_hidden(name) && variable_name(name).is_ok() {
                settings.share(name, value);
                settings.plain.insert(name.clone());
            }
        }
    }

    /// True if a variable will have a value in the cluster.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.value(name).is_some() || self.generated.contains_key(name) || self.existing.contains(name)
    }

    /// True for a variable whose value must not, or cannot, be written to the manifest.
    pub(super) fn is_hidden(&self, name: &str) -> bool {
        match (self.local.get(name), self.shared.get(name)) {
            (Some(value), _) => {
                let is_secret = !value.is_empty() && is_secret_name(name) && name != "PWD";
                let is_url_with_secret = || value.contains("://") && !texts_to_mask(name, value).is_empty();
                is_secret || is_url_with_secret()
            }
            (None, Some(template)) => {
                template.contains("${{")
                    || names(template).iter().any(|reference| self.generated.contains_key(reference))
            }
            (None, None) => self.generated.contains_key(name),
        }
    }

    /// The template for the cluster. It requires the secrets that are known to be needed.
    pub(super) fn defer(&self, template: &str) -> String {
        self.rewrite(template, false, 0)
    }

    /// Like `defer`, but without the variables of a catalog, so that equal values have equal templates.
    pub(super) fn expand(&self, template: &str) -> String {
        self.rewrite(template, true, 0)
    }

    fn rewrite(&self, template: &str, expands: bool, depth: usize) -> String {
        if depth > DEPTH_MAX {
            return String::new();
        }

        let inner = |text| self.rewrite(text, expands, depth.saturating_add(1));
        let rewritten = parts(template).map(|part| {
            let (name, modifier) = match part {
                Part::Text(text) => return escape(text),
                Part::Reference { name, modifier } => (name, modifier),
            };
            let rest = modifier.trim_start_matches(':');
            let (operator, argument) = rest.split_at_checked(1).unwrap_or_default();
            let colon = if modifier.starts_with(':') { ":" } else { "" };

            // No setting can have these names.
            let is_fixed = variable_name(name).is_err() || self.built_in.contains_key(name);
            let shared = self
                .shared
                .get(name)
                .filter(|value| (expands || is_fixed) && !self.local.contains_key(name) && !value.is_empty());

            match (shared, operator) {
                (Some(value), "" | "-" | "?") => value.clone(),
                (None, "-") if is_fixed && self.value(name).is_none() => inner(argument),
                _ if is_fixed => escape(&self.fill(&format!("${{{name}{modifier}}}")).text),
                (_, "-" | "+") => format!("${{{name}{colon}{operator}{}}}", inner(argument)),
                (_, "?") => format!("${{{name}{colon}?}}"),
                _ if self.is_hidden(name) && !self.shared.contains_key(name) => required(name),
                _ => format!("${{{name}}}"),
            }
        });

        let mut size = 0_usize;
        let bounded = rewritten.take_while(|part| {
            let size_before = size;
            size = size.saturating_add(part.len());
            size_before <= VALUE_MAX_BYTES
        });
        let mut text: String = bounded.collect();
        text.truncate(text.ceil_char_boundary(VALUE_MAX_BYTES.saturating_mul(2)));
        text
    }
}

/// The template for a literal text.
pub(super) fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

/// The template for a setting that must not be empty.
pub(super) fn required(name: &str) -> String {
    format!("${{{name}:?}}")
}

/// The variables in a file; none if it is missing, as after a `git push`.
pub(super) fn read_file(source: &Source<'_>, path: &str) -> Result<Option<BTreeMap<String, String>>, DetectionError> {
    (source.read)(path)
        .map(|text| (source.parse_variables)(&text))
        .transpose()
        .map_err(|reason| DetectionError(format!("could not read {path}: {reason}")))
}
