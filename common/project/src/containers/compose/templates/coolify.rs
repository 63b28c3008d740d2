//! Coolify's templates: variables such as `SERVICE_PASSWORD_DB` and `SERVICE_URL_WEB_3000` say what they need.

use std::collections::BTreeSet;

use common::application::image::interpolation::{Part, names, parts};
use common::pattern::pattern;
use common::secret::SecretFormat;

use super::super::scope::{Scope, required};
use super::super::service::Service;
use super::{Domain, Template, address, owner, sites};
use crate::source::Source;

/// The beginnings of generated variables after `SERVICE_`, longer ones first. Despite its name, `BASE64` is plain text.
const SECRET_FORMATS: [(&str, SecretFormat); 15] = [
    ("PASSWORDWITHSYMBOLS_64_", SecretFormat::Base64(47)),
    ("PASSWORDWITHSYMBOLS_", SecretFormat::Base64(23)),
    ("PASSWORD_64_", SecretFormat::Alphanumeric(64)),
    ("PASSWORD_", SecretFormat::Alphanumeric(32)),
    ("BASE64_128_", SecretFormat::Alphanumeric(128)),
    ("BASE64_64_", SecretFormat::Alphanumeric(64)),
    ("BASE64_", SecretFormat::Alphanumeric(32)),
    ("REALBASE64_128_", SecretFormat::Base64(128)),
    ("REALBASE64_64_", SecretFormat::Base64(64)),
    ("REALBASE64_", SecretFormat::Base64(32)),
    ("HEX_128_", SecretFormat::Hex(128)),
    ("HEX_64_", SecretFormat::Hex(64)),
    ("HEX_", SecretFormat::Hex(32)),
    ("LOWERCASEUSER_", SecretFormat::Letters(16)),
    ("USER_", SecretFormat::Letters(16)),
];

/// A variable with an address.
struct Address<'a> {
    /// `url` or `hostname`.
    key: &'static str,
    host: &'a str,
    port: Option<u16>,
}

impl<'a> Address<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (key, rest) = [("url", "SERVICE_URL_"), ("hostname", "SERVICE_FQDN_")]
            .into_iter()
            .find_map(|(key, prefix)| Some((key, name.strip_prefix(prefix)?)))?;
        let with_port = rest.rsplit_once('_').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
        let (host, port) = with_port.unwrap_or((rest, None));
        Some(Self { key, host, port })
    }
}

fn format_of(name: &str) -> Option<SecretFormat> {
    let rest = name.strip_prefix("SERVICE_")?;
    SECRET_FORMATS.iter().find(|(prefix, _)| rest.starts_with(prefix)).map(|(_, format)| *format)
}

/// Reads a compose file that may be one of Coolify's.
pub(super) fn read(text: &str, source: &Source<'_>, services: &mut [Service], scope: &mut Scope) -> Template {
    let special_names: BTreeSet<&str> =
        pattern!(r"\bSERVICE_[A-Z0-9]+_\w+").find_iter(text).map(|name| name.as_str()).collect();
    let is_declared = |service: &Service| {
        service
            .environment
            .iter()
            .any(|(name, template)| Address::parse(name).is_some() && template.strip_prefix('$') == Some(name))
    };
    let is_missing = |template: &String| {
        scope.fill(template).missing.iter().any(|name| format_of(name).is_some() || Address::parse(name).is_some())
    };
    let is_template = text.contains("# slogan:")
        || services.iter().any(|service| is_declared(service) || service.environment.values().any(is_missing));
    if !is_template {
        return Template::default();
    }

    let port = pattern!(r"(?m)^# *port: *(\d+)").captures(text);
    let domains = domains(services, port.and_then(|captures| captures.get(1)?.as_str().parse().ok()));
    for name in &special_names {
        let service = name.strip_prefix("SERVICE_NAME_").and_then(|name| find_service(services, name));
        if let Some(format) = format_of(name) {
            scope.generated.insert((*name).to_owned(), format);
        } else if let Some(Address { key, host, .. }) = Address::parse(name) {
            scope.shared.insert((*name).to_owned(), address(owner(&domains, host), key, source));
        } else if let Some(service) = service {
            scope.shared.insert((*name).to_owned(), service.name.clone());
        }
    }

    for service in services.iter_mut() {
        add_implied(service, scope);
    }

    // The first default of a variable is its value everywhere.
    for template in services.iter().flat_map(|service| service.environment.values()) {
        if let [Part::Reference { name, modifier }] = parts(template).collect::<Vec<_>>()[..]
            && let Some(default) = modifier.trim_start_matches(':').strip_prefix(['-', '?'])
            && !default.is_empty()
            && !scope.generated.contains_key(name)
            && !scope.shared.contains_key(name)
            && (modifier.trim_start_matches(':').starts_with('-') || !default.contains(' '))
        {
            scope.shared.insert(name.to_owned(), scope.expand(default));
        }
    }

    Template { sites: Some(sites(&domains)).filter(|sites| !sites.is_empty()), ..Template::default() }
}

/// The service that a part of a variable's name stands for.
fn find_service<'a>(services: &'a [Service], name: &str) -> Option<&'a Service> {
    let plain = |text: &str| text.to_ascii_uppercase().replace(['-', '_', '.'], "");
    services.iter().find(|service| plain(&service.name) == plain(name))
}

/// The domains that services declare. A domain that is only used belongs to the service with its name, or to its first
/// user.
fn domains(services: &[Service], default_port: Option<u16>) -> Vec<Domain> {
    let mut domains = Vec::new();
    let domain = |service: &Service, address: &Address<'_>, path: &str| Domain {
        host: address.host.to_owned(),
        path: path.to_owned(),
        service: service.name.clone(),
        port: address.port,
    };

    for service in services {
        for (name, template) in &service.environment {
            let path = if template.starts_with('/') { template } else { "" };
            if path.is_empty() && template.strip_prefix('$') != Some(name) {
                continue;
            }
            if let Some(address) = Address::parse(name) {
                domains.push(domain(service, &address, path));
            }
        }
    }

    for service in services {
        for name in service.environment.values().flat_map(|template| names(template)) {
            if let Some(address) = Address::parse(&name)
                && owner(&domains, address.host).is_none()
            {
                let is_first = domains.is_empty();
                if let Some(service) = find_service(services, address.host).or_else(|| is_first.then_some(service)) {
                    domains.push(domain(service, &address, ""));
                }
            }
        }
    }

    // A service has one hostname, on which the port that the header names is the most likely.
    domains.sort_by_key(|domain| (domain.port.is_none(), domain.port != default_port));
    if domains.iter().all(|domain| domain.port.is_none())
        && let Some(first) = domains.first_mut()
    {
        first.port = default_port;
    }
    domains
}

/// Adds the variables that Coolify passes on without an entry, and that scripts of the service read.
fn add_implied(service: &mut Service, scope: &Scope) {
    let contents = service.items("volumes").filter_map(|(_, node)| node.get("content")?.text());
    let commands = service.commands().into_iter().map(|command| scope.fill(command).text);
    let used_names: Vec<String> = commands
        .chain(contents.map(str::to_owned))
        .flat_map(|script| {
            pattern!(r"\bSERVICE_\w+").find_iter(&script).map(|name| name.as_str().to_owned()).collect::<Vec<_>>()
        })
        .collect();
    for name in used_names.into_iter().filter(|name| scope.is_set(name)) {
        service.environment.entry(name.clone()).or_insert_with(|| format!("${{{name}}}"));
    }

    for (name, template) in &mut service.environment {
        if Address::parse(name).is_some() && template.starts_with('/') {
            *template = format!("${{{name}}}{}", template.trim_end_matches('/'));
        }
        // These tokens are signed with another secret, so the user must make them.
        for token in names(template).iter().filter(|name| name.starts_with("SERVICE_SUPABASE")) {
            *template = template.replace(&format!("${{{token}}}"), &required(token));
        }
    }
}
