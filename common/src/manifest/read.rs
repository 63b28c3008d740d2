//! Converts a checked tree to a [`VersionSpec`], and fills in defaults.
//!
//! It is only called if there are no faults. A value that still cannot be read reveals a gap in the checks. It is
//! reported with its position, and never causes a panic.

mod crons;
mod files;
mod image;
pub(super) mod recipe;
mod routing;
mod runtime;
mod scripts;
mod serving;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::check::parse_integer;
use super::format::default;
use super::format::plugins::{PERSISTENT_DIRECTORIES, PYTHON_PACKAGES};
use super::quantity;
use super::rule::routed_hostname;
use super::tree::{Content, Node, Position, Scalar};
use crate::application::keep::KeptPath;
use crate::application::overlap::Overlap;
use crate::application::{
    HOME, HealthSpec, HttpsSpec, InstanceTypeSpec, Limits, LogRetention, PlacementSpec, PrepareSpec, ReleaseSpec,
    ServiceSpec, ShellScript, StopSignal, StopSpec, TimeoutsSpec, VersionSpec,
};
use crate::id::{ApplicationName, HostPattern, InstanceTypeName, NameError, PluginName, ServiceName};
use crate::secret::Hidden;
use crate::time::Span;

/// A value that passed the checks but cannot be read.
#[derive(Debug)]
pub(super) struct UnreadableValue {
    pub(super) position: Position,
    pub(super) expected: &'static str,
}

const fn unreadable(node: &Node, expected: &'static str) -> UnreadableValue {
    UnreadableValue { position: node.position, expected }
}

/// The value, or what could not be read.
pub(super) type Read<T> = Result<T, UnreadableValue>;

/// How long release commands may take by default; the same as a build.
const RELEASE_TIMEOUT: Span = Span::seconds(30 * 60);

/// Reads the whole document.
pub(super) fn read(root: &Node) -> Read<VersionSpec> {
    let application = require(root, "application")?;
    let env = variables(application)?;
    let services = items(root, "services").map(service).collect::<Read<Vec<_>>>()?;
    let directory = services.iter().find(|service| service.is_directory()).map(|service| service.name.as_str());

    let mut spec = VersionSpec {
        application: name(require(application, "name")?, ApplicationName::parse)?,
        home: application.get("home").map(home).transpose()?,
        keep: Vec::new(),
        skips_comparison: is_turned_off(application, "compare_releases")?,
        stops_previous_release: is_turned_off(application, "keep_warm")?,
        is_observed: boolean(application, "observe")?,
        backs_up: boolean(application, "backup_first")?,
        standby: boolean(application, "standby")?,
        recipe: recipe::recipe(root)?.map(|recipe| recipe.id),
        logs: application.get("logs").map(logs).transpose()?,
        prepare: prepare(application, &env)?,
        release: application.get("release").map(|node| release_command(node, &env)).transpose()?,
        instance_types: items(root, "instances")
            .map(|instance| instance_type(instance, &env, directory))
            .collect::<Read<_>>()?,
        services,
    };

    if let Some(paths) = application.get("keep") {
        add_kept_paths(paths, &mut spec)?;
    }
    add_images_and_apt(application, &env, &mut spec)?;
    files::add_templates(application, &mut spec)?;

    let mut file_servers = Vec::new();
    for (instance_type, node) in spec.instance_types.iter_mut().zip(items(root, "instances")) {
        if node.get("exclusive").is_some() {
            instance_type.exclusive = boolean(node, "exclusive")?;
            instance_type.overlap = (!instance_type.exclusive).then_some(Overlap::Allowed);
        }
        if let Some(files) = node.get("static") {
            file_servers.push(serving::file_server(files, instance_type)?);
        }
    }
    spec.instance_types.extend(file_servers);

    if let Some(tools) = application.get("tools").filter(|tools| !tools.entries().is_empty()) {
        spec.set_tools(&runtime::tools(tools)?);
    }

    Ok(spec)
}

/// Adds what images and Debian packages need: a build, even without commands, and the service for volumes.
fn add_images_and_apt(application: &Node, env: &BTreeMap<String, String>, spec: &mut VersionSpec) -> Read<()> {
    let apt = items(application, "apt").map(text).collect::<Read<Vec<_>>>()?;
    for instance_type in &mut spec.instance_types {
        instance_type.sandbox.has_apt = !apt.is_empty() && instance_type.runtime.image().is_none();
    }

    if !apt.is_empty() || spec.images().next().is_some() {
        let prepare = spec.prepare.get_or_insert_default();
        prepare.apt = apt;
        prepare.env = env.clone();
    }

    if !spec.store_volumes() {
        return Err(unreadable(
            application,
            "no service `image-volumes` next to volumes, which are stored under this name",
        ));
    }
    Ok(())
}

/// Adds the kept paths, and the service that stores them.
fn add_kept_paths(list: &Node, spec: &mut VersionSpec) -> Read<()> {
    let home = spec.home.as_deref().unwrap_or(HOME);
    let paths: Result<Vec<KeptPath>, _> =
        list.items().iter().map(|node| KeptPath::parse(node.text().unwrap_or_default(), home)).collect();

    paths.and_then(|paths| spec.add_kept_paths(&paths)).map_err(|_| {
        unreadable(
            list,
            "no `keep` together with a service `kept` that is not a directory, or with a `filesystemlinker` for a \
             directory above or below a kept path",
        )
    })
}

/// The instance types whose quantity `pm scale` sets.
pub(super) fn scaled(root: &Node) -> BTreeSet<InstanceTypeName> {
    let has_no_quantity = |node: &&Node| integer(node, "quantity", 0).is_ok_and(|quantity| quantity == 0);
    items(root, "instances")
        .filter(has_no_quantity)
        .filter_map(|node| InstanceTypeName::parse(&text(node.get("name")?).ok()?).ok())
        .collect()
}

/// Removes the slash that some people write at the end of a directory.
fn home(node: &Node) -> Read<String> {
    Ok(text(node)?.trim_end_matches('/').to_owned())
}

fn logs(node: &Node) -> Read<LogRetention> {
    let defaults = LogRetention::default();
    Ok(LogRetention {
        bytes: amount(node, "size", quantity::memory_bytes)?.unwrap_or(defaults.bytes),
        age: span(node, "age", defaults.age)?,
    })
}

fn prepare(application: &Node, env: &BTreeMap<String, String>) -> Read<Option<PrepareSpec>> {
    let prepare = application.get("prepare");
    let user_scripts = prepare.map(|prepare| scripts(prepare, "commands", None)).transpose()?;
    let scripts = Vec::from_iter(files::script(application)?.into_iter().chain(user_scripts.into_iter().flatten()));
    if scripts.is_empty() {
        return Ok(None);
    }

    Ok(Some(PrepareSpec {
        runtime: prepare.and_then(|prepare| prepare.get("runtime")).map(runtime::environment).transpose()?.flatten(),
        scripts,
        apt: Vec::new(),
        env: env.clone(),
        is_clean: false,
    }))
}

fn release_command(node: &Node, env: &BTreeMap<String, String>) -> Read<ReleaseSpec> {
    Ok(ReleaseSpec {
        script: ShellScript { commands: items(node, "commands").map(text).collect::<Read<_>>()? },
        instance_type: node.get("instance").map(|node| name(node, InstanceTypeName::parse)).transpose()?,
        timeout: span(node, "timeout", RELEASE_TIMEOUT)?,
        env: env.clone(),
    })
}

fn instance_type(node: &Node, env: &BTreeMap<String, String>, directory: Option<&str>) -> Read<InstanceTypeSpec> {
    let runtime_node = require(node, "runtime")?;
    let parameters = runtime_node.get("parameters");
    let mut merged_env = env.clone();
    merged_env.extend(variables(node)?);
    let standalone = boolean(node, "standalone")?;
    let name = name(require(node, "name")?, InstanceTypeName::parse)?;
    let runtime = runtime::program(runtime_node, &name)?;

    let (start_timeout, grace) = match runtime.image() {
        Some(_) => (crate::application::image::START_TIMEOUT, crate::application::image::STOP_GRACE),
        None => (default::START_TIMEOUT, StopSpec::default().grace),
    };
    let scale = node.get("scale").map(serving::scale).transpose()?;
    let quantity = integer(node, "quantity", scale.as_ref().map_or(default::QUANTITY, |scale| scale.min))?;

    Ok(InstanceTypeSpec {
        name,
        quantity: scale.as_ref().map_or(quantity, |scale| scale.clamp_quantity(quantity)),
        scale,
        sleep: optional_span(Some(node), "sleep")?,
        directory: node.get("directory").map(text).transpose()?,
        static_files: None,
        public_files: serving::public_files(node)?,
        rules: routing::rules(node)?,
        runtime,
        sandbox: image::sandbox(node)?,
        startup: scripts(node, "startup", directory)?,
        placement: node
            .get("placement")
            .and_then(|placement| placement.get("parameters"))
            .map_or_else(|| Ok(PlacementSpec::default()), placement)?,
        hostnames: hostnames(node)?,
        standalone,
        // By default, two versions must not write the same files at the same time.
        exclusive: directory.is_some(),
        leased: boolean(node, "exclusive")?,
        overlap: None,
        env: merged_env,
        health: node.get("health").map(health).transpose()?,
        stop: stop(node.get("stop"), grace)?,
        limits: node.get("limits").map_or_else(|| Ok(Limits::default()), limits)?,
        timeouts: TimeoutsSpec {
            answer: optional_span(node.get("timeouts"), "answer")?,
            idle: optional_span(node.get("timeouts"), "idle")?,
        },
        https: HttpsSpec {
            redirect: node.get("https").map_or(Ok(false), |https| boolean(https, "redirect"))?,
            hsts: optional_span(node.get("https"), "hsts")?,
        },
        start_timeout: optional_span(parameters, "start_timeout")?.unwrap_or(start_timeout),
        standalone_wait: optional_span(parameters, "standalone_wait")?.unwrap_or(default::STANDALONE_WAIT),
        // Without a port, there is nothing to request.
        crons: crons::crons(node)?.into_iter().filter(|cron| !standalone || cron.command.is_some()).collect(),
    })
}

fn placement(parameters: &Node) -> Read<PlacementSpec> {
    Ok(PlacementSpec {
        tags: parameters.get("tags").map_or_else(|| Ok(BTreeMap::new()), json_map)?,
        zone: parameters.get("zone").map(text).transpose()?,
        node: None,
        spread_zones: parameters.get("spread").and_then(Node::text) == Some("zone"),
        needs_air_gap: false,
    })
}

/// Removes duplicates, and keeps the order of the manifest.
fn hostnames(instance: &Node) -> Read<Vec<HostPattern>> {
    let mut hostnames = Vec::new();
    for node in items(instance, "hostnames") {
        let hostname = name(node, |text| HostPattern::parse(&routed_hostname(text)))?;
        if !hostnames.contains(&hostname) {
            hostnames.push(hostname);
        }
    }
    Ok(hostnames)
}

fn health(node: &Node) -> Read<HealthSpec> {
    Ok(HealthSpec {
        path: text(require(node, "path")?)?,
        interval: span(node, "interval", default::HEALTH_INTERVAL)?,
        timeout: span(node, "timeout", default::HEALTH_TIMEOUT)?,
        unhealthy_after: integer(node, "unhealthy_after", default::UNHEALTHY_AFTER)?,
        restart_after: integer(node, "restart_after", default::RESTART_AFTER)?,
    })
}

fn stop(node: Option<&Node>, grace: Span) -> Read<StopSpec> {
    let signal = match node.and_then(|node| node.get("signal")) {
        None => StopSpec::default().signal,
        Some(signal) => StopSignal::parse(&text(signal)?).ok_or_else(|| unreadable(signal, "a signal"))?,
    };
    Ok(StopSpec { signal, grace: optional_span(node, "grace")?.unwrap_or(grace) })
}

fn limits(node: &Node) -> Read<Limits> {
    Ok(Limits {
        memory: amount(node, "memory", quantity::memory_bytes)?,
        cpu_milli: amount(node, "cpu", quantity::cpu_milli)?,
        pids: optional_integer(node, "pids")?,
        disk: amount(node, "disk", quantity::memory_bytes)?,
    })
}

fn amount<T>(node: &Node, key: &str, parse: fn(&str) -> Option<T>) -> Read<Option<T>> {
    let Some(value) = node.get(key) else {
        return Ok(None);
    };
    parsed(value, "a quantity", parse).map(Some)
}

fn service(node: &Node) -> Read<ServiceSpec> {
    Ok(ServiceSpec {
        name: name(require(node, "name")?, ServiceName::parse)?,
        plugin: name(require(node, "plugin")?, PluginName::parse)?,
        parameters: Hidden::new(node.get("parameters").map_or_else(|| Ok(BTreeMap::new()), json_map)?),
        env: variables(node)?,
        extensions: items(node, "extensions").map(text).collect::<Read<_>>()?,
        version: optional_integer(node, "version")?,
        standby: boolean(node, "standby")?,
        settings: node.get("settings").map_or_else(|| Ok(BTreeMap::new()), texts)?,
    })
}

/// The scripts of a list of shell plugins. `directory` is the service that stores files.
fn scripts(node: &Node, key: &str, directory: Option<&str>) -> Read<Vec<ShellScript>> {
    items(node, key)
        .map(|plugin| {
            let parameters = require(plugin, "parameters")?;
            let commands = match plugin.get("plugin").and_then(Node::text) {
                Some(PYTHON_PACKAGES) => scripts::python_packages(parameters)?,
                Some(PERSISTENT_DIRECTORIES) => {
                    scripts::persistent_directories(parameters, directory.unwrap_or_default())?
                }
                _ => items(parameters, "commands").map(text).collect::<Read<_>>()?,
            };
            Ok(ShellScript { commands })
        })
        .collect()
}

fn variables(node: &Node) -> Read<BTreeMap<String, String>> {
    node.get("env").map_or_else(|| Ok(BTreeMap::new()), texts)
}

fn texts(node: &Node) -> Read<BTreeMap<String, String>> {
    node.entries().iter().map(|entry| Ok((entry.key.clone(), text(&entry.value)?))).collect()
}

/// Reads a mapping with arbitrary values.
pub(super) fn json_map(node: &Node) -> Read<BTreeMap<String, Value>> {
    node.entries().iter().map(|entry| Ok((entry.key.clone(), json_value(&entry.value)?))).collect()
}

pub(super) fn json_value(node: &Node) -> Read<Value> {
    match &node.content {
        Content::List(items) => items.iter().map(|item| json_value(item)).collect(),
        Content::Map(_) => json_map(node).map(|map| Value::Object(map.into_iter().collect())),
        Content::Scalar(scalar) => scalar.json().map_err(|expected| unreadable(node, expected)),
    }
}

fn require<'a>(node: &'a Node, key: &str) -> Read<&'a Node> {
    node.get(key).ok_or_else(|| unreadable(node, "a mapping with every required key"))
}

fn items<'a>(node: &'a Node, key: &str) -> impl Iterator<Item = &'a Node> + use<'a> {
    node.get(key).map(Node::items).unwrap_or_default().iter().map(|item| &**item)
}

/// Parses each entry of a list of strings.
fn parse_list<T>(node: &Node, key: &str, parse: impl Fn(&str) -> Option<T>) -> Read<Vec<T>> {
    let read = |item: &Node| parsed(item, "a valid entry of this list", &parse);
    node.one_or_more(key).map(read).collect()
}

fn text(node: &Node) -> Read<String> {
    node.text().map(str::to_owned).ok_or_else(|| unreadable(node, "text"))
}

fn parsed<T>(node: &Node, expected: &'static str, read: impl Fn(&str) -> Option<T>) -> Read<T> {
    node.text().and_then(read).ok_or_else(|| unreadable(node, expected))
}

fn name<T>(node: &Node, parse: impl Fn(&str) -> Result<T, NameError>) -> Read<T> {
    parse(&text(node)?).map_err(|error| unreadable(node, error.rule))
}

fn optional_integer(node: &Node, key: &str) -> Read<Option<u32>> {
    let Some(value) = node.get(key) else {
        return Ok(None);
    };
    parsed(value, "a whole number", |text| u32::try_from(parse_integer(text)?).ok()).map(Some)
}

fn integer(node: &Node, key: &str, default: u32) -> Read<u32> {
    Ok(optional_integer(node, key)?.unwrap_or(default))
}

fn boolean(node: &Node, key: &str) -> Read<bool> {
    let Some(value) = node.get(key) else {
        return Ok(false);
    };
    value.scalar().and_then(Scalar::boolean).ok_or_else(|| unreadable(value, "true or false"))
}

/// True if a key that is on by default is set to false.
pub(super) fn is_turned_off(node: &Node, key: &str) -> Read<bool> {
    Ok(node.get(key).is_some() && !boolean(node, key)?)
}

fn optional_span(node: Option<&Node>, key: &str) -> Read<Option<Span>> {
    let Some(value) = node.and_then(|node| node.get(key)) else {
        return Ok(None);
    };
    parsed(value, "a duration", quantity::span).map(Some)
}

fn span(node: &Node, key: &str, default: Span) -> Read<Span> {
    Ok(optional_span(Some(node), key)?.unwrap_or(default))
}
