//! The effects of a change that need attention: it opens access, revives a secret, or leaves data behind.

use std::collections::BTreeSet;

use common::api::comparison::{Part, Risk};
use common::application::image::VOLUMES;
use common::application::image::Volume;
use common::application::keep::SQLITE_EXTENSIONS;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::manifest::service::{self, MYSQL, POSTGRES};
use common::network::Network;
use common::routing_table::is_below;

use super::compare::Effect;
use super::{is_secret, variables_of};
use crate::records::applications::{Application, Version};
use crate::records::definitions::{Definition, Variables};
use crate::records::rules::AccessRules;
use crate::records::settings::Value;

fn effect(part: Part, name: &str, risk: Risk, text: String) -> Effect {
    Effect { part, name: name.to_owned(), text, risk: Some(risk) }
}

/// The types that accept visitors who are refused now.
pub(super) fn opened_access(running: &Definition, wanted: &Definition) -> Vec<Effect> {
    let has_guard = |access: &AccessRules, spec: &InstanceTypeSpec| {
        access.login || spec.rules.login || !access.passwords.is_empty()
    };
    let is_still_blocked = |one: &Network| wanted.access.blocked.iter().any(|range| range.covers(one));
    let opened = wanted.types().filter(|one| one.is_public()).filter_map(|new| {
        // A new type has the same data as the others.
        let old = running.instance_type(&new.name).or_else(|| running.types().find(|one| one.is_public()))?;
        let is_still_limited = |before: &Vec<Network>| {
            let is_within = |list: &Vec<Network>| {
                !list.is_empty() && list.iter().all(|one| before.iter().any(|range| range.covers(one)))
            };
            before.is_empty() || is_within(&wanted.access.networks) || is_within(&new.rules.networks)
        };
        let change = if !old.is_public() {
            "gets a public address"
        } else if has_guard(&running.access, old) && !has_guard(&wanted.access, new) {
            "becomes public: visitors need no login and no password"
        } else if has_guard(&running.access, old) && exempts_more(&running.access, &wanted.access) {
            "accepts more requests without a login or a password"
        } else if !is_still_limited(&running.access.networks)
            || !is_still_limited(&old.rules.networks)
            || !running.access.blocked.iter().all(is_still_blocked)
        {
            "accepts addresses that are refused now"
        } else if new.rules.tcp.iter().any(|port| !old.rules.tcp.contains(port)) {
            "gets a public TCP port"
        } else {
            return None;
        };
        Some(effect(Part::Access, new.name.as_str(), Risk::OpensAccess, format!("`{}` {change}", new.name)))
    });
    opened.collect()
}

fn exempts_more(running: &AccessRules, wanted: &AccessRules) -> bool {
    let is_open = |path: &String| running.open_paths.iter().any(|open| is_below(path, open));
    wanted.preflights && !running.preflights || !wanted.open_paths.iter().all(is_open)
}

/// The keys of the secrets of `next` that differ from those of `current`, but that an earlier release had.
pub(super) fn revived_keys(application: &Application, current: &Version, next: &Version) -> Vec<String> {
    let secrets = |version: &Version| {
        let inherited =
            version.workspace_secrets.iter().map(|(name, sealed)| (name.to_string(), Value::Secret(sealed.clone())));
        inherited
            .chain(variables_of(&version.settings))
            .filter(|(key, value)| is_secret(key, value))
            .collect::<Variables>()
    };
    let running = secrets(current);
    let earlier: Vec<_> = application
        .versions
        .range(..current.number)
        .filter(|(_, one)| !one.is_untried)
        .map(|(_, one)| secrets(one))
        .collect();
    let revived = secrets(next).into_iter().filter(|(key, value)| {
        running.get(key) != Some(value) && earlier.iter().any(|all| all.get(key) == Some(value))
    });
    revived.map(|(key, _)| key).collect()
}

/// The warning about one of them, which ends with `advice`.
pub(super) fn revived_secret(key: &str, advice: &str) -> Effect {
    let text = format!("the secret `{key}` gets back a value that was replaced or removed{advice}");
    effect(Part::Variable, key, Risk::RevivesSecret, text)
}

fn volumes(definition: &Definition) -> impl Iterator<Item = &Volume> {
    definition.types().filter_map(|one| one.runtime.image()).flat_map(|image| &image.volumes)
}

fn sql_database(definition: &Definition) -> Option<&ServiceSpec> {
    definition.used_services().find(|one| {
        service::server(one.plugin.as_str()).is_some_and(|server| [POSTGRES, MYSQL].contains(&server.shared))
    })
}

/// The stored data that is no longer used, or that several processes would write. `typed` names the application.
pub(super) fn endangered_data(running: &Definition, wanted: &Definition, typed: &str) -> Vec<Effect> {
    let mut all = Vec::new();
    let mut add = |part, name: &str, text| all.push(effect(part, name, Risk::LosesData, text));
    for service in
        running.used_services().filter(|one| one.has_data() && wanted.used_services().all(|new| new.name != one.name))
    {
        let name = service.name.as_str();
        if ![common::application::keep::SERVICE, VOLUMES].contains(&name) {
            add(
                Part::Service,
                name,
                format!(
                    "the service `{name}` is no longer used. Its data stays: `pm service export {typed} {name}` reads it"
                ),
            );
        }
    }
    let code = wanted.code.as_ref();
    let inherited = code.map_or_else(Vec::new, |code| code.spec.inherited_paths(running.kept_paths()));
    for path in running.kept_paths() {
        let name = path.to_string();
        if inherited.contains(path) {
            let text = format!(
                "the release has a volume instead of `{path}`. Only a safe update copies the files there, and it sets aside what that volume has already"
            );
            add(Part::KeptPath, &name, text);
        } else if !path.is_in(wanted.kept_paths()) {
            add(
                Part::KeptPath,
                &name,
                format!(
                    "the release no longer keeps `{path}`. The data stays: `pm keep {typed} {}` brings it back",
                    argument(&name)
                ),
            );
        } else if let (None, Some(database)) = (sql_database(running), sql_database(wanted))
            && SQLITE_EXTENSIONS.iter().any(|ending| name.ends_with(ending))
        {
            add(
                Part::KeptPath,
                &name,
                format!(
                    "the application may use `{}` instead of `{path}`, whose data is not copied. Once the file is unused, stop keeping it: see `pm keep --help`",
                    database.name
                ),
            );
        }
    }
    all.extend(endangered_volumes(running, wanted, typed));
    all
}

fn endangered_volumes(running: &Definition, wanted: &Definition, typed: &str) -> Vec<Effect> {
    let mut all = Vec::new();
    let mut add = |part, name: &str, text| all.push(effect(part, name, Risk::LosesData, text));
    let mut names: BTreeSet<_> = volumes(wanted).map(|volume| &volume.name).collect();
    for Volume { name, path, .. } in volumes(running).filter(|volume| names.insert(&volume.name)) {
        add(
            Part::Volume,
            name,
            format!(
                "the volume `{name}` at {path} is no longer used. Its files stay: name it as before, or read them with `pm service export {typed} {VOLUMES}`"
            ),
        );
    }
    for spec in wanted.types().filter(|one| one.runtime.image().is_some_and(|image| !image.volumes.is_empty())) {
        let most = |definition: &Definition| {
            let scale = definition.instance_type(&spec.name).and_then(|one| one.scale.as_ref());
            scale.map(|one| one.max).max(definition.quantities.get(&spec.name).copied()).unwrap_or_default()
        };
        if most(running) <= 1 && most(wanted) > 1 {
            add(
                Part::Quantity,
                spec.name.as_str(),
                format!(
                    "several instances of `{}` write to the same volumes, which destroys the data of a database server",
                    spec.name
                ),
            );
        }
    }
    all
}

/// A path as an argument of a command.
pub(super) fn argument(path: &str) -> String {
    let prefix = if path.starts_with('-') { "./" } else { "" };
    common::text::typed(&format!("{prefix}{path}"))
}
