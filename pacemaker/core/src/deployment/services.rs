//! The databases that the files of a project name, such as a compose file.
//!
//! Only an application that has never run gets them. A running one has its data somewhere already, and a new
//! `DATABASE_URL` would hide it.

use std::path::Path;

use common::api::applications::SuggestedService;
use common::application::ServiceSpec;
use common::application::keep::KeptPath;
use common::credentials::default_variables;
use common::id::ServiceName;
use common::manifest::service;
use common::protocol::Feature;
use common::suggestions::{LINK_MEDIA, MEDIA, SERVICES_KEY};

use super::draft::Draft;

impl Draft<'_> {
    /// Adds the suggested services that a new application lacks, and gives the release all services of the definition.
    pub(super) fn add_services(&mut self) {
        if !self.state.supports(Feature::Services) {
            return;
        }
        let suggested = self.request.options.suggested_services.iter();
        let missing: Vec<_> = suggested.filter(|service| self.lacks(service)).collect();
        for SuggestedService { name, plugin, env, version } in missing {
            let title = service::database(plugin.as_str()).map_or(plugin.as_str(), |database| database.title);
            let env = env.iter().map(|(name, template)| (name.to_string(), template.clone()));
            let mut service = ServiceSpec::new(name.clone(), plugin.clone());
            service.env = env.collect();
            if self.state.supports(Feature::Toolchains) {
                service.version = *version;
            }
            let message = if self.application.current.or(self.application.previous).is_some() {
                format!(
                    "the project's files name a {title}, which this application does not have: `pm service create {} {name} --plugin {plugin}` adds an empty one",
                    self.typed()
                )
            } else if let Err(rejection) = self.state.check_service(&self.request.workspace, None, &service) {
                format!("the project needs a {title}, but gets none: {rejection}")
            } else {
                self.wanted.services.push(service);
                format!("adding the service `{name}`, a {title}")
            };
            self.notice(SERVICES_KEY, message);
        }
        self.spec.add_services(&self.wanted.services);
    }

    /// True unless the application has a service of this name or kind, or a setting that leads to a database elsewhere.
    fn lacks(&self, suggested: &SuggestedService) -> bool {
        let (application, plugin) = (&self.application, suggested.plugin.as_str());
        let has_service = application.attached.iter().chain(&application.services).any(|own| {
            let kind = self.state.kind_of(application.id, own);
            let kind = kind.as_ref().unwrap_or(&own.plugin).as_str();
            own.name == suggested.name || service::server(kind).is_some_and(|server| server.shared == plugin)
        });
        let has_setting = self.wanted.variables.keys().any(|key| {
            let name = key.split_once('/').map_or(key.as_str(), |(_, name)| name);
            let mut env = suggested.env.iter();
            let template = env.find_map(|(own, template)| (own.as_str() == name).then_some(template));
            template.is_some_and(|template| template.contains("{hostname}") || template.contains("{url}"))
                || default_variables(plugin).any(|usual| usual == name)
        });
        !has_service && !has_setting
    }

    /// Puts the uploads of a new 30loops application on shared storage, if there is any. Its startup commands link to
    /// it. Returns the suggested paths that are left to keep.
    pub(super) fn share_media(&mut self) -> Vec<KeptPath> {
        let mut paths = self.request.content.suggested_keep.clone();
        let is_media = |path: &KeptPath| path.path() == Path::new(MEDIA);
        let scripts = self.spec.instance_types.iter().flat_map(|spec| &spec.startup);
        let is_linked = scripts.flat_map(|script| &script.commands).any(|command| command == LINK_MEDIA);
        if !is_linked || !paths.iter().any(is_media) || self.request.options.source.settings_of().is_some() {
            return paths;
        }
        let is_shared = |services: &[ServiceSpec]| services.iter().any(|service| service.name.as_str() == MEDIA);
        let is_new = self.application.versions.is_empty() && self.wanted.keep.is_empty();
        if is_new && !is_shared(&self.wanted.services) {
            let offer = self.state.shared_storage_for(&self.request.workspace);
            let service = offer.zip(ServiceName::parse(MEDIA).ok());
            self.wanted.services.extend(service.map(|(plugin, name)| ServiceSpec::new(name, plugin)));
        }
        if is_shared(&self.wanted.services) {
            paths.retain(|path| !is_media(path));
        }
        paths
    }
}
