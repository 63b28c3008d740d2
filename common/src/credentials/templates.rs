//! Variables of images that refer to others with `${NAME}`. They are filled when the secrets have been opened.

use std::collections::{BTreeMap, BTreeSet};

use super::MARKER;
use crate::application::image::ImageSpec;
use crate::application::image::interpolation::{Interpolated, interpolate};

/// The prefix of the variables under `environment`, until they are filled.
const OWN_PREFIX: &str = "PM_OWN_";

/// The variable that is set, until templates are filled, if a process gets only the variables under `environment`.
const ONLY_OWN: &str = "PM_ONLY_OWN";

/// Adds the templates of an image to the variables of its type. `type_settings` has the names of the settings that
/// apply only to that type.
pub fn add_own_templates<'a>(
    env: &mut BTreeMap<String, String>,
    image: &ImageSpec,
    type_settings: impl Iterator<Item = &'a str>,
) {
    let mut templates = image.own_templates(env, type_settings);
    mark_templates(&mut templates);
    for (name, template) in templates {
        env.insert(format!("{OWN_PREFIX}{name}"), template);
    }

    if image.container.is_isolated() {
        env.insert(ONLY_OWN.to_owned(), String::new());
    }
}

/// Marks the variables of a manifest that refer to settings, as templates without a service.
pub fn mark_templates(env: &mut BTreeMap<String, String>) {
    for value in env.values_mut().filter(|value| value.contains('$')) {
        *value = format!("{MARKER}{MARKER}{value}");
    }
}

pub(super) fn is_template(value: &str) -> bool {
    value.strip_prefix(MARKER).is_some_and(|rest| rest.starts_with(MARKER))
}

/// Removes the variables that [`mark_templates`] has marked, and returns their templates.
pub fn take_templates(env: &mut BTreeMap<String, String>) -> BTreeMap<String, String> {
    let prefix = format!("{MARKER}{MARKER}");
    env.extract_if(.., |_, value| is_template(value))
        .map(|(name, value)| (name, value.replacen(&prefix, "", 1)))
        .collect()
}

/// Fills in templates with the other variables. A variable that contains a secret becomes one.
///
/// The templates of an image's `environment` come last, and may replace all other variables.
pub fn fill_templates(
    mut templates: BTreeMap<String, String>,
    env: &mut BTreeMap<String, String>,
    secrets: &mut BTreeSet<String>,
) {
    let is_own = |name: &String, _: &mut String| name.starts_with(OWN_PREFIX);
    // A value without a `$` was not marked, so it is still in `env`, and serves as its own template.
    let own_templates: Vec<_> = templates.extract_if(.., is_own).chain(env.extract_if(.., is_own)).collect();

    let mut values = Vec::new();
    for (name, template) in &templates {
        values.push((name.as_str(), fill_template(name, template, env, secrets)));
    }
    set_filled(values.drain(..), env, secrets);

    for (name, template) in &own_templates {
        let filled = fill_template(name, template, env, secrets);
        if let Some(unprefixed) = name.strip_prefix(OWN_PREFIX)
            && !is_left_out(template, &filled.interpolated)
        {
            values.push((unprefixed, filled));
        }
    }

    if env.contains_key(ONLY_OWN) {
        env.retain(|name, _| name == "PM_COMMIT");
    }
    secrets.retain(|name| env.contains_key(name));
    set_filled(values.into_iter(), env, secrets);
}

struct FilledTemplate {
    interpolated: Interpolated,
    /// True if the variable is a secret, or its template has used one.
    is_secret: bool,
}

fn fill_template(
    name: &str,
    template: &str,
    env: &BTreeMap<String, String>,
    secrets: &BTreeSet<String>,
) -> FilledTemplate {
    let interpolated = interpolate(template, &|variable| env.get(variable).cloned());
    let is_secret = secrets.contains(name) || interpolated.used.iter().any(|variable| secrets.contains(variable));
    FilledTemplate { interpolated, is_secret }
}

fn set_filled<'a>(
    values: impl Iterator<Item = (&'a str, FilledTemplate)>,
    env: &mut BTreeMap<String, String>,
    secrets: &mut BTreeSet<String>,
) {
    for (name, FilledTemplate { interpolated, is_secret }) in values {
        if is_secret {
            secrets.insert(name.to_owned());
        } else {
            secrets.remove(name);
        }
        env.insert(name.to_owned(), interpolated.text);
    }
}

/// True if a process gets no credentials but those in its own variables.
pub fn hides_services(env: &BTreeMap<String, String>) -> bool {
    env.contains_key(ONLY_OWN)
}

/// True for `$NAME` without a value. Such a variable is left out, while `${NAME}` is empty.
fn is_left_out(template: &str, filled: &Interpolated) -> bool {
    matches!(&filled.missing[..], [name] if template.strip_prefix('$') == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::application::image::ContainerSpec;
    use crate::application::image::container::{VALUE_PREFIX, fill_argument};

    fn variables(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn process_with_only_its_own_variables_gets_the_commit() {
        let mut env = variables(&[(ONLY_OWN, ""), ("OTHER", "x"), ("PM_COMMIT", "c0ffee")]);

        fill_templates(BTreeMap::new(), &mut env, &mut BTreeSet::new());

        assert_eq!(env, variables(&[("PM_COMMIT", "c0ffee")]));
    }

    /// The variables and the secrets of a process with these parameters.
    fn process(parameters: &str) -> (BTreeMap<String, String>, BTreeSet<String>) {
        let manifest = format!(
            "manifest: {{format: 1}}\napplication: {{name: a}}\n\
             instances:\n  - name: web\n    runtime: {{plugin: paasmaker.runtime.image, version: 1, parameters: \
             {{image: 'a:1', {parameters}}}}}"
        );
        let spec = crate::manifest::parse(&manifest).unwrap().spec;

        let mut env = variables(&[("URL", "db://me:${PASSWORD}@db")]);
        mark_templates(&mut env);
        env.extend(variables(&[("PASSWORD", "p$w d"), ("OTHER", "x"), ("LEVEL", "debug")]));
        let mut secrets = BTreeSet::from(["PASSWORD".to_owned(), "OTHER".to_owned()]);

        let image = spec.images().next().unwrap();
        add_own_templates(&mut env, image, ["LEVEL"].into_iter());
        fill_templates(take_templates(&mut env), &mut env, &mut secrets);
        (env, secrets)
    }

    #[test]
    fn process_gets_only_its_own_variables_and_the_settings_of_its_type() {
        let (mut env, secrets) =
            process("environment: {db.url: '${URL}', PORT: 5432, LEVEL: info, EMPTY: '${UNSET}', ABSENT: $UNSET}");

        env.retain(|name, _| !name.starts_with(VALUE_PREFIX));
        let expected = [("db.url", "db://me:p$w d@db"), ("PORT", "5432"), ("LEVEL", "debug"), ("EMPTY", "")];
        assert_eq!(env, variables(&expected));
        assert_eq!(Vec::from_iter(secrets), ["PM_SETTING_PASSWORD", "PM_SETTING_URL", "db.url"]);
    }

    #[test]
    fn own_variables_replace_inherited_ones() {
        let (env, secrets) = process("inherit: true, environment: {OTHER: own}");

        let values = ["OTHER", "PASSWORD"].map(|name| env.get(name).unwrap());
        assert_eq!(values, ["own", "p$w d"]);
        assert!(!secrets.contains("OTHER"));
    }

    #[test]
    fn secret_in_a_command_stays_one_argument() {
        let (env, _) = process("environment: {}, launch_command: 'a ${PASSWORD}'");
        let container = ContainerSpec { environment: Some(BTreeMap::new()), ..ContainerSpec::default() };

        let words = container.mark_arguments(vec!["-p${PASSWORD}".into(), "$$HOME".into()]);

        let filled: Vec<_> = words.iter().flat_map(|argument| fill_argument(argument, &env)).collect();
        assert_eq!(filled, ["-pp$w d", "$HOME"]);
        assert_eq!(fill_argument("${PASSWORD}", &env), ["${PASSWORD}"]);
    }
}
