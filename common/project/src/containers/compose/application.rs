//! A compose file as one application, whose services become types with images.
//!
//! ```text
//! document, scope ─► templates ─► secrets ─► databases ─► sites ─► each service: process, mounts, commands,
//!                                                                  environment, network
//! ```

use std::cell::RefCell;
use std::collections::BTreeSet;

use common::application::image::Capability;
use common::application::image::interpolation::names;
use common::manifest::tree::Node;

use super::document::Document;
use super::mounts::{inline_template, warn_nested};
use super::scope::{ENV_FILE, FILE_LIST, Scope};
use super::service::Service;
use super::templates::Template;
use super::translation::{Replacements, Translation};
use super::{FILES, environment, secrets, templates};
use crate::plan::draft::{Draft, Program, check_names};
use crate::{Existing, Source, Unknown};

/// The most services: as many as a manifest has types.
const SERVICES_MAX: usize = 100;

/// The user's choices for a compose file, and the application that it was deployed as.
#[derive(Clone, Copy, Debug, Default)]
pub struct ComposeOptions<'a> {
    /// The public services, each as `SERVICE` or `SERVICE:PORT`; `none` for none.
    pub public: &'a [String],
    /// The profiles to enable.
    pub profiles: &'a [String],
    /// The existing parts of the application, if they are known.
    pub existing: Option<&'a Existing>,
    /// True if the cluster fills images and lists of arguments from the settings. Otherwise, `.env` fills them here.
    pub follows_settings: bool,
}

/// The draft for the compose file of a project.
pub(crate) fn draft(name: &str, source: &Source<'_>) -> Result<Draft, Unknown> {
    let file = FILES.iter().find(|file| source.has(file));
    let file = file.ok_or_else(|| Unknown("there is no compose file".to_owned()))?;
    let mut draft = Draft::new(name);
    let mut translation = Translation::read(file, source, &mut draft)?;
    let (managed, replaced) = translation.replace_databases(&mut draft)?;
    translation.left_out.extend(managed);
    translation.replaced = replaced;
    translation.sites = translation.choose_sites(&mut draft)?;
    translation.add_processes(&mut draft)?;
    if draft.processes.is_empty() {
        return Err(Unknown(format!("{file}:1: there is no service to run")));
    }
    // Commands run in the first type by default.
    draft.processes.sort_by_key(|process| (process.is_worker, process.keys.contains_key("public")));
    for other in source.paths.iter().filter(|path| path.contains("compose.override.") && !path.contains('/')) {
        if translation.scope.value(FILE_LIST).is_none() {
            draft.notice(format!(
                "{other} is not read, because it is usually for development: COMPOSE_FILE={file}:{other} in {ENV_FILE} adds it"
            ));
        }
    }
    check_names(&draft)?;
    Ok(draft)
}

impl<'a> Translation<'a> {
    fn read(file: &str, source: &'a Source<'a>, draft: &mut Draft) -> Result<Self, Unknown> {
        let mut scope = Scope::read(&draft.name, source)?;
        let mut document = Document::read(file, source, &mut scope)?;
        if document.services.len() > SERVICES_MAX {
            return Err(Unknown(format!("{file}:1: there are more than {SERVICES_MAX} services")));
        }
        for service in &mut document.services {
            service.environment = environment::declared(service, &scope);
        }
        let mut types = source.running_types();
        let is_shared = !source.supports(Capability::Compose) || types.any(|one| one.shares_variables);
        let mut template = Template::default();
        if !is_shared {
            template = templates::read(file, source, &mut document.services, &mut scope)?;
            let resources = document.services.iter().flat_map(|service| {
                ["configs", "secrets"]
                    .into_iter()
                    .flat_map(|kind| service.items(kind).map(move |(_, node)| (kind, node)))
            });
            let files = resources.filter_map(|(kind, node)| {
                inline_template(document.resource(kind, node.get("source").unwrap_or(node).text()?)?.1)
            });
            let files: Vec<String> = files.collect();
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
            is_shared,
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
        self.source.compose.follows_settings && !self.is_shared
    }

    /// The services that become types.
    pub(super) fn running(&self) -> impl Iterator<Item = &Service> {
        let all = self.document.services.iter();
        all.filter(|service| !self.left_out.contains(&service.name))
    }

    /// The services of profiles that are not enabled. Unless profiles are named, those that run stay.
    fn disabled_services(&self, draft: &mut Draft) -> Vec<String> {
        let options = &self.source.compose;
        let listed = self.scope.value("COMPOSE_PROFILES").filter(|_| options.profiles.is_empty());
        let listed = listed.iter().flat_map(|all| all.split(',')).map(str::trim);
        let enabled = Vec::from_iter(options.profiles.iter().map(String::as_str).chain(listed));
        let mut disabled = Vec::new();
        for service in &self.document.services {
            let profiles: Vec<&str> = service.items("profiles").filter_map(|(_, node)| Node::text(node)).collect();
            let is_running = options.existing.is_some_and(|one| {
                one.types.contains_key(&service.label()) || one.databases.contains(&service.label())
            });
            let is_enabled = profiles.contains(&"")
                || enabled.iter().any(|one| *one == "*" || profiles.contains(one))
                || enabled.is_empty() && is_running;
            if let Some(profile) = profiles.first().filter(|_| !is_enabled) {
                draft.notice(format!(
                    "{}: `{}` is left out: `--compose-profile {profile}` adds it",
                    service.cause, service.name
                ));
                disabled.push(service.name.clone());
            }
        }
        disabled
    }

    fn add_processes(&self, draft: &mut Draft) -> Result<(), Unknown> {
        let mut all = Vec::new();
        for service in self.running() {
            self.check_keys(service, draft)?;
            all.push((service, self.mounts(service, draft)?));
        }
        warn_nested(&all, draft);
        let mut used = BTreeSet::new();
        for (service, mounts) in all {
            let (mut process, mut keys) = self.process(service, mounts)?;
            self.add_commands(service, &mut keys, draft)?;
            self.add_variables(service, (&mut process, &mut keys), draft)?;
            self.connect(service, (&mut process, &mut keys), draft)?;
            used.extend(self.record_settings(&process, &keys, draft));
            process.program = Program::Image(keys);
            draft.processes.push(process);
        }
        self.unset.take().into_iter().for_each(|text| draft.warn(text));
        if self.follows_settings() {
            self.scope.record_visible(&mut draft.settings);
        }
        // A `git push` has no `.env`, but must deploy the same files.
        if let Some(files) = self.scope.local.get(FILE_LIST) {
            draft.settings.share(FILE_LIST, files);
        }
        draft.settings.plain.insert(FILE_LIST.to_owned());
        secrets::add_to_manifest(&used, &self.scope, draft);
        let networks =
            |service: &Service| service.pairs(&["networks"]).into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>();
        if self.running().any(|one| {
            self.running().any(|other| networks(one) != networks(other) && networks(one).is_disjoint(&networks(other)))
        }) {
            draft.notice("all services reach each other, even those on different `networks`");
        }
        Ok(())
    }

    /// A text with the values of its variables, for a key that the cluster does not fill.
    pub(super) fn literal(&self, template: &str, cause: &str) -> Result<String, Unknown> {
        let filled = self.scope.fill_visible(template);
        if let Some(name) = names(template).iter().find(|name| self.scope.is_hidden(name)) {
            return Err(Unknown(format!(
                "{cause} would show the secret `{name}` to everyone who sees the application, or needs a value that only the cluster has: pass it under `environment`"
            )));
        }
        for name in &filled.missing {
            let text = format!("{cause} uses `{name}`, which {ENV_FILE} does not set, so it is empty");
            self.unset.borrow_mut().push(text);
        }
        match filled.required.first() {
            Some(name) => Err(Unknown(format!("{cause} requires `{name}`: set it in {ENV_FILE}"))),
            None => Ok(filled.text),
        }
    }
}
