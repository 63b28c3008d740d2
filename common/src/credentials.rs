//! The credentials of services: replaces their secrets, and turns them into variables.
//!
//! This module is pure: the pacemaker seals and opens the secrets.

pub mod addresses;
pub mod inheritance;
pub mod references;
mod templates;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use self::templates::is_template;
use crate::api::settings::SettingView;
use crate::application::ServiceSpec;
use crate::assignment::ServiceCredentials;
use crate::manifest::service::{self, KINDS};

pub use self::templates::{add_own_templates, fill_templates, hides_services, mark_templates, take_templates};

/// The key that marks the placeholder of a secret in the cluster's state.
pub const SEALED: &str = "sealed";
/// The prefix of a variable made from credentials: `MARK service MARK template`. Variables from manifests cannot
/// contain it.
const MARKER: char = '\u{1}';

/// The variables that nodes add, each with a description in place of its value, which differs between instances. The
/// API cannot list them, because released clients refuse reserved names.
const PLATFORM_VARIABLES: [(&str, &str); 16] = [
    ("PORT", "the port to listen on; not for workers"),
    ("PM_PORT", "the same as PORT"),
    ("PM_PUBLIC_URL", "the type's URL, if it is public"),
    ("PM_URLS", "the URLs of all public types"),
    ("PM_SERVICES", "the credentials of all services"),
    ("PM_METADATA", "the application, release and tags"),
    ("PM_COMMIT", "the release's commit, if it is known"),
    ("PM_INSTANCE", "the instance's number"),
    ("PM_INSTANCE_TYPE", "the instance's type"),
    ("PM_CRON_KEY", "the signing key, if there are crons"),
    ("HOME", "the application's directory"),
    ("LANG", "the locale"),
    ("PATH", "the directories with programs"),
    ("TMPDIR", "the directory for temporary files"),
    ("SSL_CERT_FILE", "the trusted certificate authorities"),
    ("NODE_EXTRA_CA_CERTS", "the same as SSL_CERT_FILE"),
];

/// The names and descriptions of the platform's variables, except those that `others` override for all types.
pub fn platform_variables(others: &[SettingView]) -> impl Iterator<Item = (&'static str, &'static str)> {
    PLATFORM_VARIABLES.into_iter().filter(move |(name, _)| {
        !others.iter().any(|other| other.instance_type.is_none() && other.name.as_str() == *name)
    })
}

/// Adds the variables of services to those of a manifest. They are [filled in](fill) when the secrets have been
/// opened.
///
/// The first service of each protocol provides the variables that programs expect, unless the manifest sets one of
/// them: half a set of credentials would be useless.
pub fn add_variables(env: &mut BTreeMap<String, String>, services: &[ServiceSpec], credentials: &ServiceCredentials) {
    let marked = |service: &ServiceSpec, template: &str| format!("{MARKER}{}{MARKER}{template}", service.name);

    for service in services {
        let credential = |key: &str| {
            let credentials = credentials.get(service.name.as_str())?;
            credentials.reveal().get(key)
        };
        let protocol = credential("protocol").and_then(Value::as_str);
        let kind = KINDS.iter().find(|kind| Some(kind.protocol) == protocol);
        let defaults: Vec<_> =
            kind.iter().flat_map(|kind| kind.variables).filter(|(_, key)| credential(key).is_some()).collect();

        if defaults.iter().all(|(variable, _)| !env.contains_key(*variable)) {
            env.extend(defaults.iter().map(|(variable, key)| {
                let template = format!("{{{key}}}");
                ((*variable).to_owned(), marked(service, &template))
            }));
        }
        env.extend(service.env.iter().map(|(name, template)| (name.clone(), marked(service, template))));
    }
}

/// The variables that programs expect for a kind of service.
pub fn default_variables(plugin: &str) -> impl Iterator<Item = &'static str> {
    service::kind(plugin).into_iter().flat_map(|kind| kind.variables).map(|(name, _)| *name)
}

/// The value of a variable that is made from credentials; none for other variables.
pub fn fill(value: &str, credentials: &ServiceCredentials) -> Option<String> {
    let (service, template) = value.strip_prefix(MARKER)?.split_once(MARKER)?;
    let values = credentials.get(service).and_then(|hidden| hidden.reveal().as_object());

    let mut filled = template.to_owned();
    for (name, value) in values.into_iter().flatten() {
        let text = value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned);
        filled = filled.replace(&format!("{{{name}}}"), &text);
    }
    Some(filled)
}

/// The key under which credentials name a host and a port that replace their own: either the address in an instance's
/// own network, or the address to which their server has moved.
pub const FORWARDED: &str = "forwarded";

/// The key that marks the copy of credentials which another application's manifest has written by hand.
pub const HAND_WRITTEN: &str = "pm-hand-written";

/// The key that marks the credentials of a read-only account. Its value is the number of the password.
pub const READ_ONLY: &str = "pm-read-only";

/// Replaces the address in opened credentials with the one under [`FORWARDED`], if there is one, and removes our marks.
pub fn forward(credentials: &mut Map<String, Value>) {
    credentials.remove(HAND_WRITTEN);
    let Some(Value::Object(forwarded)) = credentials.remove(FORWARDED) else {
        return;
    };

    if let Some(old) = address(credentials)
        && let Some(new) = address(&forwarded)
        && let Some(Value::String(url)) = credentials.get_mut("url")
    {
        *url = url.replace(&old, &new);
    }
    credentials.extend(forwarded);
}

/// The host and the port of a service, as in a URL.
pub fn address(credentials: &Map<String, Value>) -> Option<String> {
    let host = credentials.get("hostname")?.as_str()?;
    let port = credentials.get("port")?.as_u64()?;
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// Replaces values in credentials. `change` gets the name of a value and returns its replacement, if any.
pub fn replace(credentials: &mut Map<String, Value>, change: impl Fn(&str, &Value) -> Option<Value>) {
    for (name, value) in credentials.iter_mut() {
        if let Some(replacement) = change(name, value) {
            *value = replacement;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::id::{PluginName, ServiceName};
    use crate::secret::Hidden;

    fn service(name: &str, env: &[(&str, &str)]) -> ServiceSpec {
        ServiceSpec {
            name: ServiceName::parse(name).unwrap(),
            plugin: PluginName::parse("shared").unwrap(),
            parameters: Hidden::default(),
            env: env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            extensions: Vec::new(),
            standby: false,
            version: None,
            settings: BTreeMap::new(),
        }
    }

    #[test]
    fn databases_are_found_by_the_variables_that_programs_expect() {
        let postgres =
            |url: &str| Hidden::new(json!({ "protocol": "pgsql", "url": url, "port": 5432, "hostname": "db" }));
        let by_service = ServiceCredentials::from([
            ("one".to_owned(), postgres("postgres://one")),
            ("two".to_owned(), postgres("postgres://two")),
        ]);
        let services = [service("one", &[]), service("two", &[("REPORTS", "{hostname}:{port}/{unknown}")])];
        let mut env = BTreeMap::from([("REPORTS".to_owned(), "old".to_owned())]);

        add_variables(&mut env, &services, &by_service);
        let filled = env.iter().map(|(name, value)| (name.as_str(), fill(value, &by_service).unwrap()));

        let expected = [("DATABASE_URL", "postgres://one".to_owned()), ("REPORTS", "db:5432/{unknown}".to_owned())];
        assert_eq!(filled.collect::<Vec<_>>(), expected);

        let mut custom = BTreeMap::from([("DATABASE_URL".to_owned(), "mine".to_owned())]);
        add_variables(&mut custom, &services[..1], &by_service);
        assert_eq!(custom.get("DATABASE_URL").map(String::as_str), Some("mine"));
        assert_eq!(fill("mine", &by_service), None);
    }
}
