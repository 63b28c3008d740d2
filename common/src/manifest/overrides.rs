//! Overrides: keys of a manifest that `pm set` replaces.
//!
//! They are put into the tree before it is checked, so they have the rules, defaults and messages of the manifest.
//! The settings of managed servers stay outside of the tree, because a service need not be in the manifest.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::service::settings::canonical_name;
use super::tree::{Content, Entry, Node, Scalar};
use crate::application::{InstanceTypeSpec, Program, public_files};
use crate::id::{InstanceTypeName, ServiceName};
use crate::size::ByteSize;

/// The values by key, for each instance type.
pub type Overrides = BTreeMap<InstanceTypeName, BTreeMap<String, String>>;

/// The value that removes a key of the manifest.
pub(super) const OFF: &str = "off";

/// The key that decides whether the previous release stays warm.
pub const KEEP_WARM_KEY: &str = "keep_warm";

/// The key that decides whether routers receive a whole upload first.
pub const BUFFER_UPLOADS_KEY: &str = "buffer_uploads";

/// The keys that belong to the application, whichever instance type they were set for. All of them are booleans.
const APPLICATION_KEYS: [&str; 2] = ["compare_releases", KEEP_WARM_KEY];

/// The beginning of the keys of a managed server's settings: `services.SERVICE.SETTING`.
const SERVICES_PREFIX: &str = "services.";

/// The longest value: more than any command line that people type.
const VALUE_MAX_BYTES: usize = 4096;

/// The keys that can be overridden, for messages.
pub const KEYS: &str = "command, port, health, memory, cpu, disk, sleep, start_timeout, auto_update, compare_releases, \
    keep_warm, exclusive, stop.signal, stop.grace, https.redirect, hsts, timeouts.answer, timeouts.idle, compress, \
    buffer_uploads, public_files, and the manifest's keys below health, limits and scale, such as scale.max";

/// The spelling under which a key is stored.
///
/// # Errors
/// If the key cannot be overridden, or the value is too long.
pub fn canonical_key(key: &str, value: &str) -> Result<String, String> {
    if value.len() > VALUE_MAX_BYTES {
        return Err(format!("a value can have at most {VALUE_MAX_BYTES} bytes"));
    }
    if let Some((service, setting)) = parse_service_setting(key.trim()) {
        return Ok(service_setting_key(&service, setting));
    }

    let key = key.trim().to_ascii_lowercase().replace('-', "_");
    match key.split('.').collect::<Vec<_>>()[..] {
        ["health", "path"] => Ok("health".to_owned()),
        ["launch_command"] => Ok("command".to_owned()),
        ["stop_signal"] | ["stop", "signal"] => Ok("stop.signal".to_owned()),
        ["stop_grace" | "stop_grace_period"] | ["stop", "grace"] => Ok("stop.grace".to_owned()),
        ["hsts"] => Ok("https.hsts".to_owned()),
        ["memory" | "cpu" | "disk"] => Ok(format!("limits.{key}")),
        [name] if is_application_key(name) => Ok(key),
        [
            "command"
            | "port"
            | "health"
            | "scale"
            | "sleep"
            | "start_timeout"
            | "auto_update"
            | "exclusive"
            | "compress"
            | BUFFER_UPLOADS_KEY
            | public_files::KEY,
        ]
        | ["https", "redirect" | "hsts"]
        | ["timeouts", "answer" | "idle"]
        | ["health" | "limits" | "scale", _] => Ok(key),
        _ => Err(format!("`{key:.40}` cannot be set. The keys are {KEYS}. For variables, use `pm env set`")),
    }
}

/// True if a key, in its stored spelling, belongs to the application and not to an instance type.
pub fn is_application_key(key: &str) -> bool {
    APPLICATION_KEYS.contains(&key) || parse_service_setting(key).is_some()
}

/// The key that overrides a setting of a service's managed server. A service's name may contain dots, so the
/// setting's name must not.
pub fn service_setting_key(service: &ServiceName, setting: &str) -> String {
    format!("{SERVICES_PREFIX}{service}.{}", canonical_name(setting).replace('.', "_"))
}

/// The service and the setting that a key overrides. None for all other keys.
pub fn parse_service_setting(key: &str) -> Option<(ServiceName, &str)> {
    let (service, setting) = key.strip_prefix(SERVICES_PREFIX)?.rsplit_once('.')?;
    Some((ServiceName::parse(service).ok()?, setting))
}

/// The overridden settings of a service's managed server, by name.
pub fn service_settings<'a>(overrides: &'a Overrides, service: &ServiceName) -> BTreeMap<&'a str, &'a str> {
    overrides
        .values()
        .flatten()
        .filter_map(|(key, value)| {
            let (owner, setting) = parse_service_setting(key)?;
            (owner == *service).then_some((setting, value.as_str()))
        })
        .collect()
}

/// The values that a type has for the usual keys, for people to read. Keys without a value are left out.
pub fn values_of(spec: &InstanceTypeSpec) -> BTreeMap<String, String> {
    fn text(value: Option<impl ToString>) -> Option<String> {
        value.map(|value| value.to_string())
    }

    let command = match &spec.runtime.program {
        Program::Command { launch_command } => Some(launch_command.clone()),
        Program::Image(image) => image.command.clone(),
        Program::Environment | Program::Static { .. } | Program::Unsupported => None,
    };
    let limits = &spec.limits;
    let scale = spec.scale.as_ref();
    let cores = limits.cpu_milli.map(|milli| f64::from(milli) / 1000.0);

    [
        ("command", command),
        ("port", text(spec.sandbox.port)),
        ("health", text(spec.health.as_ref().map(|health| &health.path))),
        ("limits.memory", text(limits.memory.map(ByteSize))),
        ("limits.cpu", text(cores)),
        ("limits.disk", text(limits.disk.map(ByteSize))),
        ("scale.min", text(scale.map(|scale| scale.min))),
        ("scale.max", text(scale.map(|scale| scale.max))),
        ("sleep", text(spec.sleep)),
        ("start_timeout", text(Some(spec.start_timeout))),
        ("exclusive", text(Some(spec.exclusive))),
    ]
    .into_iter()
    .filter_map(|(key, value)| Some((key.to_owned(), value?)))
    .collect()
}

/// Applies the overrides to the application, and to the instance types that the tree has.
pub(super) fn apply(root: Rc<Node>, overrides: &Overrides) -> Rc<Node> {
    let application_values = overrides.values().flatten().filter(|(key, _)| APPLICATION_KEYS.contains(&key.as_str()));
    let root = application_values.fold(root, |root, (key, value)| {
        with_override(&root, &format!("application.{key}"), &value.replace(OFF, "false"))
    });
    if overrides.is_empty() {
        return root;
    }
    let Some(types) = root.get("instances").filter(|types| !types.items().is_empty()) else {
        return root;
    };

    let changed_types = types.items().iter().map(|node| {
        let name = node.get("name").and_then(|name| InstanceTypeName::parse(name.text()?).ok());
        let values = name.and_then(|name| overrides.get(&name)).into_iter().flatten();
        values
            .filter(|(key, _)| !is_application_key(key))
            .fold(Rc::clone(node), |node, (key, value)| with_override(&node, key, value))
    });
    with_value(&root, &["instances"], Some(types.with(Content::List(changed_types.collect()))))
}

fn with_override(node: &Node, key: &str, value: &str) -> Rc<Node> {
    let is_off = value.eq_ignore_ascii_case(OFF);
    let path = match key {
        "command" => vec!["runtime", "parameters", "launch_command"],
        "start_timeout" | "auto_update" => vec!["runtime", "parameters", key],
        "health" if !is_off => vec![key, "path"],
        _ => key.split('.').collect(),
    };

    let scalar = |text: &str| node.with(Content::Scalar(Scalar { text: text.to_owned(), plain: true }));
    let replacement = if key == public_files::KEY {
        node.with(Content::List(value.split(',').map(str::trim).map(scalar).collect()))
    } else {
        scalar(value)
    };
    with_value(node, &path, (!is_off).then_some(replacement))
}

/// A copy of a mapping in which a path has another value, or none.
fn with_value(node: &Node, path: &[&str], value: Option<Rc<Node>>) -> Rc<Node> {
    let mut entries = node.entries().to_vec();
    if let Some((key, rest)) = path.split_first() {
        let value = match node.get(key) {
            _ if rest.is_empty() => value,
            Some(inner) => Some(with_value(inner, rest, value)),
            None => value.map(|value| with_value(&node.with(Content::Map(Vec::new())), rest, Some(value))),
        };
        entries.retain(|entry| entry.key != *key);
        entries.extend(value.map(|value| Entry { key: (*key).to_owned(), position: node.position, value }));
    }
    node.with(Content::Map(entries))
}
