//! Kept paths: the endpoint of `pm keep`, and the paths that a deployment keeps in addition to its manifest's.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::api::NoQuery;
use common::api::keep::{CHANGE, KeepChanged, KeepRequest};
use common::application::keep::{self, KeepError, KeptPath, SQLITE_EXTENSIONS};
use common::application::{HOME, ServiceSpec, VersionSpec};
use common::assignment::DISK_RESERVE_BYTES;
use common::id::{ApplicationId, NodeId, WorkspaceStub};
use common::manifest::Notice;
use common::manifest::service::{self, MYSQL, POSTGRES};
use common::node::Node;
use common::protocol::Feature;
use common::size::ByteSize;
use futures_util::future::join_all;
use http::Method;
use pacemaker_core::State;
use pacemaker_core::command::{Command, KeepPaths, Outcome};
use pacemaker_core::records::applications::Application;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};
use crate::raft::ProposeError;

/// Enough for a heart to list some hundred thousand files, and shorter than clients wait.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&CHANGE, change)]
}

async fn change(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, KeepRequest>,
) -> ApiResult<KeepChanged> {
    let paths = api.read(|state| {
        let application = state.applications().get(&call.path);
        let spec = application
            .and_then(Application::current_or_newest)
            .map(|one| &one.spec);
        let added = application.map_or_else(Vec::new, |one| one.keep.clone());
        let paths = call.body.paths.iter().map(|text| {
            // The path may be from before the application changed to or from an image.
            let known = added
                .iter()
                .find(|one| call.body.remove && one.path() == Path::new(text));
            known
                .cloned()
                .map_or_else(|| parse_path(text, spec.map(AsRef::as_ref)), Ok)
        });
        paths.collect::<Result<Vec<KeptPath>, _>>()
    });
    let paths = paths.map_err(|error| refusal(&error.to_string()))?;
    if !call.body.remove && paths.iter().any(KeptPath::is_in_image) {
        // These would create the volume without what the instances have written.
        let older = older_hearts(&api, Feature::KeptImagePaths).await?;
        older.first().map_or(Ok(()), |node| Err(too_old(*node)))?;
    }
    let node = if call.body.remove {
        None
    } else {
        node_with_files(&api, call.path, &paths).await
    };
    let command = Command::KeepPaths(KeepPaths {
        application: call.path,
        paths,
        remove: call.body.remove,
        node,
    });
    if !call.body.remove {
        check_hearts(&api).await?;
        check_space(&api, Some(call.path)).await?;
    }
    let outcome = api.propose(call.key.once(command)).await?;
    let notices = Vec::from_iter(api.read(|state| cost_notice(state, call.path)));
    let job = matches!(outcome, Outcome::Job { .. }).then(|| job_started(&outcome, notices));
    Ok(KeepChanged {
        job: job.transpose()?,
    })
}

/// The cost of the newest release's kept paths, with the command that changes it.
fn cost_notice(state: &State, id: ApplicationId) -> Option<Notice> {
    let versions = &state.applications().get(&id)?.versions;
    let spec = &versions.values().next_back()?.spec;
    let typed = state.typed(id);
    let offer = if !state.supports(Feature::Overlap) || spec.overlaps_on_uploads() {
        String::new()
    } else if spec.starts_at_handover() {
        format!(
            "; if the files contain no database, `pm set {typed} exclusive=false` avoids the wait"
        )
    } else {
        format!("; `pm set {typed} exclusive=off` stops the old release first")
    };
    let cost = spec.cost_notice();
    Some(notice(format!("from now on, {cost}{offer}")))
}

fn notice(message: String) -> Notice {
    Notice {
        line: 1,
        path: keep::KEY.to_owned(),
        message,
    }
}

/// The node with the most bytes at these paths, if there is a choice. Those of running instances come first, because
/// their files are newer.
async fn node_with_files(api: &Api, id: ApplicationId, paths: &[KeptPath]) -> Option<NodeId> {
    let (nodes, running) = api.read(|state| {
        let application = state.applications().get(&id)?;
        let mut nodes = state.nodes();
        let instances = application
            .current_version()
            .into_iter()
            .flat_map(|one| &one.instances);
        let running: Vec<_> = instances
            .filter_map(|id| Some(state.instances().get(id)?.node))
            .collect();
        nodes.retain(|node| running.contains(&node.id) || !state.is_silent(node.id));
        let has_choice = nodes.len() > 1 && !application.has_files;
        (has_choice && state.supports(Feature::KeptPathNode)).then_some((nodes, running))
    })?;
    let sizes = join_all(nodes.iter().map(|node| written_bytes(api, node, id, paths))).await;
    let mut best: Option<(bool, u64, NodeId)> = None;
    for (node, bytes) in nodes.iter().zip(sizes) {
        let is_running = running.contains(&node.id);
        match bytes {
            None if is_running => return None,
            None | Some(0) => {}
            Some(bytes) => best = best.max(Some((is_running, bytes, node.id))),
        }
    }
    best.map(|(_, _, node)| node)
}

/// Asks a node; none if it does not answer, is too old, or has no heart.
async fn written_bytes(
    api: &Api,
    node: &Node,
    id: ApplicationId,
    paths: &[KeptPath],
) -> Option<u64> {
    let request = api
        .nodes
        .request(node, Method::POST, keep::WRITTEN_BYTES)
        .ok()?;
    let request = request.json(&(id, paths)).timeout(MEASURE_TIMEOUT);
    request.send().await.ok()?.json().await.ok()
}

/// Reads a path of `pm keep`. If only some types have images, the absolute paths are theirs.
fn parse_path(text: &str, spec: Option<&VersionSpec>) -> Result<KeptPath, KeepError> {
    let Some(spec) = spec else {
        return KeptPath::parse(text, HOME);
    };
    let images = spec.images().count();
    if images == spec.instance_types.len() || images > 0 && text.starts_with('/') {
        KeptPath::in_image(text)
    } else {
        KeptPath::parse(text, spec.home.as_deref().unwrap_or(HOME))
    }
}

fn refusal(reason: &str) -> Failure {
    Failure::unprocessable(
        "invalid",
        "The path cannot be kept.",
        format!("The path cannot be kept: {reason}."),
    )
}

/// The live nodes whose hearts lack a feature.
async fn older_hearts(api: &Api, feature: Feature) -> ApiResult<Vec<NodeId>> {
    let reports = api.leader.node_reports().await;
    let reports = reports.map_err(|_| ProposeError::NoLeader)?;
    let hearts = reports.hearts.iter();
    let older = hearts.filter(|(_, heart)| !heart.report.protocol.supports(feature));
    let older = older.map(|(node, _)| *node);
    Ok(api.read(|state| older.filter(|node| !state.is_silent(*node)).collect()))
}

pub(super) async fn check_hearts(api: &Api) -> ApiResult<()> {
    let older = older_hearts(api, Feature::KeptPaths).await?;
    older.first().map_or(Ok(()), |node| Err(too_old(*node)))
}

/// Refuses to begin a carry-over whose copy would not fit, because the instances could not start until it does.
pub(super) async fn check_space(api: &Api, id: Option<ApplicationId>) -> ApiResult<()> {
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
    if keeps_paths == Some(true) && older_hearts(api, Feature::KeptPaths).await?.contains(&node) {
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
    let overlapped = api.read(|state| {
        let before = state.applications().get(&id?)?.current_or_newest()?;
        Some(before.spec.overlaps_on_uploads())
    });
    if !new.is_empty() && obstacle.is_none() {
        obstacle = keep_suggested(api, spec, &new).await?;
    }
    let is_recognized = is_new && !new.is_empty() && obstacle.is_none();
    if overlapped == Some(true)
        || is_recognized && api.read(State::protocol).supports(Feature::Overlap)
    {
        spec.allow_overlap_on_uploads();
    }
    if spec.keep.iter().any(|path| !path.is_in(&current)) {
        check_space(api, id).await?;
    }
    let decision = (!new.is_empty()).then(|| describe_decision(spec, &new, obstacle));
    Ok(decision.into_iter().map(notice).collect())
}

/// Keeps suggested paths, or returns the obstacle.
async fn keep_suggested(
    api: &Api,
    spec: &mut VersionSpec,
    new: &[KeptPath],
) -> ApiResult<Option<&'static str>> {
    if !older_hearts(api, Feature::KeptPaths).await?.is_empty() {
        return Ok(Some(NOT_UPGRADED));
    }
    let result = spec.add_kept_paths(new);
    result.map_err(|error| refusal(&error.to_string()))?;
    Ok(None)
}

fn describe_decision(spec: &VersionSpec, new: &[KeptPath], obstacle: Option<&str>) -> String {
    let (paths, cost) = (keep::describe(new), spec.cost_notice());
    if let Some(obstacle) = obstacle {
        return format!("not keeping {paths}, because {obstacle}; `pm keep` overrides this");
    }
    format!("keeping {paths} from now on, so later releases do not replace the files there: {cost}")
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
    if !state.supports(Feature::KeptPaths) {
        Some(NOT_UPGRADED)
    } else if spec.services.iter().any(is_database) || application.is_some_and(has_url) {
        Some(HAS_DATABASE)
    } else if application.is_some_and(|one| state.nodes_of_writers(one).len() > 1) {
        Some("the application runs on several machines")
    } else {
        None
    }
}
