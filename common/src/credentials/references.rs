//! References in variables: `${{services.NAME.KEY}}`, `${{app.url}}`, `${{app.hostname}}`, and the URL or hostname
//! of one type, as in `${{types.NAME.url}}`.
//!
//! Secrets, references without a target, and all other text stay literal.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{FORWARDED, is_template};
use crate::assignment::ServiceCredentials;
use crate::id::InstanceTypeName;
use crate::secret::{looks_like_secret, texts_to_mask};
use crate::settings::VALUE_MAX_BYTES;
use crate::text::join_or;

const OPENING: &str = "${{";

#[derive(Clone, Copy)]
enum Reference<'a> {
    Credential {
        service: &'a str,
        key: &'a str,
    },
    /// The URL of a type, or of the application.
    Url(Option<&'a str>),
    Hostname(Option<&'a str>),
}

/// Parses the text after an [`OPENING`], and returns the reference and the text that follows it.
fn parse(text: &str) -> Option<(Reference<'_>, &str)> {
    let (path, rest) = text.split_once("}}")?;
    let reference = match path.trim() {
        "app.url" => Reference::Url(None),
        "app.hostname" => Reference::Hostname(None),
        path if path.starts_with("types.") => match path.strip_prefix("types.")?.split_once('.')? {
            (name, "url") => Reference::Url(Some(name)),
            (name, "hostname") => Reference::Hostname(Some(name)),
            _ => return None,
        },
        path => {
            let (service, key) = path.strip_prefix("services.")?.rsplit_once('.')?;
            Reference::Credential { service, key }
        }
    };
    Some((reference, rest))
}

fn references(value: &str) -> impl Iterator<Item = Reference<'_>> {
    value.split(OPENING).skip(1).filter_map(parse).map(|(reference, _)| reference)
}

/// True if a value contains a reference.
pub fn has_reference(value: &str) -> bool {
    references(value).next().is_some()
}

/// True if a value refers to the URL or the hostname of its application.
pub fn refers_to_url(value: &str) -> bool {
    references(value).any(|reference| !matches!(reference, Reference::Credential { .. }))
}

/// Describes the first unknown service or key that a value refers to, with the known names.
pub fn describe_unknown(value: &str, services: &ServiceCredentials) -> Option<String> {
    references(value).find_map(|reference| {
        let Reference::Credential { service, key } = reference else {
            return None;
        };
        let Some(credentials) = services.get(service) else {
            let names: Vec<&str> = services.keys().map(String::as_str).collect();
            let names = join_or(&names, ", ", "none");
            return Some(format!("the unknown service `{service}` (known services: {names})"));
        };

        let keys: Vec<&str> =
            credentials.reveal().as_object()?.keys().map(String::as_str).filter(|name| *name != FORWARDED).collect();
        let names = keys.join(", ");
        (!keys.contains(&key)).then(|| format!("the unknown key `{key}` of `{service}` (known keys: {names})"))
    })
}

/// Resolves the references to the application, with the URL of the type `web`, or else the first one.
pub fn resolve_application(
    env: &mut BTreeMap<String, String>,
    secrets: &BTreeSet<String>,
    urls: &BTreeMap<InstanceTypeName, String>,
) {
    let url_of = |wanted: Option<&str>| {
        let (_, url) = urls
            .iter()
            .filter(|(name, _)| wanted.is_none_or(|wanted| wanted == name.as_str()))
            .min_by_key(|(name, _)| name.as_str() != "web")?;
        Some(url.trim_end_matches('/'))
    };

    for (_, value) in env.iter_mut().filter(|(name, _)| !secrets.contains(*name)) {
        *value = substitute(value, |reference| match reference {
            Reference::Url(name) => url_of(name).map(str::to_owned),
            Reference::Hostname(name) => {
                let (_, address) = url_of(name)?.split_once("://")?;
                address.split(':').next().map(str::to_owned)
            }
            Reference::Credential { .. } => None,
        });
    }
}

/// Resolves the references to opened credentials. A variable becomes a secret if it gets one of the `passwords`, or a
/// parameter that logs mask.
pub fn resolve_services(
    env: &mut BTreeMap<String, String>,
    secrets: &mut BTreeSet<String>,
    services: &ServiceCredentials,
    passwords: &[String],
) {
    for (name, value) in env {
        if secrets.contains(name) {
            continue;
        }

        *value = substitute(value, |reference| {
            let Reference::Credential { service, key } = reference else {
                return None;
            };
            let credential: &Value = services.get(service)?.reveal().get(key)?;
            let text = credential.as_str().map_or_else(|| credential.to_string(), str::to_owned);

            let masked = texts_to_mask("PM_SERVICES", &json!({ key: credential }).to_string());
            if !masked.is_empty() || passwords.iter().any(|password| text.contains(password)) {
                secrets.insert(name.clone());
            }
            Some(text)
        });
    }
}

/// Replaces references until the result is as long as a variable may be.
fn substitute(value: &str, mut value_of: impl FnMut(Reference<'_>) -> Option<String>) -> String {
    let mut parts = value.split(OPENING);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let parsed = if result.len() < VALUE_MAX_BYTES { parse(part) } else { None };
        match parsed.and_then(|(reference, rest)| Some((value_of(reference)?, rest))) {
            // A template is interpolated afterwards, which must not change a password.
            Some((text, rest)) if is_template(value) => {
                result.extend([text.replace('$', "$$").as_str(), rest]);
            }
            Some((text, rest)) => result.extend([text.as_str(), rest]),
            None => result.extend([OPENING, part]),
        }
    }
    result
}

/// True if a variable is a secret by its name or its value, however it was set. A reference alone is not a secret.
///
/// Rollbacks use this while they apply the log, so a change of the rule needs a protocol feature.
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    if has_reference(value) { reveals_secret(name, value) } else { looks_like_secret(name, value) }
}

/// True if logs would mask a part of a value if it were a secret, and that part is more than a reference.
pub fn reveals_secret(name: &str, value: &str) -> bool {
    let is_literal = |text: &String| {
        let is_written_out = value.contains(text.as_str()) && !text.contains("${{");
        !has_reference(value) || is_written_out
    };
    texts_to_mask(name, value).iter().any(is_literal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::credentials::{fill_templates, mark_templates, take_templates};
    use crate::secret::Hidden;

    fn services() -> ServiceCredentials {
        let credentials = json!({ "password": "pa$word", "port": 5432 });
        ServiceCredentials::from([("db".to_owned(), Hidden::new(credentials))])
    }

    fn variable(value: &str) -> BTreeMap<String, String> {
        BTreeMap::from([("A".to_owned(), value.to_owned())])
    }

    #[test]
    fn references_are_resolved_and_other_text_stays_literal() {
        let urls = BTreeMap::from(
            ["api", "web"].map(|name| (InstanceTypeName::parse(name).unwrap(), format!("https://{name}.test:8443/"))),
        );
        let literal = "$A ${B} ${{app.name}} ${{services.other.url}} ${{app.url";
        for (value, expected, is_secret) in [
            ("${{app.url}}/in", "https://web.test:8443/in", false),
            ("${{ app.hostname }}:${{services.db.port}}", "web.test:5432", false),
            ("${{types.api.url}}", "https://api.test:8443", false),
            ("me:${{services.db.password}}", "me:pa$word", true),
            (literal, literal, false),
        ] {
            let mut env = variable(value);
            let mut secrets = BTreeSet::new();

            resolve_application(&mut env, &secrets, &urls);
            resolve_services(&mut env, &mut secrets, &services(), &[]);

            assert_eq!(env, variable(expected));
            assert_eq!(secrets.contains("A"), is_secret, "{value}");
        }
    }

    #[test]
    fn secrets_stay_literal() {
        let mut env = variable("${{services.db.port}}");

        resolve_services(&mut env, &mut BTreeSet::from(["A".to_owned()]), &services(), &[]);

        assert_eq!(env, variable("${{services.db.port}}"));
    }

    #[test]
    fn compose_interpolation_does_not_change_a_password() {
        let mut env = variable("${USER:-me}:${{services.db.password}}");
        let mut secrets = BTreeSet::new();
        mark_templates(&mut env);

        resolve_services(&mut env, &mut secrets, &services(), &[]);
        fill_templates(take_templates(&mut env), &mut env, &mut secrets);

        assert_eq!(env, variable("me:pa$word"));
    }

    #[test]
    fn unknown_targets_are_described_with_the_known_names() {
        let describe = |value: &str| describe_unknown(value, &services()).unwrap_or_default();

        assert!(describe("${{services.pg.port}}").ends_with("(known services: db)"));
        assert!(describe("${{services.db.host}}").ends_with("(known keys: password, port)"));
        assert_eq!(describe("${{services.db.port}} ${{other}}"), "");
    }
}
