//! Converts between definitions and the documents of `pm export` and `pm apply`.

use std::collections::{BTreeMap, BTreeSet};

use common::api::applications::SuggestedService;
use common::api::definitions::Stopped;
use common::api::documents::{ApplicationDocument, ServiceDocument};
use common::application::{CronKey, CronSpec, InstanceTypeSpec, ServiceSpec};
use common::id::ServiceName;
use common::manifest::added_cron::NewCron;
use common::manifest::service::{ATTACHED, FILESYSTEM, PARAMETERS};
use common::previews::PreviewOptions;
use pacemaker_core::command::Rejection;
use pacemaker_core::definition::invalid;
use pacemaker_core::definition::operations::{merge, union};
use pacemaker_core::records::definitions::{Definition, Previews, Variables};
use pacemaker_core::records::rules::AccessRules;
use pacemaker_core::records::settings::Value;
use pacemaker_core::text::truncate_message;

use crate::definition::{compile, is_secret};
use crate::routes::primary_domains::with_primary_domains;

/// The treatment of what a document does not mention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unmentioned {
    /// It stays.
    Keep,
    /// Anything that the document omits is removed.
    Prune,
}

/// The definition without its secrets. The code and the images are left out too, because applying the document later
/// would undo the deployments since the export.
pub fn export(definition: Definition) -> ApplicationDocument {
    let Definition {
        code: _,
        overrides,
        variables,
        quantities,
        services,
        keep,
        domains,
        access,
        // Maintenance lasts minutes, so a file should neither begin nor end it.
        maintenance: _,
        error_pages,
        crons,
        drains,
        channels,
        repository,
        previews,
        stopped,
    } = definition;

    let (variables, secrets) = export_variables(variables);
    let (preview_variables, preview_secrets) = export_variables(previews.variables);
    ApplicationDocument {
        code: None,
        images: BTreeMap::new(),
        set: overrides,
        variables,
        secrets,
        quantities,
        services: services.iter().map(|service| (service.name.clone(), export_service(service))).collect(),
        keep,
        domains,
        allow: access.networks,
        login: access.login.then_some(true),
        passwords: access.passwords.into_keys().collect(),
        blocked: access.blocked,
        open_paths: access.open_paths,
        preflights: access.preflights.then_some(true),
        error_pages,
        crons: crons.iter().map(|(key, spec)| export_cron(key, spec)).collect(),
        log_drains: drains.into_iter().map(|(receiver, _)| receiver).collect(),
        channels: channels.into_iter().map(|channel| channel.receiver).collect(),
        repository: repository.map(|repository| repository.url),
        preview_variables,
        preview_secrets,
        preview_scrub: previews.scrub,
        preview_options: Some(previews.options).filter(|options| *options != PreviewOptions::default()),
        stopped: stopped.filter(|stopped| *stopped <= Stopped::Background),
    }
}

/// The definition that a document asks for. If the application has no code, the caller has looked it up.
///
/// # Errors
/// If a value is not valid, or the document names other code, or a secret that the application lacks.
pub fn applied(
    mut definition: Definition,
    document: ApplicationDocument,
    unmentioned: Unmentioned,
) -> Result<Definition, Rejection> {
    check_document(&definition, &document)?;

    let mut crons = BTreeMap::new();
    for cron in &document.crons {
        let (key, spec) = import_cron(&definition, cron)?;
        crons.insert(key, spec);
    }

    // A blank definition checks and normalizes the keys.
    let mut overridden = Definition::default();
    for (instance_type, values) in &document.set {
        for (key, value) in values {
            compile::set_key(&mut overridden, instance_type, key, Some(value))?;
        }
    }

    let before = definition.clone();
    if unmentioned == Unmentioned::Prune {
        definition = pruned(definition, &document);
    }
    for (instance_type, values) in overridden.overrides {
        definition.overrides.entry(instance_type).or_default().extend(values);
    }
    for (instance_type, image) in &document.images {
        if before.instance_type(instance_type).and_then(InstanceTypeSpec::image_reference) != Some(image) {
            compile::set_image(&mut definition, instance_type, image)?;
        }
    }
    for (name, service) in document.services {
        import_service(&mut definition, name, service, unmentioned)?;
    }

    Ok(Definition {
        code: definition.code,
        overrides: definition.overrides,
        variables: import_variables(definition.variables, document.variables),
        quantities: merge(definition.quantities, document.quantities),
        services: definition.services,
        keep: union(definition.keep, document.keep),
        domains: with_primary_domains(&before, merge(definition.domains, document.domains)),
        access: AccessRules {
            networks: union(definition.access.networks, document.allow),
            passwords: definition.access.passwords,
            login: document.login.unwrap_or(definition.access.login),
            blocked: union(definition.access.blocked, document.blocked),
            open_paths: union(definition.access.open_paths, document.open_paths),
            preflights: document.preflights.unwrap_or(definition.access.preflights),
        },
        maintenance: definition.maintenance,
        error_pages: merge(definition.error_pages, document.error_pages),
        crons: merge(definition.crons, crons),
        drains: definition.drains,
        channels: definition.channels,
        repository: definition.repository,
        previews: Previews {
            variables: import_variables(definition.previews.variables, document.preview_variables),
            scrub: document.preview_scrub.or(definition.previews.scrub),
            options: document.preview_options.unwrap_or(definition.previews.options),
        },
        stopped: document.stopped.or(definition.stopped),
    })
}

/// Removes everything that a document can specify. Secrets and the like stay if the document names them.
fn pruned(mut definition: Definition, document: &ApplicationDocument) -> Definition {
    definition.variables.retain(|key, _| document.secrets.contains(key));
    definition.previews.variables.retain(|key, _| document.preview_secrets.contains(key));
    definition.services.retain(|service| document.services.contains_key(&service.name));
    definition.access.passwords.retain(|user, _| document.passwords.contains(user));
    definition.drains.retain(|(receiver, _)| document.log_drains.contains(receiver));
    definition.channels.retain(|channel| document.channels.contains(&channel.receiver));

    Definition {
        code: definition.code,
        overrides: BTreeMap::new(),
        variables: definition.variables,
        quantities: definition.quantities,
        services: definition.services,
        keep: Vec::new(),
        domains: BTreeMap::new(),
        access: AccessRules { passwords: definition.access.passwords, ..AccessRules::default() },
        maintenance: definition.maintenance,
        error_pages: BTreeMap::new(),
        crons: BTreeMap::new(),
        drains: definition.drains,
        channels: definition.channels,
        repository: if document.repository.is_some() { definition.repository } else { None },
        previews: Previews { variables: definition.previews.variables, ..Previews::default() },
        stopped: None,
    }
}

fn check_document(definition: &Definition, document: &ApplicationDocument) -> Result<(), Rejection> {
    if let (Some(named), Some(running)) = (&document.code, &definition.code)
        && *named != running.id()
    {
        return Err(invalid(
            "the file names code that is not running, so it is probably out of date. Remove `code` and `images` from \
             it. To return to earlier code, use `pm rollback`",
        ));
    }
    if definition.code.is_none() && !document.quantities.is_empty() {
        return Err(invalid(
            "it has no release to scale yet. Apply the file without `quantities`, deploy, and then apply all of it",
        ));
    }
    if document.stopped > Some(Stopped::Background) {
        return Err(invalid("`stopped` is either `all` or `background`"));
    }
    if let Some(name) =
        document.variables.keys().find(|key| definition.variables.get(*key).is_some_and(Value::is_declared_secret))
    {
        return Err(invalid(format!("`{name}` is a secret: list it under `secrets`, or unset it first")));
    }

    let changed_domains =
        document.domains.iter().filter(|(name, domain)| definition.domains.get(*name) != Some(domain));
    let types = document.set.keys().filter(|instance_type| !definition.overrides.contains_key(instance_type));
    types
        .chain(document.quantities.keys())
        .chain(changed_domains.map(|(_, domain)| &domain.instance_type))
        .try_for_each(|instance_type| compile::check_type(definition, instance_type))?;

    // A document only names what contains a secret, so the application must have it already.
    let present = export(definition.clone());
    let repository = BTreeSet::from_iter(document.repository.clone());
    let named = [
        (&document.secrets, definition.variables.keys().cloned().collect(), "env set"),
        (&document.preview_secrets, definition.previews.variables.keys().cloned().collect(), "repository previews"),
        (&document.passwords, present.passwords, "route access password"),
        (&document.log_drains, present.log_drains, "app log-drain add"),
        (&document.channels, present.channels, "notify add"),
        (&repository, BTreeSet::from_iter(present.repository), "repository connect"),
    ];
    let missing = named.iter().flat_map(|(wanted, existing, verb)| {
        wanted.difference(existing).map(move |name| format!("`{name}` (`pm {verb}`)"))
    });
    let missing = missing.collect::<Vec<_>>().join(", ");

    if missing.is_empty() {
        return Ok(());
    }
    Err(invalid(truncate_message(&format!(
        "the file has no secrets, so add these first, or leave them out: {missing}"
    ))))
}

fn import_service(
    definition: &mut Definition,
    name: ServiceName,
    document: ServiceDocument,
    unmentioned: Unmentioned,
) -> Result<(), Rejection> {
    let env: BTreeMap<String, String> =
        document.env.iter().map(|(name, template)| (name.to_string(), template.clone())).collect();
    match definition.services.iter_mut().find(|service| service.name == name) {
        Some(existing) if export_service(existing) == document => {}
        Some(existing) if existing.plugin == document.plugin => {
            if unmentioned == Unmentioned::Prune {
                existing.env.clear();
                existing.extensions.clear();
            }
            existing.env.extend(env);
            existing.extensions = union(std::mem::take(&mut existing.extensions), document.extensions);
        }
        Some(existing) => {
            return Err(invalid(format!(
                "`{name}` is a `{}`: choose another name for the new service",
                existing.plugin
            )));
        }
        None if [ATTACHED, PARAMETERS, FILESYSTEM].contains(&document.plugin.as_str()) => {
            return Err(invalid(format!(
                "a file cannot add `{name}`: use `pm service attach`, `pm keep` or the manifest"
            )));
        }
        None => definition.services.push(ServiceSpec {
            env,
            extensions: document.extensions,
            ..ServiceSpec::new(name, document.plugin)
        }),
    }
    Ok(())
}

fn import_cron(definition: &Definition, cron: &NewCron) -> Result<(CronKey, CronSpec), Rejection> {
    if let Some((key, spec)) = definition.crons.iter().find(|(key, spec)| export_cron(key, spec) == *cron) {
        return Ok((key.clone(), spec.clone()));
    }

    let refusal = |reason: &str| invalid(format!("cron `{:.64}`: {reason}", cron.name));
    let spec = cron.spec().map_err(|error| refusal(&error.to_string()))?;
    if spec.uri.ends_with(HIDDEN_QUERY) {
        return Err(refusal("write the query of its `uri`, which is not exported"));
    }

    let instance_type = cron.instance_type.clone().ok_or_else(|| refusal("`instance_type` is missing"))?;
    compile::check_type(definition, &instance_type)?;
    Ok((CronKey { instance_type, name: spec.name.clone() }, spec))
}

/// The replacement for the query of a cron, which may contain a key.
const HIDDEN_QUERY: &str = "?...";

fn export_cron(key: &CronKey, spec: &CronSpec) -> NewCron {
    let uri = spec.uri.split_once('?').map_or_else(|| spec.uri.clone(), |(path, _)| format!("{path}{HIDDEN_QUERY}"));
    NewCron {
        name: key.name.to_string(),
        runspec: spec.runspec.to_string(),
        uri: spec.command.is_none().then_some(uri),
        command: spec.command.clone(),
        instance_type: Some(key.instance_type.clone()),
        timezone: Some(spec.timezone.to_string()),
        timeout: Some(spec.timeout.to_string()),
    }
}

fn export_service(service: &ServiceSpec) -> ServiceDocument {
    // The version only applies to a new server.
    let SuggestedService { plugin, env, extensions, .. } = service.into();
    ServiceDocument { plugin, env, extensions }
}

/// The plain values, and the names of the secrets.
fn export_variables(variables: Variables) -> (BTreeMap<String, String>, BTreeSet<String>) {
    let mut plain = BTreeMap::new();
    let mut secrets = BTreeSet::new();
    for (key, value) in variables {
        let must_hide = is_secret(&key, &value);
        match value {
            Value::Plain(text) if !must_hide => {
                plain.insert(key, text);
            }
            Value::Plain(_) | Value::Secret(_) => {
                secrets.insert(key);
            }
        }
    }
    (plain, secrets)
}

fn import_variables(existing: Variables, plain: BTreeMap<String, String>) -> Variables {
    merge(existing, plain.into_iter().map(|(key, text)| (key, Value::Plain(text))).collect())
}
