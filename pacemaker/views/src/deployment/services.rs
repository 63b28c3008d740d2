//! The databases that the files of a project name, such as a compose file.
//!
//! Only an application that has never run gets them. A running application has its data somewhere already, and a new
//! `DATABASE_URL` would hide that data.

use std::path::Path;

use common::api::applications::SuggestedService;
use common::application::ServiceSpec;
use common::application::keep::KeptPath;
use common::credentials::default_variables;
use common::id::{PluginName, ServiceName};
use common::manifest::service;
use common::suggestions::{LINK_MEDIA, MEDIA, QUEUE_SERVICE, SERVICES_KEY};
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::lookups::services::check_offered_service;

use crate::deployment::draft::Draft;
use crate::services;

/// Adds the suggested services that a new application lacks, and gives the release all services of the definition.
pub(super) fn add_services(draft: &mut Draft<'_>) {
    let missing: Vec<_> =
        draft.request.options.suggested_services.iter().filter(|service| lacks_service(draft, service)).collect();
    for SuggestedService { name, plugin, env, version, extensions } in missing {
        let title = service::database(plugin.as_str()).map_or(plugin.as_str(), |database| database.title);
        let plugin = managed_plugin_of_queue(draft, name, plugin).unwrap_or_else(|| plugin.clone());
        let mut service = ServiceSpec::new(name.clone(), plugin.clone());
        service.env = env.iter().map(|(name, template)| (name.to_string(), template.clone())).collect();
        service.version = *version;
        service.extensions.clone_from(extensions);

        let has_run = draft.application.current.is_some() || draft.application.previous.is_some();
        let message = if has_run {
            let flags: String = extensions.iter().flat_map(|extension| [" --extension ", extension.as_str()]).collect();
            format!(
                "the project's files name a {title}, which this application does not have: \
                 `pm service create {} {name} --plugin {plugin}{flags}` adds an empty one",
                draft.application_argument()
            )
        } else if let Err(rejection) = check_offered_service(draft.state, &draft.request.workspace, None, &service) {
            format!("the project needs a {title}, but gets none: {rejection}")
        } else {
            draft.wanted.services.push(service);
            format!("adding the service `{name}`, a {title}")
        };
        draft.add_notice(SERVICES_KEY, message);
    }

    draft.spec.add_services(&draft.wanted.services);
}

/// The plugin for a queue whose Redis would otherwise be on an offered server. Such a server allows only keys with the
/// application's prefix, which workers do not use.
fn managed_plugin_of_queue(draft: &Draft<'_>, name: &ServiceName, plugin: &PluginName) -> Option<PluginName> {
    let is_queue = name.as_str() == QUEUE_SERVICE && plugin.as_str() == service::REDIS;
    if !is_queue || !draft.state.offers().contains_key(plugin) {
        return None;
    }

    PluginName::parse(service::server(service::REDIS)?.managed).ok()
}

/// True unless the application has a service of this name or kind, or a setting that points to an external
/// database.
fn lacks_service(draft: &Draft<'_>, suggested: &SuggestedService) -> bool {
    let application = &draft.application;
    let plugin = suggested.plugin.as_str();

    let has_service = application.attached.iter().chain(&application.services).any(|service| {
        let kind = service_kinds::kind_of(draft.state, application.id, service);
        let kind = kind.as_ref().unwrap_or(&service.plugin).as_str();
        service.name == suggested.name || service::server(kind).is_some_and(|server| server.shared == plugin)
    });

    let has_setting = draft.wanted.variables.keys().any(|key| {
        let name = key.split_once('/').map_or(key.as_str(), |(_, name)| name);
        let template =
            suggested.env.iter().find_map(|(variable, template)| (variable.as_str() == name).then_some(template));
        template.is_some_and(|template| template.contains("{hostname}") || template.contains("{url}"))
            || default_variables(plugin).any(|variable| variable == name)
    });

    !has_service && !has_setting
}

/// Puts the uploads of a new 30loops application on shared storage, if there is any. The application's startup
/// commands link to that storage. Returns the suggested paths that are left to keep.
pub(super) fn share_media(draft: &mut Draft<'_>) -> Vec<KeptPath> {
    let mut paths = draft.request.content.suggested_keep.clone();
    let is_media = |path: &KeptPath| path.path() == Path::new(MEDIA);
    let scripts = draft.spec.instance_types.iter().flat_map(|spec| &spec.startup);
    let is_linked = scripts.flat_map(|script| &script.commands).any(|command| command == LINK_MEDIA);
    if !is_linked || !paths.iter().any(is_media) || draft.request.options.source.settings_of().is_some() {
        return paths;
    }

    let is_shared = |services: &[ServiceSpec]| services.iter().any(|service| service.name.as_str() == MEDIA);
    let is_new = draft.application.versions.is_empty() && draft.wanted.keep.is_empty();
    if is_new
        && !is_shared(&draft.wanted.services)
        && let Some(plugin) = services::shared_storage_for(draft.state, &draft.request.workspace)
        && let Ok(name) = ServiceName::parse(MEDIA)
    {
        draft.wanted.services.push(ServiceSpec::new(name, plugin));
    }

    if is_shared(&draft.wanted.services) {
        paths.retain(|path| !is_media(path));
    }
    paths
}
