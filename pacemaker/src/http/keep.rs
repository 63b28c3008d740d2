//! Kept paths: the endpoint of `pm keep`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::api::NoQuery;
use common::api::keep::{CHANGE, KeepChanged, KeepRequest};
use common::application::HOME;
use common::application::keep::{self, KeepError, KeptPath};
use common::id::{ApplicationId, NodeId};
use common::manifest::Notice;
use common::node::Node;
use common::protocol::Feature;
use futures_util::future::join_all;
use http::Method;

use pacemaker_core::command::{Command, KeepPaths, Outcome};
use pacemaker_core::records::applications::Application;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};

/// Enough for a heart to list some hundred thousand files, and shorter than clients wait.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&CHANGE, change)]
}

async fn change(
    api: Arc<Api>,
    call: Call<ApplicationId, NoQuery, KeepRequest>,
) -> ApiResult<KeepChanged> {
    let parsed = api.read(|state| {
        let application = state.applications().get(&call.path);
        let spec = application
            .and_then(Application::current_or_newest)
            .map(|one| &one.spec);
        let added = application.map_or_else(Vec::new, |one| one.keep.clone());
        let parse = |text: &String| {
            // The path may be from before the application changed to or from an image.
            let known = added
                .iter()
                .find(|one| call.body.remove && one.path() == Path::new(text));
            let is_found = call.body.are_found && text.starts_with('/');
            known
                .cloned()
                .or_else(|| is_found.then(|| KeptPath::found_in_image(text).ok())?)
                .map_or_else(
                    || {
                        spec.map_or_else(
                            || KeptPath::parse(text, HOME),
                            |spec| spec.parse_kept_path(text),
                        )
                    },
                    Ok,
                )
        };
        let parse_all = |texts: &[String]| {
            texts
                .iter()
                .map(parse)
                .collect::<Result<Vec<KeptPath>, _>>()
        };
        Ok((
            parse_all(&call.body.paths)?,
            parse_all(&call.body.instead_of)?,
        ))
    });
    let (paths, instead_of) = parsed.map_err(|error: KeepError| refusal(&error.to_string()))?;
    let mut command = KeepPaths {
        application: call.path,
        paths,
        remove: call.body.remove,
        node: None,
        instead_of,
    };
    if !command.remove {
        command = keep_command(&api, command).await?;
    }
    let outcome = api
        .propose(call.key.once(Command::KeepPaths(command)))
        .await?;
    let notices = Vec::from_iter(
        api.read(|state| state.cost_of_keeping(call.path))
            .map(notice),
    );
    let job = matches!(outcome, Outcome::Job { .. }).then(|| job_started(&outcome, notices));
    Ok(KeepChanged {
        job: job.transpose()?,
    })
}

/// Checks that the hearts can keep the new paths of a command, and gives it the node that has their files.
pub(crate) async fn keep_command(api: &Api, command: KeepPaths) -> ApiResult<KeepPaths> {
    let in_images = command.paths.iter().filter(|path| path.is_in_image());
    if let Some(feature) = Feature::newest(in_images.map(|path| Some(path.feature()))) {
        // Older hearts would create the volume without what the instances have written.
        let reports = api.reports().await?;
        api.read(|state| state.check_hearts_keep(&reports, feature, None))?;
    }
    let node = node_with_files(api, command.application, &command.paths).await;
    check_new_paths(api, Some(command.application), &[]).await?;
    Ok(KeepPaths { node, ..command })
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

fn refusal(reason: &str) -> Failure {
    Failure::unprocessable(
        "invalid",
        "The path cannot be kept.",
        format!("The path cannot be kept: {reason}."),
    )
}

/// Refuses to begin keeping paths on a heart that would ignore them, or that has no space for their files.
pub(super) async fn check_new_paths(
    api: &Api,
    id: Option<ApplicationId>,
    paths: &[KeptPath],
) -> ApiResult<()> {
    let reports = api.reports().await?;
    api.read(|state| {
        state.check_hearts_keep_paths(&reports, paths, None)?;
        Ok(id.map_or(Ok(()), |id| state.check_space_to_keep(&reports, id))?)
    })
}

/// Refuses to move an application with kept paths to a node that would ignore them.
pub(super) async fn check_move(api: &Api, id: ApplicationId, node: NodeId) -> ApiResult<()> {
    let paths = api.read(|state| {
        Some(
            state
                .applications()
                .get(&id)?
                .current_version()?
                .spec
                .keep
                .clone(),
        )
    });
    if let Some(paths) = paths.filter(|paths| !paths.is_empty()) {
        let reports = api.reports().await?;
        api.read(|state| state.check_hearts_keep_paths(&reports, &paths, Some(node)))?;
    }
    Ok(())
}
