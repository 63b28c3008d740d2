//! One service of a compose file, and the instance type that it becomes.

use std::collections::BTreeMap;

use common::launch::quoted;
use common::manifest::tree::{Entry, Node};
use common::secret::Secret;
use serde_json::{Value, json};

use super::super::draft::{Draft, Keys, Process, Program, label};
use super::super::{Source, Unknown, docker};
use super::application::{MERGE, names_in};
use super::mounts::Mounts;
use super::variables::{Variables, read_file};

/// Keys that cannot work here, and what they would need.
const UNSUPPORTED: [(&str, &str); 8] = [
    ("privileged", "all rights on the machine"),
    ("network_mode", "another network than its own"),
    ("devices", "devices of the machine"),
    ("gpus", "devices of the machine"),
    ("pid", "the processes of others"),
    ("ipc", "the memory of others"),
    (
        "volumes_from",
        "all volumes of another service; name them under `volumes`",
    ),
    ("extends", MERGE),
];

/// Keys that are carried over, or whose effect is automatic.
const HANDLED: &str = "build command configs container_name depends_on deploy entrypoint env_file environment expose \
    healthcheck hostname image init labels links logging mem_limit networks platform ports pull_policy restart secrets \
    shm_size stdin_open stop_grace_period stop_signal tmpfs tty user volumes working_dir";

/// A service.
#[derive(Debug)]
pub(super) struct Service<'a> {
    pub(super) name: &'a str,
    pub(super) node: &'a Node,
    pub(super) file: &'a str,
    /// The file and the line.
    pub(super) cause: String,
    pub(super) source: &'a Source<'a>,
    variables: &'a Variables,
    /// The variables under `environment`, which may refer to settings.
    templates: BTreeMap<String, String>,
    /// The other variables of its `env_file`s.
    file_variables: BTreeMap<String, String>,
    /// The `env_file`s that the project lacks.
    missing_files: Vec<String>,
}

/// Normalizes a path below the project's directory.
pub(super) fn relative(path: &str) -> Option<String> {
    let names: Vec<&str> = path
        .split('/')
        .filter(|name| !["", "."].contains(name))
        .collect();
    let is_inside = !path.starts_with(['/', '~']) && !path.contains(':') && !names.contains(&"..");
    is_inside.then(|| {
        if names.is_empty() {
            ".".to_owned()
        } else {
            names.join("/")
        }
    })
}

impl<'a> Service<'a> {
    pub(super) fn read(
        file: &'a str,
        entry: &'a Entry,
        source: &'a Source<'a>,
        variables: &'a Variables,
    ) -> Result<Self, Unknown> {
        let node = &*entry.value;
        let templates = super::variables(node.get("environment")).into_iter();
        let templates = templates.map(|(name, value)| {
            (
                name.clone(),
                value.unwrap_or_else(|| format!("${{{name}:-}}")),
            )
        });
        let mut templates: BTreeMap<String, String> = templates.collect();
        let (mut file_variables, mut missing_files) = (BTreeMap::new(), Vec::new());
        let listed = node
            .get("env_file")
            .into_iter()
            .flat_map(|list| list.items().iter().map(|item| &**item).chain([list]));
        for path in listed.filter_map(|item| item.get("path").unwrap_or(item).text()) {
            let path = variables.fill(path).text;
            match read_file(source, &relative(&path).unwrap_or_default())? {
                Some(found) => file_variables.extend(found),
                None => missing_files.push(path),
            }
        }
        // A name without a value only passes on what is set.
        templates.retain(|name, template| {
            *template != format!("${{{name}:-}}") || !variables.fill(template).used.is_empty()
        });
        file_variables.retain(|name, _| !templates.contains_key(name));
        let cause = format!("{file}:{}", entry.position.line);
        Ok(Self {
            name: &entry.key,
            node,
            file,
            cause,
            source,
            variables,
            templates,
            file_variables,
            missing_files,
        })
    }

    /// The text of a value, with the values of `.env`.
    pub(super) fn interpolate(&self, node: &Node) -> Option<String> {
        Some(self.variables.fill(node.text()?).text)
    }

    pub(super) fn text(&self, key: &str) -> Option<String> {
        self.interpolate(self.node.get(key)?)
    }

    pub(super) fn items(&self, key: &str) -> impl Iterator<Item = &'a Node> + use<'a> {
        self.node
            .get(key)
            .map(Node::items)
            .unwrap_or_default()
            .iter()
            .map(|item| &**item)
    }

    /// All its variables, with their values.
    pub(super) fn values(&self) -> impl Iterator<Item = (&str, String)> {
        let declared = self
            .templates
            .iter()
            .map(|(name, template)| (name.as_str(), self.variables.fill(template).text));
        declared.chain(
            self.file_variables
                .iter()
                .map(|(name, value)| (name.as_str(), value.clone())),
        )
    }

    pub(super) fn value(&self, name: &str) -> Option<String> {
        self.values()
            .find(|(declared, _)| *declared == name)
            .map(|(_, value)| value)
    }

    /// The names by which others reach it, its own first.
    pub(super) fn names(&self) -> Vec<String> {
        let networks = self
            .node
            .get("networks")
            .map(Node::entries)
            .unwrap_or_default()
            .iter();
        let aliases = networks
            .flat_map(|network| names_in(network.value.get("aliases")))
            .map(str::to_owned);
        let mut names = vec![self.name.to_owned()];
        for name in ["container_name", "hostname"]
            .into_iter()
            .filter_map(|key| self.text(key))
            .chain(aliases)
        {
            if !name.is_empty() && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Each place where its variables or its command name another service as a host, with the port if there is one.
    pub(super) fn mentions(&self, other: &Self) -> Vec<Option<u16>> {
        let command = ("", self.command("command").unwrap_or_default());
        let (names, mut found) = (other.names(), Vec::new());
        for (variable, value) in self.values().chain([command]) {
            let is_address = value.contains("://")
                || ["HOST", "SERVER", "ADDR"]
                    .iter()
                    .any(|part| variable.to_ascii_uppercase().contains(part));
            for word in value.split([' ', ',', ';', '@', '/', '=', '?', '\'', '"']) {
                let (host, port) = word
                    .split_once(':')
                    .map_or((word, None), |(host, port)| (host, port.parse().ok()));
                let is_host = port.is_some()
                    || is_address
                        && (value == host
                            || ["//", "@"]
                                .iter()
                                .any(|before| value.contains(&format!("{before}{word}"))));
                found.extend((is_host && names.iter().any(|name| name == host)).then_some(port));
            }
        }
        found
    }

    /// The condition under which it starts after another service; none if it does not wait for that.
    pub(super) fn condition_for(&self, other: &str) -> Option<&'a str> {
        let depends_on = self.node.get("depends_on");
        let mut names = names_in(depends_on)
            .into_iter()
            .chain(names_in(self.node.get("links")));
        let condition = depends_on.and_then(|all| all.get(other)?.get("condition")?.text());
        names
            .any(|name| name.split(':').next() == Some(other))
            .then(|| condition.unwrap_or("service_started"))
    }

    /// The TCP ports inside of the container, under `ports` or `expose`.
    pub(super) fn ports(&self, key: &str) -> Vec<u16> {
        let tcp = self
            .items(key)
            .filter(|node| node.get("protocol").and_then(Node::text) != Some("udp"));
        let texts = tcp.filter_map(|node| self.interpolate(node.get("target").unwrap_or(node)));
        texts
            .filter_map(|text| {
                text.trim_end_matches("/tcp")
                    .rsplit(':')
                    .next()?
                    .parse()
                    .ok()
            })
            .collect()
    }

    /// True if all its ports are published on the loopback interface.
    pub(super) fn is_local(&self) -> bool {
        self.items("ports").all(|node| {
            let text = self
                .interpolate(node.get("host_ip").unwrap_or(node))
                .unwrap_or_default();
            ["127.", "localhost", "[::1]", "::1"]
                .iter()
                .any(|start| text.starts_with(start))
        })
    }

    /// True if labels or variables tell a proxy to send requests to it.
    pub(super) fn has_proxy_labels(&self) -> bool {
        let labels = names_in(self.node.get("labels"));
        labels
            .iter()
            .any(|one| one.starts_with("traefik.http.routers") || one.starts_with("caddy"))
            || self.templates.contains_key("VIRTUAL_HOST")
    }

    /// Its image or its directory, by which services with the same program are recognized.
    pub(super) fn origin(&self) -> Option<String> {
        let build = self
            .node
            .get("build")
            .map(|build| build.get("context").unwrap_or(build));
        self.text("image").or_else(|| self.interpolate(build?))
    }

    /// A command, which is a text or a list of words, as a launch command.
    fn command(&self, key: &str) -> Option<String> {
        Some(self.launch_command(self.node.get(key).filter(|node| !node.is_null())?, 0))
    }

    fn launch_command(&self, node: &Node, skipped: usize) -> String {
        let words = node
            .items()
            .iter()
            .skip(skipped)
            .map(|word| quoted(&self.interpolate(word).unwrap_or_default()));
        let text = self
            .interpolate(node)
            .unwrap_or_else(|| words.collect::<Vec<_>>().join(" "));
        if text == "''" {
            String::new()
        } else {
            text.trim().replace('%', "%%")
        }
    }

    /// The type that it becomes, still without its place in the network.
    pub(super) fn process(&self, root: &Node, draft: &mut Draft) -> Result<Process, Unknown> {
        self.check_keys(draft)?;
        let mut mounts = Mounts::of(self, root, draft)?;
        let mut keys = Keys::from([self.image(&mut mounts)?, ("interpolate", true.into())]);
        let texts = [
            (
                "launch_command",
                self.command("command")
                    .filter(|command| !command.is_empty()),
            ),
            ("entrypoint", self.command("entrypoint")),
            (
                "user",
                self.text("user")
                    .filter(|user| !user.trim_matches(':').is_empty()),
            ),
            ("directory", self.text("working_dir")),
        ];
        keys.extend(
            texts
                .into_iter()
                .filter_map(|(key, text)| Some((key, text?.into()))),
        );
        let lists = [("volumes", mounts.volumes), ("files", mounts.files)].into_iter();
        keys.extend(
            lists
                .filter(|(_, list)| !list.is_empty())
                .map(|(key, list)| (key, list.into())),
        );
        keys.extend(
            self.node
                .get("healthcheck")
                .and_then(|node| self.health(node))
                .map(|check| ("healthcheck", check)),
        );
        keys.extend(
            (self.text("init").as_deref() == Some("true")).then_some(("init", true.into())),
        );
        let mut process = Process::new(self.name, Program::Image(keys), &self.cause);
        process.quantity = self
            .node
            .get("deploy")
            .and_then(|deploy| self.interpolate(deploy.get("replicas")?)?.parse().ok());
        let limit = self.node.get("deploy").and_then(|deploy| {
            self.interpolate(deploy.get("resources")?.get("limits")?.get("memory")?)
        });
        let memory = limit
            .or_else(|| self.text("mem_limit"))
            .map(|memory| memory.to_ascii_uppercase());
        process.keys.extend(
            memory
                .filter(|one| common::manifest::quantity::is_memory(one))
                .map(|memory| ("limits", json!({ "memory": memory }))),
        );
        let stop = [
            ("signal", self.text("stop_signal")),
            (
                "grace",
                self.text("stop_grace_period").as_deref().and_then(duration),
            ),
        ];
        process
            .keys
            .extend(mapping(stop).map(|stop| ("stop", stop)));
        self.add_variables(&mut process, draft);
        Ok(process)
    }

    fn check_keys(&self, draft: &mut Draft) -> Result<(), Unknown> {
        for Entry {
            key,
            position,
            value,
        } in self.node.entries()
        {
            let reason = format!(
                "{}:{}: `{key}` of `{}`",
                self.file, position.line, self.name
            );
            self.variables.check(key, value, &reason, draft)?;
            let is_off = matches!(
                self.interpolate(value).as_deref(),
                Some("false" | "bridge" | "private")
            );
            match UNSUPPORTED.iter().find(|(name, _)| name == key) {
                _ if is_off => {}
                Some((_, MERGE)) => {
                    return Err(Unknown(format!("{reason} is not supported: {MERGE}")));
                }
                Some((_, needs)) => {
                    return Err(Unknown(format!(
                        "{reason} is not possible here: it needs {needs}"
                    )));
                }
                None if key.starts_with("x-")
                    || HANDLED.split_whitespace().any(|one| one == key) => {}
                None => draft.notice(format!("{reason} has no effect here")),
            }
        }
        Ok(())
    }

    /// The parameter `build` or `image`. Adds the volumes of a Dockerfile to `mounts`.
    fn image(&self, mounts: &mut Mounts) -> Result<(&'static str, Value), Unknown> {
        let refused = |reason: &str| Unknown(format!("{}: `{}` {reason}", self.cause, self.name));
        let Some(build) = self.node.get("build") else {
            let image = self
                .text("image")
                .ok_or_else(|| refused("has neither `image` nor `build`"))?;
            if !common::application::image::is_reference(&image) {
                return Err(refused(&format!(
                    "has the image `{image}`, which is not a valid name: set its variables in .env"
                )));
            }
            return Ok(("image", image.into()));
        };
        let field = |key| self.interpolate(build.get(key)?);
        let context = relative(
            &self
                .interpolate(build)
                .or_else(|| field("context"))
                .unwrap_or_default(),
        );
        let context = context.ok_or_else(|| {
            refused("is built from outside of the project: deploy the directory that contains both")
        })?;
        let file = relative(&format!(
            "{context}/{}",
            field("dockerfile").as_deref().unwrap_or(docker::FILE)
        ));
        let text = file
            .and_then(|file| (self.source.read)(&file))
            .ok_or_else(|| refused("has no Dockerfile in its directory"))?;
        for path in docker::volumes(&text, field("target").as_deref()) {
            if !mounts
                .volumes
                .iter()
                .chain(&mounts.files)
                .any(|known| known.rsplit(':').next() == Some(&path))
            {
                mounts.volumes.push(path);
            }
        }
        let mut keys = mapping([
            ("context", Some(context)),
            ("dockerfile", field("dockerfile")),
            ("target", field("target")),
        ])
        .unwrap_or_default();
        let arguments = super::variables(build.get("args")).into_iter();
        let arguments = arguments
            .filter_map(|(name, value)| Some((name, self.variables.fill(&value?).text.into())));
        let arguments: serde_json::Map<String, Value> = arguments
            .filter(|(name, _)| common::manifest::variable_name(name).is_ok())
            .collect();
        if let Some(keys) = keys.as_object_mut().filter(|_| !arguments.is_empty()) {
            keys.insert("args".to_owned(), arguments.into());
        }
        Ok(("build", keys))
    }

    /// The parameter `healthcheck`; none if the image's command stays.
    fn health(&self, node: &Node) -> Option<Value> {
        let field = |key| self.interpolate(node.get(key)?);
        let via_shell = |line: String| format!("/bin/sh -c {}", quoted(&line)).replace('%', "%%");
        let command = match node
            .get("test")
            .map(|test| (test, test.items().first().and_then(|kind| kind.text())))
        {
            _ if field("disable").as_deref() == Some("true") => String::new(),
            Some((test, Some("CMD"))) => self.launch_command(test, 1),
            Some((test, Some("CMD-SHELL"))) => via_shell(self.interpolate(test.items().get(1)?)?),
            Some((_, Some(_))) => String::new(),
            _ => via_shell(field("test")?),
        };
        let span = |key| field(key).as_deref().and_then(duration);
        let retries = field("retries")
            .and_then(|count| count.parse().ok())
            .map(|count: u32| count.clamp(1, 1000).to_string());
        mapping([
            ("command", Some(command)),
            ("interval", span("interval")),
            ("timeout", span("timeout")),
            ("retries", retries),
        ])
    }

    /// Adds the variables that no database replaces, and the settings that they need.
    fn add_variables(&self, process: &mut Process, draft: &mut Draft) {
        let databases = &draft.databases;
        let is_unmanaged = |name: &str| {
            !databases
                .iter()
                .any(|database| database.env.contains_key(name))
        };
        for (name, template) in self.templates.iter().filter(|(name, _)| is_unmanaged(name)) {
            self.variables
                .record_settings(template, &mut draft.settings);
            process.env.insert(name.clone(), template.clone());
        }
        for (name, value) in &self.file_variables {
            draft.settings.values.insert(
                (Some(label(self.name)), name.clone()),
                Secret::new(value.clone()),
            );
        }
        draft
            .settings
            .values
            .retain(|(_, name), _| is_unmanaged(name));
        for path in &self.missing_files {
            draft.warn(format!("{}: the source has no {path}: `pm env import APP {path} --type {}` sets its variables", self.cause, process.name));
        }
    }

    /// Keeps its own value of a variable that has the name of a setting from `.env`, which would replace it.
    pub(super) fn shield_variables(&self, draft: &mut Draft) {
        for (name, template) in &self.templates {
            let declared = Secret::new(self.variables.fill(template).text);
            if draft
                .settings
                .values
                .get(&(None, name.clone()))
                .is_some_and(|shared| *shared != declared)
            {
                draft
                    .settings
                    .values
                    .insert((Some(label(self.name)), name.clone()), declared);
            }
        }
    }
}

/// A mapping of the texts that exist; none if there are none.
fn mapping<const N: usize>(texts: [(&str, Option<String>); N]) -> Option<Value> {
    let entries = texts
        .into_iter()
        .filter_map(|(key, text)| Some((key.to_owned(), Value::from(text?))));
    Some(entries.collect::<serde_json::Map<_, _>>())
        .filter(|all| !all.is_empty())
        .map(Value::Object)
}

/// Converts a duration such as `1m30s` to whole seconds, at least one.
fn duration(text: &str) -> Option<String> {
    let mut seconds = 0_u64;
    for part in text
        .replace("ms", "x")
        .split_inclusive(|unit: char| unit.is_ascii_alphabetic())
    {
        let (number, unit) = part.split_at_checked(part.len().checked_sub(1)?)?;
        let number: u64 = number.split('.').next()?.parse().ok()?;
        let factor = [("h", 3600), ("m", 60), ("s", 1)]
            .into_iter()
            .find(|(name, _)| *name == unit);
        seconds = seconds.saturating_add(
            factor.map_or(number / 1000, |(_, factor)| number.saturating_mul(factor)),
        );
    }
    Some(format!("{}s", seconds.clamp(1, 3600)))
}
