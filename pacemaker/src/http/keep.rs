//! Kept paths: the endpoint of `pm keep`, and the paths that a deployment keeps in addition to its manifest's.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::keep::{CHANGE, KeepChanged, KeepRequest};
use common::application::keep::{self, KeptPath, SQLITE_EXTENSIONS};
use common::application::{HOME, ServiceSpec, VersionSpec};
use common::assignment::DISK_RESERVE_BYTES;
use common::id::{ApplicationId, NodeId, WorkspaceStub};
use common::manifest::Notice;
use common::manifest::service::{self, MYSQL, POSTGRES};
use common::protocol::ProtocolVersion;
use common::size::ByteSize;
use pacemaker_core::State;
use pacemaker_core::command::{Command, KeepPaths, Outcome};
use pacemaker_core::records::applications::Application;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};
use crate::raft::ProposeError;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&CHANGE, change)]
}

async fn change(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, KeepRequest>,
) -> ApiResult<KeepChanged> {
    let home = api.read(|state| {
        let version = state.applications().get(&call.path)?.current_or_newest()?;
        version.spec.home.clone()
    });
    let has_only_images = api.read(|state| {
        let spec = &state
            .applications()
            .get(&call.path)?
            .current_or_newest()?
            .spec;
        Some(spec.images().count() == spec.instance_types.len())
    });
    if has_only_images == Some(true) && !call.body.remove {
        return Err(refusal(
            "images keep their files in volumes: list the directories under `volumes` in the manifest or the compose file",
        ));
    }
    let parse = |text: &String| KeptPath::parse(text, home.as_deref().unwrap_or(HOME));
    let paths = call.body.paths.iter().map(parse);
    let paths = paths.collect::<Result<Vec<KeptPath>, _>>();
    let command = Command::KeepPaths(KeepPaths {
        application: call.path,
        paths: paths.map_err(|error| refusal(&error.to_string()))?,
        remove: call.body.remove,
    });
    if !call.body.remove {
        check_hearts(&api).await?;
        check_space(&api, Some(call.path)).await?;
    }
    let outcome = api.propose(call.key.once(command)).await?;
    let job = matches!(outcome, Outcome::Job { .. }).then(|| job_started(&outcome, Vec::new()));
    Ok(KeepChanged {
        job: job.transpose()?,
    })
}

fn refusal(reason: &str) -> Failure {
    Failure::unprocessable(
        "invalid",
        "The path cannot be kept.",
        format!("The path cannot be kept: {reason}."),
    )
}

/// The live nodes whose hearts would ignore kept paths, and lose what is written there.
async fn older_hearts(api: &Api) -> ApiResult<Vec<NodeId>> {
    let reports = api.leader.node_reports().await;
    let reports = reports.map_err(|_| ProposeError::NoLeader)?;
    let hearts = reports.hearts.iter();
    let older = hearts.filter(|(_, heart)| heart.report.protocol < ProtocolVersion::THIRD);
    let older = older.map(|(node, _)| *node);
    Ok(api.read(|state| older.filter(|node| !state.is_silent(*node)).collect()))
}

async fn check_hearts(api: &Api) -> ApiResult<()> {
    let older = older_hearts(api).await?;
    older.first().map_or(Ok(()), |node| Err(too_old(*node)))
}

/// Refuses to begin a carry-over whose copy would not fit, because the instances could not start until it does.
async fn check_space(api: &Api, id: Option<ApplicationId>) -> ApiResult<()> {
    let reports = api.leader.node_reports().await;
    let reports = reports.map_err(|_| ProposeError::NoLeader)?;
    let writers = |state: &State| {
        Some(
            state
                .applications()
                .get(&id?)?
                .current_version()?
                .instances
                .clone(),
        )
    };
    let writers = api.read(writers).unwrap_or_default();
    for (node, heart) in &reports.hearts {
        let instances = heart
            .report
            .instances
            .iter()
            .filter(|one| writers.contains(&one.id));
        let unkept = instances
            .flat_map(|one| &one.usage)
            .flat_map(|usage| &usage.unkept);
        let needed: u64 = unkept.map(|files| files.bytes).sum();
        if needed > 0
            && heart.report.load.disk_available < needed.saturating_add(DISK_RESERVE_BYTES)
        {
            return Err(refusal(&format!(
                "a copy of the {} that its instances have written does not fit on node {node}: free some disk space there",
                ByteSize(needed)
            )));
        }
    }
    Ok(())
}

fn too_old(node: NodeId) -> Failure {
    refusal(&format!(
        "node {node} runs an older `pm`, which ignores `keep`: upgrade it first"
    ))
}

/// Refuses to move an application with kept paths to a node that would ignore them.
pub(super) async fn check_move(api: &Api, id: ApplicationId, node: NodeId) -> ApiResult<()> {
    let keeps_paths = api.read(|state| {
        let current = state.applications().get(&id)?.current_version()?;
        Some(!current.spec.keep.is_empty())
    });
    if keeps_paths == Some(true) && older_hearts(api).await?.contains(&node) {
        return Err(too_old(node));
    }
    Ok(())
}

/// The paths with data that `pm` found in a project.
pub(super) struct SuggestedPaths<'a> {
    pub(super) paths: &'a [KeptPath],
    /// True if they go with a database: the project's files name one, or another workspace has both.
    pub(super) has_database: bool,
}

/// Adds the paths of `pm keep` to a new version, and the `suggested` ones unless the application is better off without
/// them. Returns notices about the differences from the current version that its manifest does not show.
pub(super) async fn add_kept_paths(
    api: &Api,
    workspace: &WorkspaceStub,
    spec: &mut VersionSpec,
    suggested: SuggestedPaths<'_>,
) -> ApiResult<Vec<Notice>> {
    let (id, added, current, mut obstacle) = api.read(|state| {
        let application = state.deployed_to(workspace, &spec.application);
        let current = application.and_then(Application::current_version);
        (
            application.map(|one| one.id),
            application.map_or_else(Vec::new, |one| one.keep.clone()),
            current.map_or_else(Vec::new, |one| one.spec.keep.clone()),
            blocker(state, application, spec),
        )
    });
    // What is kept already stays so: its data would vanish otherwise.
    let (known, mut new): (Vec<_>, Vec<_>) = suggested
        .paths
        .iter()
        .cloned()
        .partition(|path| path.is_in(&current));
    let is_new = api.read(|state| state.deployed(id?)).is_none();
    if is_new && suggested.has_database && obstacle == Some(HAS_DATABASE) {
        // No user chose this database, so it is no sign that uploads are stored elsewhere. It only replaces SQLite.
        new.retain(|path| {
            !SQLITE_EXTENSIONS
                .iter()
                .any(|ending| path.to_string().ends_with(ending))
        });
        obstacle = None;
    }
    let result = spec.add_kept_paths(&[added, known].concat());
    result.map_err(|error| refusal(&error.to_string()))?;
    if spec.keep.iter().any(|path| !path.is_in(&current)) {
        check_hearts(api).await?;
    }
    new.retain(|path| !path.is_in(&spec.keep));
    let mut messages = Vec::new();
    if !new.is_empty() {
        messages.push(suggest(api, spec, &new, obstacle).await?);
    }
    if spec.keep.iter().any(|path| !path.is_in(&current)) {
        check_space(api, id).await?;
    }
    let dropped = current.into_iter().filter(|path| !path.is_in(&spec.keep));
    let dropped: Vec<KeptPath> = dropped.collect();
    if !dropped.is_empty() {
        messages.push(format!(
            "this release no longer keeps {}, and starts with the package's files there. The data stays in the service `{}`: `pm keep` with the same paths brings it back",
            keep::describe(&dropped),
            keep::SERVICE
        ));
    }
    let notice = |message| Notice {
        line: 1,
        path: keep::KEY.to_owned(),
        message,
    };
    Ok(messages.into_iter().map(notice).collect())
}

/// Keeps suggested paths unless there is an obstacle, and says what was decided.
async fn suggest(
    api: &Api,
    spec: &mut VersionSpec,
    new: &[KeptPath],
    blocker: Option<&'static str>,
) -> ApiResult<String> {
    let blocker = match blocker {
        None if !older_hearts(api).await?.is_empty() => Some(NOT_UPGRADED),
        blocker => blocker,
    };
    let paths = keep::describe(new);
    Ok(if let Some(blocker) = blocker {
        format!("not keeping {paths}, because {blocker}; `pm keep` overrides this")
    } else {
        let result = spec.add_kept_paths(new);
        result.map_err(|error| refusal(&error.to_string()))?;
        format!(
            "keeping {paths} from now on, so later releases do not replace the files there: {}",
            keep::COST_NOTICE
        )
    })
}

const NOT_UPGRADED: &str = "some nodes run an older `pm`";
const HAS_DATABASE: &str = "the application has a database";

/// Why an application should not begin to keep paths that no user asked for.
fn blocker(
    state: &State,
    application: Option<&Application>,
    spec: &VersionSpec,
) -> Option<&'static str> {
    let is_database = |one: &ServiceSpec| {
        let id = application.map(|application| application.id);
        let kind = state.kind_of(id.unwrap_or_default(), one);
        let plugin = kind.as_ref().unwrap_or(&one.plugin).as_str();
        let shared = service::server(plugin).map_or(plugin, |server| server.shared);
        [POSTGRES, MYSQL].contains(&shared)
    };
    let has_url = |application: &Application| {
        let mut names = application.settings().all.keys();
        names.any(|name| name.as_str() == "DATABASE_URL")
    };
    if state.protocol() < ProtocolVersion::THIRD {
        Some(NOT_UPGRADED)
    } else if spec.services.iter().any(is_database) || application.is_some_and(has_url) {
        Some(HAS_DATABASE)
    } else if application.is_some_and(|one| state.nodes_of_writers(one).len() > 1) {
        Some("the application runs on several machines")
    } else {
        None
    }
}
