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
use crate::draft::{Draft, Keys, Process};
use crate::source::DetectionError;

/// Records the values that only the type `label` may see.
fn record_type_settings(label: &str, values: BTreeMap<String, String>, draft: &mut Draft) -> Result<(), NameError> {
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
    let mut environment = BTreeMap::new();
    for (name, value) in service.pairs(&["environment"]) {
        let name = scope.fill(&name).text;
        match value {
            // Unlike `$NAME`, `${NAME}` is empty if the variable has no value.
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
    /// True if one of the files is the project's `.env`.
    has_main_file: bool,
}

impl Translation<'_> {
    /// Adds the variables of a service to its type, and records the settings that come from its files.
    pub(super) fn add_variables(
        &self,
        service: &Service,
        process: &mut Process,
        keys: &mut Keys,
        draft: &mut Draft,
    ) -> Result<(), DetectionError> {
        let FileVariables { mut values, has_main_file } = self.file_variables(service, draft)?;
        values.retain(|name, _| !service.environment.contains_key(name));

        if self.shares_variables {
            self.add_shared(service, process, &mut values);
            values.retain(|name, _| !self.is_service_variable(name));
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

            // Leave out a variable that is only passed on and has no value, such as a bare PORT.
            environment.retain(|name, value| {
                !value.is_empty() || service.environment.get(name).is_none_or(|template| !is_passed_on(template))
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

        record_type_settings(&service.label(), values, draft)
            .map_err(|error| DetectionError(format!("{}: {error}", service.cause)))
    }

    fn file_variables(&self, service: &Service, draft: &mut Draft) -> Result<FileVariables, DetectionError> {
        let mut variables = FileVariables::default();
        for (layer, node) in service.items("env_file") {
            let written_path = node.get("path").unwrap_or(node).text().unwrap_or_default();
            let written_path = self.scope.fill(written_path).text;
            let path = layer.path(&written_path).unwrap_or_default();
            let is_main = path == ENV_FILE;
            let is_optional = node.get("required").and_then(|flag| flag.text()) == Some("false");

            match read_file(self.source, &path)? {
                Some(values) => variables.values.extend(values),
                None if is_main && self.template.has_env_file => continue,
                None if is_optional => {}
                None => draft.warn(format!(
                    "{}: the source has no {written_path}: `pm env import APP {written_path}{}` sets its variables",
                    layer.place(node),
                    if is_main { String::new() } else { format!(" --type {}", service.label()) }
                )),
            }
            variables.has_main_file |= is_main;
        }

        Ok(variables)
    }

    /// Adds the variables of an application whose types share all settings. `values` gets the type's own settings.
    fn add_shared(&self, service: &Service, process: &mut Process, values: &mut BTreeMap<String, String>) {
        for (name, template) in &service.environment {
            let is_unset = || is_passed_on(template) && self.scope.value(name).is_none();
            if self.is_service_variable(name) || is_unset() {
                continue;
            }

            process.env.insert(name.clone(), template.clone());
            // A setting with the same name would replace the type's value.
            let own_value = self.scope.fill(template).text;
            if self.scope.local.get(name).is_some_and(|shared| *shared != own_value) {
                values.insert(name.clone(), own_value);
            }
        }
    }

    fn is_service_variable(&self, name: &str) -> bool {
        self.source.existing.service_variables.contains(name)
    }

    /// Records the settings that the templates of a type refer to, and returns their names.
    pub(super) fn record_settings(&self, process: &Process, keys: &Keys, draft: &mut Draft) -> BTreeSet<String> {
        let scope = &self.scope;
        let parameters = ["environment", "contents", "launch_command", "entrypoint", "healthcheck"]
            .iter()
            .filter(|key| !self.shares_variables || **key == "contents");
        let mut templates: Vec<&str> = process.env.values().map(String::as_str).collect();
        for value in parameters.filter_map(|key| keys.get(key)) {
            let inner = value.as_object().into_iter().flat_map(|object| object.values());
            templates.extend(inner.chain([value]).filter_map(Value::as_str));
        }
        let mut used_names: BTreeSet<String> = templates.iter().flat_map(|template| names(template)).collect();

        let owner = InstanceTypeName::parse(&process.name).ok();
        let has_own_value = |name: &str| {
            let key = owner.clone().map(Some).zip(name.parse::<VariableName>().ok());
            key.is_some_and(|key| draft.settings.values.contains_key(&key))
        };
        let shadowed: Vec<&str> = used_names
            .iter()
            .map(String::as_str)
            .filter(|name| !self.shares_variables && has_own_value(name))
            .collect();

        let shared = used_names.iter().filter_map(|name| scope.shared.get(name));
        let value_of = |name: &str| {
            (scope.is_set(name) || has_own_value(name)).then(|| {
                let is_readable = !scope.is_hidden(name) && !scope.existing.contains(name);
                match scope.value(name) {
                    Some(value) if is_readable => value,
                    _ => name.to_owned(),
                }
            })
        };
        let filled: Vec<_> = templates
            .into_iter()
            .chain(shared.map(String::as_str))
            .map(|template| interpolate(template, &value_of))
            .collect();

        if !shadowed.is_empty() {
            draft.notice(format!(
                "{}: unlike in Docker, `env_file` of `{}` also sets the value for its references to {}",
                process.reason,
                process.name,
                shadowed.join(" ")
            ));
        }
        for interpolated in filled {
            draft.settings.missing.extend(interpolated.missing);
            draft.needs.required.extend(interpolated.required.into_iter().map(|name| (name, process.reason.clone())));
        }

        if keys.contains_key("inherit") {
            used_names.extend(scope.local.keys().cloned());
        }
        for (name, value) in scope.local.iter().filter(|(name, _)| used_names.contains(*name)) {
            draft.settings.share(name, value);
        }
        used_names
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

        let error = record_type_settings(&"a".repeat(64), values("TOKEN"), &mut draft).unwrap_err();

        assert!(error.to_string().contains("at most 63"), "{error}");
        assert!(draft.settings.values.is_empty());
    }

    #[test]
    fn variable_that_cannot_be_a_setting_is_left_out_with_a_notice() {
        let mut draft = Draft::default();

        record_type_settings("web", values("PM_TOKEN"), &mut draft).unwrap();

        assert!(draft.settings.values.is_empty());
        assert!(format!("{draft:?}").contains("`PM_TOKEN` is reserved"));
    }
}
