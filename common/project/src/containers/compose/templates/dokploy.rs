//! Dokploy's templates: `template.toml` next to the compose file has its `.env`, its files and its domains.

use std::collections::BTreeMap;

use common::pattern::pattern;
use common::secret::SecretFormat;
use toml::de::{DeTable, DeValue};

use super::super::scope::{ENV_FILE, Scope, VALUE_MAX_BYTES, escape, required};
use super::super::service::Service;
use super::{Domain, Template, address, owner, sites};
use crate::source::{DetectionError, Source};

pub(super) const FILE: &str = "template.toml";

/// The most variables: as many as a manifest may have. They refer to each other, so this also limits the depth.
const VARIABLES_MAX: usize = 500;

/// Reads a template.
pub(super) fn read(
    text: &str,
    source: &Source<'_>,
    services: &mut [Service],
    scope: &mut Scope,
) -> Result<Template, DetectionError> {
    let root = DeTable::parse(text).map_err(|error| {
        let before = text.get(..error.span().map_or(0, |span| span.start));
        let line = before.unwrap_or_default().split('\n').count();
        DetectionError(format!("{FILE}:{line}: {}", error.message()))
    })?;
    let root = DeValue::Table(root.into_inner());

    let config = get(&root, "config");
    let list = |key| {
        let items = config.and_then(|config| get(config, key)?.as_array());
        items.into_iter().flatten().map(toml::Spanned::get_ref)
    };
    let domains = list("domains").filter_map(|domain| {
        Some(Domain {
            host: get(domain, "host").and_then(scalar).unwrap_or_default(),
            path: get(domain, "path").and_then(scalar).unwrap_or_default(),
            service: scalar(get(domain, "serviceName")?)?,
            port: get(domain, "port").and_then(|port| scalar(port)?.parse().ok()),
        })
    });

    let mut resolver = Resolver {
        variables: get(&root, "variables").map(pairs).unwrap_or_default().into_iter().collect(),
        resolved: BTreeMap::new(),
        domains: domains.collect(),
        source,
        scope,
    };
    let env = config.and_then(|config| get(config, "env")).map(pairs).unwrap_or_default();
    if env.len().max(resolver.variables.len()) > VARIABLES_MAX {
        return Err(DetectionError(format!("{FILE}:1: there are more than {VARIABLES_MAX} variables")));
    }

    let mut files = BTreeMap::new();
    for mount in list("mounts") {
        let [path, content] = ["filePath", "content"].map(|key| get(mount, key).and_then(scalar));
        if let Some(path) = path
            && let Some(content) = content
        {
            let path = format!("../files/{}", path.trim_start_matches("./").trim_start_matches('/'));
            files.insert(path, resolver.resolve(&content, "FILE", &escape));
        }
    }

    for (name, value) in &env {
        resolver.add_variable(name, value);
    }
    let sites = sites(&resolver.domains);
    for service in services {
        add_env_file(service, &env, scope);
    }

    Ok(Template { sites: Some(sites), files, has_env_file: true })
}

/// Gives the template's variables to a service that reads `.env`.
fn add_env_file(service: &mut Service, env: &[(String, String)], scope: &Scope) {
    let has_file = service
        .items("env_file")
        .filter_map(|(layer, node)| layer.path(node.get("path").unwrap_or(node).text()?))
        .any(|path| path == ENV_FILE);
    if !has_file {
        return;
    }

    for (name, _) in env {
        let value = if pattern!(r"^[A-Za-z_]\w*$").is_match(name) {
            format!("${{{name}}}")
        } else {
            scope.shared.get(name).cloned().unwrap_or_default()
        };
        service.environment.entry(name.clone()).or_insert(value);
    }
}

/// Converts the strings of a Dokploy template into templates for the cluster.
struct Resolver<'a> {
    variables: BTreeMap<String, String>,
    resolved: BTreeMap<String, String>,
    domains: Vec<Domain>,
    source: &'a Source<'a>,
    scope: &'a mut Scope,
}

impl Resolver<'_> {
    /// Adds a line of `.env`, in which Compose removes quotation marks and comments, and replaces earlier variables.
    fn add_variable(&mut self, name: &str, value: &str) {
        let value = value.trim();
        let quoted = |quote| value.strip_prefix(quote)?.rsplit_once(quote).map(|(inner, _)| inner);
        let template = match (quoted('\''), quoted('"')) {
            (Some(inner), _) => self.resolve(inner, name, &escape),
            (None, inner) => {
                let inner = inner.or_else(|| value.split(" #").next()).unwrap_or_default();
                let mut earlier = Scope::default();
                earlier.shared.clone_from(&self.scope.shared);
                self.resolve(inner.trim_end(), name, &|text| earlier.expand(text))
            }
        };
        self.scope.shared.insert(name.to_owned(), template);
    }

    /// Replaces variables and helpers. `owner` names the secrets of helpers, and `literal` converts the other text.
    fn resolve(&mut self, text: &str, owner: &str, literal: &dyn Fn(&str) -> String) -> String {
        let mut result = String::new();
        let mut end = 0;
        for captures in pattern!(r"(?:https?://)?\$\{([^${}]+)\}").captures_iter(text) {
            let (Some(whole), Some(name)) = (captures.get(0), captures.get(1)) else {
                continue;
            };
            let Some(value) = self.value(name.as_str(), owner) else {
                continue;
            };
            if result.len() >= VALUE_MAX_BYTES {
                continue;
            }

            let scheme = whole.as_str().split('$').next().unwrap_or_default();
            result.push_str(&literal(text.get(end..whole.start()).unwrap_or_default()));
            // The cluster knows the scheme and the port of its addresses.
            match value
                .strip_suffix(".hostname}}")
                .filter(|start| !scheme.is_empty() && start.matches('$').count() == 1 && start.starts_with('$'))
            {
                Some(start) => result.extend([start, ".url}}"]),
                None => result.extend([scheme, &value]),
            }
            end = whole.end();
        }

        result + &literal(text.get(end..).unwrap_or_default())
    }

    /// The template for a variable or a helper; none for other names.
    fn value(&mut self, name: &str, owner_name: &str) -> Option<String> {
        if let Some(value) = self.resolved.get(name) {
            return Some(value.clone());
        }

        // Removing the variable ends a cycle, and lets a variable have the name of its helper.
        if let Some(text) = self.variables.remove(name) {
            let domain = owner(&self.domains, &format!("${{{name}}}"));
            let value = match domain {
                Some(_) => address(domain, "hostname", self.source),
                None => {
                    // Compose replaces references with defaults once the value is in `.env`.
                    let text = pattern!(r"\$\{[A-Z0-9_]+:-([^${}]*)\}").replace_all(&text, "$1");
                    self.resolve(&text, name, &escape)
                }
            };
            self.resolved.insert(name.to_owned(), value.clone());
            return Some(value);
        }

        let (helper, argument) = name.split_once(':').unwrap_or((name, ""));
        let length = |default: usize| argument.parse().unwrap_or(default).clamp(1, 1024);
        let format = match helper {
            "domain" => return Some(address(None, "hostname", self.source)),
            "email" => return Some("admin@example.com".to_owned()),
            "username" => return Some("owner".to_owned()),
            "password" => Some(SecretFormat::Alphanumeric(length(16))),
            "base64" => Some(SecretFormat::Base64(length(32))),
            "hash" => Some(SecretFormat::Hex(length(8))),
            "uuid" => Some(SecretFormat::Uuid),
            "jwt" if argument.is_empty() || argument.parse::<usize>().is_ok() => {
                Some(SecretFormat::Hex(length(256).saturating_mul(2).min(1024)))
            }
            // The user must supply the values of these helpers.
            "jwt" | "randomPort" | "timestamp" | "timestamps" | "timestampms" => None,
            _ => return None,
        };

        let base = owner_name.to_ascii_uppercase().replace(|character: char| !character.is_ascii_alphanumeric(), "_");
        let setting = std::iter::successors(Some(format!("TEMPLATE_{base}")), |name| Some(format!("{name}_")))
            .find(|name| !self.scope.generated.contains_key(name))?;
        if let Some(format) = format {
            self.scope.generated.insert(setting.clone(), format);
        }
        Some(required(&setting))
    }
}

fn get<'a, 'b>(table: &'a DeValue<'b>, key: &str) -> Option<&'a DeValue<'b>> {
    table.get(key).map(toml::Spanned::get_ref)
}

fn scalar(value: &DeValue<'_>) -> Option<String> {
    let number = || value.as_integer().map(|integer| integer.as_str().to_owned());
    let float = || value.as_float().map(|decimal| decimal.as_str().to_owned());
    let text = value.as_str().map(str::to_owned);
    text.or_else(number).or_else(float).or_else(|| Some(value.as_bool()?.to_string()))
}

/// The entries of a table in the order of the file, or those of a list of `NAME=value`.
fn pairs(value: &DeValue<'_>) -> Vec<(String, String)> {
    let mut entries: Vec<_> = value.as_table().into_iter().flatten().collect();
    entries.sort_by_key(|(name, _)| name.span().start);
    let entries =
        entries.into_iter().filter_map(|(name, value)| Some((name.get_ref().to_string(), scalar(value.get_ref())?)));
    let lines = value.as_array().into_iter().flatten().filter_map(|line| {
        let (name, value) = line.get_ref().as_str()?.split_once('=')?;
        (!name.starts_with('#')).then(|| (name.trim().to_owned(), value.to_owned()))
    });
    entries.chain(lines).collect()
}
