//! The effects of a change that need attention: it opens access, revives a secret, or leaves data or work behind.

use std::collections::BTreeSet;

use common::api::comparison::{Part, Risk};
use common::application::image::{VOLUMES, Volume};
use common::application::keep::SQLITE_EXTENSIONS;
use common::application::written::path_argument;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::id::InstanceTypeName;
use common::manifest::overrides::is_application_key;
use common::manifest::service::{self, MYSQL, POSTGRES};
use common::network::Network;
use common::routing_table::is_below;
use pacemaker_core::definition::compare::Effect;
use pacemaker_core::lookups::definitions::variables_of;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{Definition, Variables};
use pacemaker_core::records::rules::AccessRules;
use pacemaker_core::records::settings::Value;

use crate::definition::is_secret;

fn effect(part: Part, name: &str, risk: Risk, text: String) -> Effect {
    Effect { part, name: name.to_owned(), text, risk: Some(risk) }
}

/// The types that accept visitors who are refused now.
pub(super) fn opened_access(running: &Definition, wanted: &Definition) -> Vec<Effect> {
    let has_guard = |access: &AccessRules, spec: &InstanceTypeSpec| {
        access.login || spec.rules.login || !access.passwords.is_empty()
    };
    let is_still_blocked = |network: &Network| wanted.access.blocked.iter().any(|range| range.covers(network));

    wanted
        .types()
        .filter(|spec| spec.is_public())
        .filter_map(|new| {
            // A new type has the same data as the others.
            let old = running.instance_type(&new.name).or_else(|| running.types().find(|spec| spec.is_public()))?;
            let is_still_limited = |before: &Vec<Network>| {
                let is_within = |list: &Vec<Network>| {
                    !list.is_empty() && list.iter().all(|network| before.iter().any(|range| range.covers(network)))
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
            } else if new.public_files.iter().any(|path| !old.public_files.contains(path)) {
                "publishes more files with `public_files`"
            } else {
                return None;
            };
            Some(effect(Part::Access, new.name.as_str(), Risk::OpensAccess, format!("`{}` {change}", new.name)))
        })
        .collect()
}

/// True if `wanted` lets more requests through without a login or a password.
fn exempts_more(running: &AccessRules, wanted: &AccessRules) -> bool {
    let is_open = |path: &String| running.open_paths.iter().any(|open| is_below(path, open));
    let opens_preflights = wanted.preflights && !running.preflights;
    opens_preflights || !wanted.open_paths.iter().all(is_open)
}

/// The keys of the secrets of `next` whose values `current` does not have, but that an earlier release had.
pub(super) fn revived_keys(application: &Application, current: &Version, next: &Version) -> Vec<String> {
    let secrets = |version: &Version| {
        let inherited =
            version.workspace_secrets.iter().map(|(name, sealed)| (name.to_string(), Value::Secret(sealed.clone())));
        // A secret of the workspace may have been a plain variable before it was replaced.
        let once_plain = current.workspace_secrets.keys().filter_map(|name| {
            let text = version.types().find_map(|spec| spec.env.get(name.as_str()))?;
            Some((name.to_string(), Value::Plain(text.clone())))
        });
        once_plain
            .chain(inherited)
            .chain(variables_of(&version.settings))
            .filter(|(key, value)| is_secret(key, value))
            .collect::<Variables>()
    };

    let running = secrets(current);
    let earlier: Vec<_> = application
        .versions
        .range(..current.number)
        .filter(|(_, version)| !version.is_untried)
        .map(|(_, version)| secrets(version))
        .collect();

    secrets(next)
        .into_iter()
        .filter(|(key, value)| {
            running.get(key) != Some(value) && earlier.iter().any(|old_secrets| old_secrets.get(key) == Some(value))
        })
        .map(|(key, _)| key)
        .collect()
}

/// The warning about a secret that gets an earlier value again. It ends with `advice`.
pub(super) fn revived_secret(key: &str, advice: &str) -> Effect {
    let text = format!("the secret `{key}` gets back a value that was replaced or removed{advice}");
    effect(Part::Variable, key, Risk::RevivesSecret, text)
}

/// The crons, domains, variables and overrides that commands have attached to a type that disappears. `application` is
/// the name that commands take.
pub(super) fn orphaned_parts(running: &Definition, wanted: &Definition, application: &str) -> Vec<Effect> {
    running
        .types()
        .filter(|spec| wanted.instance_type(&spec.name).is_none())
        .flat_map(|spec| parts_of_removed_type(wanted, &spec.name, application))
        .collect()
}

fn parts_of_removed_type(wanted: &Definition, removed: &InstanceTypeName, application: &str) -> Vec<Effect> {
    let mut effects = Vec::new();
    let mut warn = |part: Part, name: &str, consequence: &str| {
        let text = format!("the type `{removed}` is removed, so {consequence}");
        effects.push(effect(part, name, Risk::LosesData, text));
    };

    for key in wanted.crons.keys().filter(|key| key.instance_type == *removed) {
        let consequence = format!(
            "the cron `{}` stops running. Add it to another type: `pm cron list {application}` still shows it",
            key.name
        );
        warn(Part::Cron, &key.to_string(), &consequence);
    }

    for (name, _) in wanted.domains.iter().filter(|(_, domain)| domain.instance_type == *removed) {
        let consequence = format!("the domain `{name}` leads to the default type, or nowhere if there is none");
        warn(Part::Domain, &name.to_string(), &consequence);
    }

    let prefix = format!("{removed}/");
    for key in wanted.variables.keys().filter(|key| key.starts_with(&prefix)) {
        warn(Part::Variable, key, &format!("no process gets the variable `{key}`"));
    }

    let overridden_keys = wanted.overrides.get(removed).into_iter().flat_map(|values| values.keys());
    for key in overridden_keys.filter(|key| !is_application_key(key)) {
        warn(Part::Override, &format!("{prefix}{key}"), &format!("its override of `{key}` no longer applies"));
    }

    effects
}

fn volumes(definition: &Definition) -> impl Iterator<Item = &Volume> {
    definition.types().filter_map(|spec| spec.runtime.image()).flat_map(|image| &image.volumes)
}

/// True if no process sees the kept paths of the package, even if the definition still lists them.
fn has_only_images(definition: &Definition) -> bool {
    definition.code.is_some() && definition.types().all(|spec| spec.runtime.image().is_some())
}

fn sql_database(definition: &Definition) -> Option<&ServiceSpec> {
    definition.used_services().find(|spec| {
        service::server(spec.plugin.as_str()).is_some_and(|server| [POSTGRES, MYSQL].contains(&server.shared))
    })
}

/// The stored data that is no longer used, or that several processes would write. `application` is the name that
/// commands take.
pub(super) fn endangered_data(running: &Definition, wanted: &Definition, application: &str) -> Vec<Effect> {
    let mut effects = unused_services(running, wanted, application);
    effects.extend(endangered_paths(running, wanted, application));
    effects.extend(endangered_volumes(running, wanted, application));
    effects
}

fn unused_services(running: &Definition, wanted: &Definition, application: &str) -> Vec<Effect> {
    let mut effects = Vec::new();
    for service in running.used_services() {
        let name = service.name.as_str();
        let is_unused = wanted.used_services().all(|new| new.name != service.name);
        // Kept paths and volumes get their own warnings.
        let is_implicit = [common::application::keep::SERVICE, VOLUMES].contains(&name);
        if service.has_data() && is_unused && !is_implicit {
            let text = format!(
                "the service `{name}` is no longer used. Its data stays: \
                 `pm service export {application} {name}` reads it"
            );
            effects.push(effect(Part::Service, name, Risk::LosesData, text));
        }
    }
    effects
}

fn endangered_paths(running: &Definition, wanted: &Definition, application: &str) -> Vec<Effect> {
    let inherited = wanted.code.as_ref().map_or_else(Vec::new, |code| code.spec.inherited_paths(running.kept_paths()));

    let mut effects = Vec::new();
    for path in running.kept_paths() {
        let name = path.to_string();
        let text = if inherited.contains(path) {
            format!(
                "the release has a volume instead of `{path}`. Only a safe update copies the files there, and it sets \
                 aside what that volume has already"
            )
        } else if !path.is_in_image() && has_only_images(wanted) && !has_only_images(running) {
            format!(
                "the release runs only images, which do not see `{path}`. The data stays: \
                 `pm service export {application} {}` reads it",
                common::application::keep::SERVICE
            )
        } else if !path.is_in(wanted.kept_paths()) {
            format!(
                "the release no longer keeps `{path}`. The data stays: `pm keep {application} {}` brings it back",
                path_argument(&name)
            )
        } else if sql_database(running).is_none()
            && let Some(database) = sql_database(wanted)
            && SQLITE_EXTENSIONS.iter().any(|ending| name.ends_with(ending))
        {
            format!(
                "the application may use `{}` instead of `{path}`, whose data is not copied. \
                 Once the file is unused, stop keeping it: see `pm keep --help`",
                database.name
            )
        } else {
            continue;
        };
        effects.push(effect(Part::KeptPath, &name, Risk::LosesData, text));
    }
    effects
}

fn endangered_volumes(running: &Definition, wanted: &Definition, application: &str) -> Vec<Effect> {
    let mut effects = Vec::new();

    // Inserting a name reports each unused volume only once, even if several types mount it.
    let mut names: BTreeSet<_> = volumes(wanted).map(|volume| &volume.name).collect();
    for Volume { name, path, .. } in volumes(running).filter(|volume| names.insert(&volume.name)) {
        let text = format!(
            "the volume `{name}` at {path} is no longer used. Its files stay: \
             name it as before, or read them with `pm service export {application} {VOLUMES}`"
        );
        effects.push(effect(Part::Volume, name, Risk::LosesData, text));
    }

    for spec in wanted.types().filter(|spec| spec.runtime.image().is_some_and(|image| !image.volumes.is_empty())) {
        let instances_max = |definition: &Definition| {
            let scale = definition.instance_type(&spec.name).and_then(|instance_type| instance_type.scale.as_ref());
            scale.map(|scale| scale.max).max(definition.quantities.get(&spec.name).copied()).unwrap_or_default()
        };
        if instances_max(running) <= 1 && instances_max(wanted) > 1 {
            let text = format!(
                "several instances of `{}` write to the same volumes, which destroys the data of a database server",
                spec.name
            );
            effects.push(effect(Part::Quantity, spec.name.as_str(), Risk::LosesData, text));
        }
    }

    effects
}
