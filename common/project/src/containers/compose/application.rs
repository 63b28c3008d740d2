//! A compose file as one application, whose services become types with images.
//!
//! ```text
//! document, scope ─► templates ─► secrets ─► databases ─► sites ─► each service: process, mounts, commands,
//!                                                                  environment, network
//! ```

use std::cell::RefCell;
use std::collections::BTreeSet;

use common::application::image::interpolation::names;

use super::document::Document;
use super::mounts::{inline_template, warn_nested};
use super::scope::{ENV_FILE, FILE_LIST, PROFILE_LIST, Scope};
use super::service::Service;
use super::templates::Template;
use super::translation::{Replacements, Translation};
use super::{FILES, environment, secrets, templates};
use crate::draft::{Draft, Program, check_names};
use crate::source::{DetectionError, Source};

/// The most services: as many as a manifest has types.
const SERVICES_MAX: usize = 100;

/// The draft for the compose file of a project.
pub(crate) fn draft(name: &str, source: &Source<'_>) -> Result<Draft, DetectionError> {
    let file = FILES
        .iter()
        .find(|file| source.has(file))
        .ok_or_else(|| DetectionError("there is no compose file".to_owned()))?;

    let mut draft = Draft::new(name);
    draft.is_whole_compose = true;
    let mut translation = Translation::read(file, source, &mut draft)?;
    let (managed, replacements) = translation.replace_databases(&mut draft)?;
    translation.left_out.extend(managed);
    translation.replaced = replacements;
    translation.sites = translation.choose_sites(&mut draft)?;
    translation.add_processes(&mut draft)?;
    if draft.processes.is_empty() {
        return Err(DetectionError(format!("{file}:1: there is no service to run")));
    }

    // Commands run in the first type by default.
    draft.processes.sort_by_key(|process| (process.is_worker, process.keys.contains_key("public")));
    for override_file in source.paths.iter().filter(|path| path.contains("compose.override.") && !path.contains('/')) {
        if translation.scope.value(FILE_LIST).is_none() {
            draft.notice(format!(
                "{override_file} is not read, because it is usually for development: \
                 COMPOSE_FILE={file}:{override_file} in {ENV_FILE} adds it"
            ));
        }
    }

    check_names(&draft)?;
    Ok(draft)
}

impl<'a> Translation<'a> {
    fn read(file: &str, source: &'a Source<'a>, draft: &mut Draft) -> Result<Self, DetectionError> {
        let mut scope = Scope::read(&draft.name, source)?;
        let mut document = Document::read(file, source, &mut scope)?;
        if document.services.len() > SERVICES_MAX {
            return Err(DetectionError(format!("{file}:1: there are more than {SERVICES_MAX} services")));
        }

        for service in &mut document.services {
            service.environment = environment::declared(service, &scope);
        }

        let is_shared = source.running_types().any(|running| running.shares_variables);
        let mut template = Template::default();
        if !is_shared {
            template = templates::read(file, source, &mut document.services, &mut scope)?;
            let resources = document.services.iter().flat_map(|service| {
                ["configs", "secrets"]
                    .into_iter()
                    .flat_map(|kind| service.items(kind).map(move |(_, node)| (kind, node)))
            });
            let files: Vec<String> = resources
                .filter_map(|(kind, node)| {
                    inline_template(document.resource(kind, node.get("source").unwrap_or(node).text()?)?.1)
                })
                .collect();
            secrets::generate(&document.services, &files, &mut scope);
            for service in &mut document.services {
                secrets::leave_out_empty(service, &scope);
            }
        }

        let mut translation = Self {
            source,
            document,
            scope,
            template,
            shares_variables: is_shared,
            left_out: Vec::new(),
            replaced: Replacements::new(),
            sites: Vec::new(),
            unset: RefCell::default(),
        };
        translation.left_out = translation.disabled_services(draft);
        Ok(translation)
    }

    /// True if the cluster fills all references in commands and images.
    pub(super) const fn follows_settings(&self) -> bool {
        self.source.compose.follows_settings && !self.shares_variables
    }

    /// The services that become types.
    pub(super) fn running(&self) -> impl Iterator<Item = &Service> {
        self.document.services.iter().filter(|service| !self.left_out.contains(&service.name))
    }

    /// The services of profiles that are not enabled. Unless profiles are named, running services stay enabled.
    fn disabled_services(&self, draft: &mut Draft) -> Vec<String> {
        let options = &self.source.compose;
        let from_variable = if options.profiles.is_empty() { self.scope.value(PROFILE_LIST) } else { None };
        let listed = from_variable.iter().flat_map(|list| list.split(',')).map(str::trim);
        let enabled = Vec::from_iter(options.profiles.iter().cloned().chain(listed.map(str::to_owned)));

        let mut disabled = Vec::new();
        for service in &self.document.services {
            let is_running = service.runs_in(self.source.existing);
            let keeps_running = enabled.is_empty() && is_running;
            let is_enabled = service.is_enabled_by(&enabled) || keeps_running;
            if !is_enabled && let Some(profile) = service.profiles().next() {
                draft.notice(format!(
                    "{}: `{}` is left out: `--compose-profile {profile}` adds it",
                    service.cause, service.name
                ));
                disabled.push(service.name.clone());
            }
        }
        disabled
    }

    fn add_processes(&self, draft: &mut Draft) -> Result<(), DetectionError> {
        let mut services_with_mounts = Vec::new();
        for service in self.running() {
            self.check_keys(service, draft)?;
            services_with_mounts.push((service, self.mounts(service, draft)?));
        }
        warn_nested(&services_with_mounts, draft);

        let mut used_settings = BTreeSet::new();
        for (service, mounts) in services_with_mounts {
            let (mut process, mut keys) = self.process(service, mounts, draft)?;
            self.add_commands(service, &mut keys, draft)?;
            self.add_variables(service, &mut process, &mut keys, draft)?;
            self.connect(service, &mut process, &mut keys, draft)?;
            used_settings.extend(self.record_settings(&process, &keys, draft));
            process.program = Program::Image(keys);
            draft.processes.push(process);
        }
        for warning in self.unset.take() {
            draft.warn(warning);
        }

        if self.follows_settings() {
            self.scope.record_visible(&mut draft.settings);
        }
        // A `git push` has no `.env`, but must deploy the same files.
        if let Some(files) = self.scope.local.get(FILE_LIST) {
            draft.settings.share(FILE_LIST, files);
        }
        draft.settings.plain.insert(FILE_LIST.to_owned());
        secrets::add_to_manifest(&used_settings, &self.scope, draft);

        let networks =
            |service: &Service| service.pairs(&["networks"]).into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>();
        let has_separate_networks = self.running().any(|service| {
            self.running()
                .any(|other| networks(service) != networks(other) && networks(service).is_disjoint(&networks(other)))
        });
        if has_separate_networks {
            draft.notice("all services reach each other, even those on different `networks`");
        }
        Ok(())
    }

    /// Interpolates the variables in `template`, for a key that the cluster does not interpolate.
    pub(super) fn literal(&self, template: &str, cause: &str) -> Result<String, DetectionError> {
        let filled = self.scope.fill_visible(template);
        if let Some(name) = names(template).iter().find(|name| self.scope.is_hidden(name)) {
            return Err(DetectionError(format!(
                "{cause} would show the secret `{name}` to everyone who sees the application, or needs a value that \
                 only the cluster has: pass it under `environment`"
            )));
        }

        for name in &filled.missing {
            let text = format!("{cause} uses `{name}`, which {ENV_FILE} does not set, so it is empty");
            self.unset.borrow_mut().push(text);
        }
        match filled.required.first() {
            Some(name) => Err(DetectionError(format!("{cause} requires `{name}`: set it in {ENV_FILE}"))),
            None => Ok(filled.text),
        }
    }
}
