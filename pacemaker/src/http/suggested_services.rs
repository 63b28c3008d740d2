//! Databases that the files of a project name, such as a compose file.
//!
//! Only an application without a current version gets them. A running one has its data somewhere already, and a new
//! `DATABASE_URL` would hide it.

use std::path::Path;

use common::api::applications::SuggestedService;
use common::application::keep::KeptPath;
use common::application::{ServiceSpec, VersionSpec};
use common::credentials::default_variables;
use common::id::{ServiceName, WorkspaceStub};
use common::manifest::{Notice, service};
use common::secret::Hidden;
use common::suggestions::{
    LINK_MEDIA, MEDIA, SERVICE_VARIABLES_MAX_BYTES, SERVICES_KEY, SERVICES_MAX,
};
use pacemaker_core::State;
use pacemaker_core::command::{AddService, Command};

use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::error::{ApiResult, Failure};

/// A release that is about to be deployed, and its workspace.
#[derive(Clone, Copy)]
pub(super) struct NewRelease<'a> {
    pub(super) workspace: &'a WorkspaceStub,
    pub(super) spec: &'a VersionSpec,
}

/// Adds the services that a new application lacks, and says what was decided.
pub(super) async fn add_suggested(
    api: &Api,
    caller: &Caller,
    NewRelease { workspace, spec }: NewRelease<'_>,
    suggested: Vec<SuggestedService>,
) -> ApiResult<Vec<Notice>> {
    check_size(&suggested)?;
    let (missing, is_running) = api.read(|state| {
        let missing = suggested
            .into_iter()
            .filter(|service| is_missing(state, workspace, spec, service));
        let application = state.deployed_to(workspace, &spec.application);
        (
            missing.collect::<Vec<_>>(),
            application.is_some_and(|one| one.current.or(one.previous).is_some()),
        )
    });
    let mut notices = Vec::new();
    for SuggestedService { name, plugin, env } in missing {
        let title = service::database(plugin.as_str())
            .map_or(plugin.as_str(), |database| database.title)
            .to_owned();
        let service = ServiceSpec {
            name: name.clone(),
            plugin: plugin.clone(),
            parameters: Hidden::default(),
            env: env
                .into_iter()
                .map(|(name, template)| (name.to_string(), template))
                .collect(),
            extensions: Vec::new(),
            standby: false,
        };
        let offered = api.read(|state| state.check_service(workspace, None, &service));
        let message = if is_running {
            format!(
                "the project's files name a {title}, which this application does not have: `pm service create {} {name} --plugin {plugin}` adds an empty one",
                spec.application
            )
        } else if let Err(rejection) = offered {
            format!(
                "the project needs a {title}, but gets none: {}",
                rejection.message
            )
        } else {
            let application = spec.application.clone();
            add(
                api,
                caller,
                AddService {
                    workspace: workspace.clone(),
                    application,
                    service,
                },
            )
            .await?;
            format!("added the service `{name}`, a {title}")
        };
        notices.push(Notice {
            line: 1,
            path: SERVICES_KEY.to_owned(),
            message,
        });
    }
    Ok(notices)
}

fn check_size(suggested: &[SuggestedService]) -> ApiResult<()> {
    let variables = suggested.iter().flat_map(|service| &service.env);
    let bytes: usize = variables
        .map(|(name, template)| name.as_str().len() + template.len())
        .sum();
    if suggested.len() > SERVICES_MAX || bytes > SERVICE_VARIABLES_MAX_BYTES {
        let reason = format!(
            "At most {SERVICES_MAX} services can be suggested, with {SERVICE_VARIABLES_MAX_BYTES} bytes of variables."
        );
        return Err(Failure::bad_request("limit_exceeded", reason));
    }
    Ok(())
}

/// True unless the application has a service of this name or kind, or a setting that leads to a database elsewhere.
fn is_missing(
    state: &State,
    workspace: &WorkspaceStub,
    spec: &VersionSpec,
    suggested: &SuggestedService,
) -> bool {
    let Some(application) = state.deployed_to(workspace, &spec.application) else {
        return true;
    };
    let plugin = suggested.plugin.as_str();
    // An attempt that was refused, usually because its package had not been uploaded yet, has added it already.
    let attached = application.attached.iter();
    let has_service = attached
        .filter(|own| application.current.is_some() || SuggestedService::from(*own) != *suggested)
        .chain(&application.services)
        .any(|own| {
            let kind = state.kind_of(application.id, own);
            let kind = kind.as_ref().unwrap_or(&own.plugin).as_str();
            own.name == suggested.name
                || service::server(kind).is_some_and(|server| server.shared == plugin)
        });
    let has_setting =
        application.settings().iter().any(|(_, name, _)| {
            suggested.env.get(name).is_some_and(|template| {
                template.contains("{hostname}") || template.contains("{url}")
            }) || default_variables(plugin).any(|usual| usual == name.as_str())
        });
    !has_service && !has_setting
}

/// Puts the uploads of a new 30loops application on shared storage, if there is any. Its startup commands link to it.
/// Returns the suggested paths that are left to keep.
pub(super) async fn share_media(
    api: &Api,
    caller: &Caller,
    NewRelease { workspace, spec }: NewRelease<'_>,
    suggested: &[KeptPath],
) -> ApiResult<Vec<KeptPath>> {
    let (media, others): (Vec<_>, Vec<_>) = suggested
        .iter()
        .cloned()
        .partition(|path| path.path() == Path::new(MEDIA));
    let mut commands = spec
        .instance_types
        .iter()
        .flat_map(|one| &one.startup)
        .flat_map(|script| &script.commands);
    let (offer, is_new, is_shared) = api.read(|state| {
        let application = state.deployed_to(workspace, &spec.application);
        let is_shared = application.is_some_and(|one| {
            one.attached
                .iter()
                .any(|service| service.name.as_str() == MEDIA)
        });
        let is_kept =
            application.is_some_and(|one| !one.versions.is_empty() || !one.keep.is_empty());
        (state.shared_storage_for(workspace), !is_kept, is_shared)
    });
    let service = offer
        .zip(ServiceName::parse(MEDIA).ok())
        .filter(|_| is_new && !is_shared);
    if media.is_empty() || !commands.any(|command| command == LINK_MEDIA) {
        return Ok(suggested.to_vec());
    }
    let Some((plugin, name)) = service else {
        return Ok(if is_shared {
            others
        } else {
            suggested.to_vec()
        });
    };
    let service = ServiceSpec {
        name,
        plugin,
        parameters: Hidden::default(),
        env: [].into(),
        extensions: Vec::new(),
        standby: false,
    };
    add(
        api,
        caller,
        AddService {
            workspace: workspace.clone(),
            application: spec.application.clone(),
            service,
        },
    )
    .await?;
    Ok(others)
}

/// Adds a service before a deployment.
pub(super) async fn add(api: &Api, caller: &Caller, service: AddService) -> ApiResult<()> {
    let key = random_key().ok_or_else(|| {
        let reason = std::io::Error::other("could not generate random bytes");
        Failure::internal("adding a service", &reason)
    })?;
    let command = Command::AddService(service).with_key(key);
    api.propose(command.with_author(caller.author()))
        .await
        .map(drop)
}
