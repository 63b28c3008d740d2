//! A service in `dotcloud.yml`, with the checks that dotCloud made.

use std::collections::BTreeMap;

use common::manifest::tree::{Entry, Node};

use crate::draft::Draft;
use crate::source::Source;

/// The keys of a service. Others had no effect, except for the builder of a custom service.
pub(super) const KEYS: [&str; 14] = [
    "type",
    "approot",
    "ports",
    "process",
    "processes",
    "buildscript",
    "config",
    "systempackages",
    "postinstall",
    "environment",
    "requirements",
    "prebuild",
    "postbuild",
    "instances",
];

/// The type of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceKind {
    Python,
    Node,
    Ruby,
    Php,
    Perl,
    Static,
    Custom,
    /// A type that only determines the names of its variables.
    Data(&'static str),
}

/// A service in the file.
#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) kind: ServiceKind,
    /// True for a type without its own web server.
    pub(super) is_worker: bool,
    /// The service's part of the source, as `code` or `code/…`.
    pub(super) directory: String,
    /// The service's part of the source, as a prefix of paths: empty, or `…/`.
    pub(super) base: String,
    /// The file and the line.
    pub(super) reason: String,
    pub(super) texts: BTreeMap<&'static str, String>,
    pub(super) requirements: Vec<String>,
    pub(super) processes: Vec<(String, String)>,
    pub(super) ports: Vec<(String, String)>,
    pub(super) config: BTreeMap<String, String>,
    pub(super) environment: BTreeMap<String, String>,
    /// The whole service as variables, for its own builder.
    pub(super) build_variables: BTreeMap<String, String>,
}

/// The line, and what is wrong with it.
type LineError = (u32, String);

impl Service {
    /// Reads a service. Returns none if its type cannot run here, which is reported.
    pub(super) fn read(
        file: &str,
        entry: &Entry,
        source: &Source<'_>,
        draft: &mut Draft,
    ) -> Result<Option<Self>, LineError> {
        let name = entry.key.as_str();
        let node = &*entry.value;
        let line = entry.position.line;
        check(name, node, line)?;

        let base = source_prefix(name, node).map_err(|reason| (line, reason))?;
        let kind = match node.get("type").and_then(Node::text) {
            Some(kind) => kind.to_owned(),
            None if file == "dotcloud_build.yml" => guess_kind(name, &base, source).to_owned(),
            None => return Err((line, format!("`{name}` needs a `type`"))),
        };
        let Some(ServiceType { kind, is_worker }) = parse_kind(&kind) else {
            draft.notice(format!("{file}:{line}: `{name}` is left out: `{kind}` cannot run here"));
            return Ok(None);
        };

        let service = Self {
            name: name.to_owned(),
            kind,
            is_worker,
            directory: format!("code/{base}").trim_end_matches('/').to_owned(),
            base,
            reason: format!("{file}:{line}"),
            texts: KEYS.iter().filter_map(|key| Some((*key, node.get(key)?.text()?.to_owned()))).collect(),
            requirements: texts(node.get("requirements")),
            processes: pairs(node.get("processes")),
            ports: pairs(node.get("ports")),
            config: pairs(node.get("config")).into_iter().collect(),
            environment: pairs(node.get("environment")).into_iter().collect(),
            build_variables: variables("SERVICE", node),
        };

        for package in texts(node.get("systempackages")) {
            crate::draft::apt::add(&package, &service.reason, source, draft);
        }
        service.warn_unsupported(file, node, draft);
        Ok(Some(service))
    }

    /// Reports what is not carried over.
    fn warn_unsupported(&self, file: &str, node: &Node, draft: &mut Draft) {
        let name = &self.name;
        for entry in node.entries().iter().filter(|entry| !KEYS.contains(&entry.key.as_str())) {
            if self.kind != ServiceKind::Custom && entry.key != "exclude_bundler_groups" {
                draft.notice(format!(
                    "{file}:{}: `{}` of `{name}` had no effect on dotCloud, and has none here",
                    entry.position.line, entry.key
                ));
            }
        }

        let config = if self.kind == ServiceKind::Custom { None } else { node.get("config") };
        for entry in config.map(Node::entries).unwrap_or_default() {
            let line = entry.position.line;
            let key = entry.key.as_str();
            let value = entry.value.text().unwrap_or_default();
            let reason = match key {
                "uwsgi_processes" | "uwsgi_harakiri" | "rack-env" => continue,
                _ if ["false", "False", ""].contains(&value) => continue,
                _ if key.ends_with("version") => {
                    "the newest version on the nodes is used, so old code may need changes"
                }
                _ if key.starts_with("uwsgi_") => "it is an option of uWSGI, but gunicorn is used instead",
                _ if key.starts_with("smtp_") => {
                    "there is no mail server on localhost: let the application use your own"
                }
                _ => "it is not carried over",
            };
            draft.notice(format!("{file}:{line}: `{key}: {value}` of `{name}`: {reason}"));
        }

        let environment = node.get("environment").map(Node::entries).unwrap_or_default();
        for entry in environment {
            if let Some(scalar) = entry.value.scalar()
                && scalar.plain
                && was_changed(&scalar.text)
            {
                let text = &scalar.text;
                draft.notice(format!(
                    "{file}:{}: `{}` stays `{text}`; dotCloud converted it to a boolean or a number",
                    entry.position.line, entry.key
                ));
            }
        }
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.texts.get(key).map(String::as_str)
    }

    /// The ports for visitors.
    pub(super) fn public_ports(&self) -> Vec<&str> {
        self.ports.iter().filter(|(_, kind)| kind == "http").map(|(name, _)| name.as_str()).collect()
    }
}

/// Checks for what dotCloud refused.
fn check(name: &str, node: &Node, line: u32) -> Result<(), LineError> {
    let is_allowed = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit() || character == '_';
    if name.is_empty() || name.len() > 16 || !name.chars().all(is_allowed) {
        let reason = format!("`{name}` is not a valid name for a service: use up to 16 of a-z, 0-9 and _");
        return Err((line, reason));
    }
    if node.entries().is_empty() {
        let found = node.text().unwrap_or("nothing");
        let reason = format!("`{name}` needs a mapping with a `type`, not `{found}`: put a space after each colon");
        return Err((line, reason));
    }

    for (key, is_list) in SHAPES {
        let Some(entry) = node.entry(key).filter(|entry| !is_empty(&entry.value)) else {
            continue;
        };
        let (is_valid, expected) = if is_list {
            (!entry.value.items().is_empty(), "a list")
        } else {
            (!entry.value.entries().is_empty(), "a mapping")
        };
        if !is_valid {
            let reason = format!("`{key}` of `{name}` must be {expected}");
            return Err((entry.position.line, reason));
        }
    }

    if node.get("process").is_some() && node.get("processes").is_some() {
        let reason = format!("`{name}` has both `process` and `processes`: only one is allowed");
        return Err((line, reason));
    }

    let ports = pairs(node.get("ports"));
    if let Some((port, kind)) = ports.iter().find(|(_, kind)| !["http", "tcp", "udp"].contains(&kind.as_str())) {
        let reason = format!("port `{port}` of `{name}` is `{kind}`, which is not http, tcp or udp");
        return Err((line, reason));
    }
    Ok(())
}

/// The service's part of the source, as a prefix of paths: empty, or `…/`.
fn source_prefix(name: &str, node: &Node) -> Result<String, String> {
    let directory = node.get("approot").and_then(Node::text).unwrap_or(".");
    let parts: Vec<&str> = directory.split('/').filter(|part| !["", "."].contains(part)).collect();
    if parts.contains(&"..") {
        return Err(format!("the approot `{directory}` of `{name}` is outside the source"));
    }
    Ok(parts.iter().map(|part| format!("{part}/")).collect())
}

/// The keys that take a list (true) or a mapping (false).
const SHAPES: [(&str, bool); 6] = [
    ("requirements", true),
    ("systempackages", true),
    ("processes", false),
    ("ports", false),
    ("config", false),
    ("environment", false),
];

/// Lists and mappings may be empty, but not null.
fn is_empty(node: &Node) -> bool {
    node.scalar().is_none()
}

/// True if dotCloud's conversion of an unquoted value to a boolean or a number may have changed its text.
fn was_changed(text: &str) -> bool {
    let is_boolean = ["yes", "no", "on", "off", "true", "false"].contains(&text.to_ascii_lowercase().as_str());
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let loses_zeros = text.len() > 1 && (text.starts_with('0') || (text.contains('.') && text.ends_with('0')));
    is_boolean || (is_number && loses_zeros)
}

/// The meaning of a service's `type`.
struct ServiceType {
    kind: ServiceKind,
    /// True if it has no web server.
    is_worker: bool,
}

fn parse_kind(kind: &str) -> Option<ServiceType> {
    let (kind, is_worker) = match kind.strip_suffix("-worker") {
        Some(kind) => (kind, true),
        None => (kind, false),
    };
    let kind = match kind {
        "python" => ServiceKind::Python,
        "nodejs" if !is_worker => ServiceKind::Node,
        "ruby" => ServiceKind::Ruby,
        "php" => ServiceKind::Php,
        "perl" => ServiceKind::Perl,
        "static" if !is_worker => ServiceKind::Static,
        "custom" if !is_worker => ServiceKind::Custom,
        "mysql" | "mysql-masterslave" => ServiceKind::Data("MYSQL"),
        "postgresql" | "postgis" => ServiceKind::Data("SQL"),
        "redis" => ServiceKind::Data("REDIS"),
        "mongodb" => ServiceKind::Data("MONGODB"),
        "rabbitmq" => ServiceKind::Data("AMQP"),
        "solr" => ServiceKind::Data("SOLR"),
        "smtp" => ServiceKind::Data("SMTP"),
        _ => return None,
    };
    Some(ServiceType { kind, is_worker })
}

/// In its first year, dotCloud got the type from the command line.
fn guess_kind(name: &str, base: &str, source: &Source<'_>) -> &'static str {
    let has = |file: &str| source.has(&format!("{base}{file}"));
    match name {
        "mysql" => "mysql",
        "redis" => "redis",
        "rabbitmq" => "rabbitmq",
        "mongodb" => "mongodb",
        "postgresql" => "postgresql",
        _ if has("Gemfile") || has("config.ru") => "ruby",
        _ if has("package.json") => "nodejs",
        _ if has("index.php") => "php",
        _ if has("app.psgi") => "perl",
        _ if name.contains("worker") => "python-worker",
        _ if has("index.html") => "static",
        _ => "python",
    }
}

fn texts(node: Option<&Node>) -> Vec<String> {
    let items = node.map(Node::items).unwrap_or_default();
    items.iter().filter_map(|item| item.text().map(str::to_owned)).collect()
}

fn pairs(node: Option<&Node>) -> Vec<(String, String)> {
    let entries = node.map(Node::entries).unwrap_or_default();
    entries
        .iter()
        .map(|entry| {
            let value = entry.value.scalar().map(|scalar| scalar.text.clone());
            (entry.key.clone(), value.unwrap_or_default())
        })
        .collect()
}

/// Every value, named by its path of keys: `SERVICE_CONFIG_PORT`.
fn variables(prefix: &str, node: &Node) -> BTreeMap<String, String> {
    // Builds do not send mail, and passwords must not appear in commands.
    node.entries()
        .iter()
        .filter(|entry| !entry.key.starts_with("smtp_"))
        .flat_map(|entry| {
            let name = format!("{prefix}_{}", entry.key.to_ascii_uppercase().replace('-', "_"));
            match entry.value.text() {
                Some(text) => BTreeMap::from([(name, text.to_owned())]),
                None => variables(&name, &entry.value),
            }
        })
        .collect()
}
