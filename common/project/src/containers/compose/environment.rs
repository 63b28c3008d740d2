//! The variables of a service, and the settings that they need.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::interpolation::{interpolate, names};
use common::id::{InstanceTypeName, NameError};
use common::manifest::variable_name;
use common::secret::Secret;
use common::settings::VariableName;
use serde_json::{Value, json};

use super::scope::{ENV_FILE, Scope, escape, read_file};
use super::service::Service;
use super::translation::Translation;
use crate::Unknown;
use crate::plan::draft::{Draft, Keys, Process};

/// The settings that a compose file needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComposeSettings {
    /// The values in its files, by instance type (none for all) and name.
    pub values: BTreeMap<(Option<InstanceTypeName>, VariableName), Secret>,
    /// The names of those for all types that are not secret, because the manifest shows them.
    pub plain: BTreeSet<String>,
    /// The directories of the project that fill a volume once.
    pub seeds: BTreeSet<String>,
    /// The variables that it refers to without a default, and that nothing sets.
    pub missing: BTreeSet<String>,
    /// The services of which the user must choose the public one, because the file does not say.
    pub site_choices: Vec<String>,
    /// The Dockerfiles of which the user must choose one, because they fit equally well.
    pub dockerfile_choices: Vec<String>,
    /// True if a database runs as its image, although the cluster could manage one of its kind.
    pub has_database_image: bool,
}

impl ComposeSettings {
    /// Records a value for all types. `PORT` and `PM_…` need no setting: `Scope::defer` fills the references to them.
    pub(super) fn share(&mut self, name: &str, value: &str) {
        if let Ok(name) = name.parse::<VariableName>() {
            self.values.insert((None, name), Secret::new(value.to_owned()));
        }
    }
}

/// Records the values that only the type `label` may see.
fn record_own(label: &str, values: BTreeMap<String, String>, draft: &mut Draft) -> Result<(), NameError> {
    for (name, value) in values {
        match name.parse::<VariableName>() {
            Ok(name) => {
                let key = (Some(InstanceTypeName::parse(label)?), name);
                draft.settings.values.insert(key, Secret::new(value));
            }
            Err(error) => draft.notice(format!("a variable of `{label}` is left out, because {error}")),
        }
    }
    Ok(())
}

/// The templates under `environment`. A name without a value passes on what is set.
pub(super) fn declared(service: &Service, scope: &Scope) -> BTreeMap<String, String> {
    let pairs = service.pairs(&["environment"]).into_iter();
    let mut environment = BTreeMap::new();
    for (name, value) in pairs {
        let name = scope.fill(&name).text;
        match value {
            // Unlike `$NAME`, this is empty if it has no value.
            Some(value) if is_passed_on(&value) => environment.insert(name, value.replacen('$', "${", 1) + "}"),
            Some(value) => environment.insert(name, value),
            None if is_passed_on(&format!("${name}")) => environment.insert(name.clone(), format!("${name}")),
            None => environment.remove(&name),
        };
    }
    environment
}

/// True for `$NAME`.
fn is_passed_on(template: &str) -> bool {
    matches!(&names(template)[..], [name] if template.strip_prefix('$') == Some(name))
}

/// The variables in the `env_file`s of a service.
#[derive(Debug, Default)]
struct FileVariables {
    values: BTreeMap<String, String>,
    /// True if one of them is the project's `.env`.
    has_main_file: bool,
}

impl Translation<'_> {
    /// Adds the variables of a service to its type, and records the settings that come from its files.
    pub(super) fn add_variables(
        &self,
        service: &Service,
        (process, keys): (&mut Process, &mut Keys),
        draft: &mut Draft,
    ) -> Result<(), Unknown> {
        let FileVariables { mut values, has_main_file } = self.file_variables(service, draft)?;
        values.retain(|name, _| !service.environment.contains_key(name));
        if self.is_shared {
            self.add_shared(service, process, &mut values);
            values.retain(|name, _| !self.is_of_service(name));
        } else {
            let templates = service.environment.iter().map(|(name, template)| {
                let is_optional = is_passed_on(template)
                    && names(template).iter().all(|name| variable_name(name).is_ok() && !self.scope.is_hidden(name));
                let deferred = match self.replaced.get(&(service.name.clone(), name.clone())) {
                    Some(replaced) => replaced.clone(),
                    None if is_optional => template.clone(),
                    None => self.scope.defer(template),
                };
                (name.clone(), deferred)
            });
            let mut environment: BTreeMap<String, String> = templates.collect();
            // A bare PORT without a value.
            environment.retain(|name, value| {
                !value.is_empty() || service.environment.get(name).is_none_or(|one| !is_passed_on(one))
            });
            let fixed = values.extract_if(.., |name, _| variable_name(name).is_err());
            environment.extend(fixed.map(|(name, value)| (name, escape(&value))));
            for (name, _) in environment.extract_if(.., |name, _| name.starts_with("PM_")) {
                draft.warn(format!(
                    "{}: {name} is left out, because the platform's variables begin with PM_",
                    service.cause
                ));
            }
            keys.insert("environment", json!(environment));
            if has_main_file {
                keys.insert("inherit", true.into());
                values.retain(|name, value| self.scope.local.get(name) != Some(value));
            }
        }
        record_own(&service.label(), values, draft).map_err(|error| Unknown(format!("{}: {error}", service.cause)))
    }

    fn file_variables(&self, service: &Service, draft: &mut Draft) -> Result<FileVariables, Unknown> {
        let mut found = FileVariables::default();
        for (layer, node) in service.items("env_file") {
            let written = node.get("path").unwrap_or(node).text().unwrap_or_default();
            let written = self.scope.fill(written).text;
            let path = layer.path(&written).unwrap_or_default();
            let is_main = path == ENV_FILE;
            let is_optional = node.get("required").and_then(|one| one.text()) == Some("false");
            match read_file(self.source, &path)? {
                Some(values) => found.values.extend(values),
                None if is_main && self.template.has_env_file => continue,
                None if is_optional => {}
                None => draft.warn(format!(
                    "{}: the source has no {written}: `pm env import APP {written}{}` sets its variables",
                    layer.place(node),
                    if is_main { String::new() } else { format!(" --type {}", service.label()) }
                )),
            }
            found.has_main_file |= is_main;
        }
        Ok(found)
    }

    /// Adds the variables of an application whose types share all settings. `values` gets the type's own settings.
    fn add_shared(&self, service: &Service, process: &mut Process, values: &mut BTreeMap<String, String>) {
        for (name, template) in &service.environment {
            if self.is_of_service(name) || is_passed_on(template) && self.scope.value(name).is_none() {
                continue;
            }
            process.env.insert(name.clone(), template.clone());
            // A setting with the same name would replace it.
            let own = self.scope.fill(template).text;
            if self.scope.local.get(name).is_some_and(|shared| *shared != own) {
                values.insert(name.clone(), own);
            }
        }
    }

    fn is_of_service(&self, name: &str) -> bool {
        self.source.compose.existing.is_some_and(|one| one.service_variables.contains(name))
    }

    /// Records the settings that the templates of a type refer to, and returns their names.
    pub(super) fn record_settings(&self, process: &Process, keys: &Keys, draft: &mut Draft) -> BTreeSet<String> {
        let scope = &self.scope;
        let parameters = ["environment", "contents", "launch_command", "entrypoint", "healthcheck"];
        let parameters = parameters.iter().filter(|key| !self.is_shared || **key == "contents");
        let mut templates: Vec<&str> = process.env.values().map(String::as_str).collect();
        for value in parameters.filter_map(|key| keys.get(key)) {
            let inner = value.as_object().into_iter().flat_map(|all| all.values());
            templates.extend(inner.chain([value]).filter_map(Value::as_str));
        }
        let mut used: BTreeSet<String> = templates.iter().flat_map(|one| names(one)).collect();
        let owner = InstanceTypeName::parse(&process.name).ok();
        let is_own = |name: &str| {
            let key = owner.clone().map(Some).zip(name.parse::<VariableName>().ok());
            key.is_some_and(|key| draft.settings.values.contains_key(&key))
        };
        let shadowed: Vec<&str> =
            used.iter().map(String::as_str).filter(|name| !self.is_shared && is_own(name)).collect();
        let shared = used.iter().filter_map(|name| scope.shared.get(name));
        let value_of = |name: &str| {
            (scope.is_set(name) || is_own(name)).then(|| {
                let value = scope.value(name).filter(|_| !scope.is_hidden(name) && !scope.existing.contains(name));
                value.unwrap_or_else(|| name.to_owned())
            })
        };
        let filled: Vec<_> =
            templates.into_iter().chain(shared.map(String::as_str)).map(|one| interpolate(one, &value_of)).collect();
        if !shadowed.is_empty() {
            draft.notice(format!(
                "{}: unlike in Docker, `env_file` of `{}` also sets the value for its references to {}",
                process.reason,
                process.name,
                shadowed.join(" ")
            ));
        }
        for one in filled {
            draft.settings.missing.extend(one.missing);
            draft.needs.required.extend(one.required.into_iter().map(|name| (name, process.reason.clone())));
        }
        if keys.contains_key("inherit") {
            used.extend(scope.local.keys().cloned());
        }
        for (name, value) in scope.local.iter().filter(|(name, _)| used.contains(*name)) {
            draft.settings.share(name, value);
        }
        used
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(name: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), "hunter2".to_owned())])
    }

    #[test]
    fn secret_of_a_type_with_an_invalid_name_is_not_given_to_all_types() {
        let mut draft = Draft::default();

        let error = record_own(&"a".repeat(64), values("TOKEN"), &mut draft).unwrap_err();

        assert!(error.to_string().contains("at most 63"), "{error}");
        assert!(draft.settings.values.is_empty());
    }

    #[test]
    fn variable_that_cannot_be_a_setting_is_left_out_with_a_notice() {
        let mut draft = Draft::default();

        record_own("web", values("PM_TOKEN"), &mut draft).unwrap();

        assert!(draft.settings.values.is_empty());
        assert!(format!("{draft:?}").contains("`PM_TOKEN` is reserved"));
    }
}
