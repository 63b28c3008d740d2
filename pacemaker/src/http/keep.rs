//! Kept paths: the endpoint of `pm keep`, and the questions to hearts about written and hidden files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::api::NoQuery;
use common::api::keep::{CHANGE, KeepChanged, KeepRequest};
use common::application::HOME;
use common::application::keep::{self, FileVersion, KeepError, KeptPath};
use common::id::{ApplicationId, JobId, NodeId};
use common::manifest::Notice;
use common::node::NodeState;
use common::protocol::Feature;
use common::size::ByteSize;
use futures_util::future::join_all;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use pacemaker_core::command::{Command, KeepFoundData, KeepPaths, Outcome};
use pacemaker_core::records::applications::Application;

use crate::http::Api;
use crate::http::compatibility::protocol_of;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};

/// Enough for a heart to list some hundred thousand files, and shorter than clients wait.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

/// The most files that a message names.
const NAMED_MAX: usize = 5;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&CHANGE, change)]
}

async fn change(api: Arc<Api>, call: Call<ApplicationId, NoQuery, KeepRequest>) -> ApiResult<KeepChanged> {
    let (id, request) = (call.path, &call.body);
    let mut command = KeepPaths {
        application: id,
        paths: parse(&api, id, &request.paths)?,
        remove: request.remove,
        node: None,
        instead_of: parse(&api, id, &request.instead_of)?,
        from: request.from,
    };
    if !command.remove {
        command.node = examine_files(&api, &call, &mut command.paths).await?;
        check_new_paths(&api, Some(id), &command.paths).await?;
    }
    let outcome = api.propose(call.key.once(Command::KeepPaths(command))).await?;
    let notices = Vec::from_iter(api.read(|state| state.cost_of_keeping(call.path)).map(notice));
    let job = matches!(outcome, Outcome::Job { .. }).then(|| job_started(&outcome, notices));
    Ok(KeepChanged { job: job.transpose()? })
}

fn parse(api: &Api, id: ApplicationId, texts: &[String]) -> ApiResult<Vec<KeptPath>> {
    api.read(|state| {
        let application = state.applications().get(&id);
        let version = application.and_then(Application::current_or_newest);
        let paths = texts.iter().map(|text| {
            // The path may be from before the application changed to or from an image.
            let mut added = application.into_iter().flat_map(|own| &own.keep);
            let known = added.find(|known| known.path() == Path::new(text));
            match (known, version.map(|own| own.spec.parse_kept_path(text))) {
                (Some(known), Some(Err(_)) | None) => Ok(known.clone()),
                (_, Some(Err(KeepError::FileInImage(_)))) => KeptPath::found_in_image(text),
                (_, parsed) => parsed.unwrap_or_else(|| KeptPath::parse(text, HOME)),
            }
        });
        let paths: Result<_, _> = paths.collect();
        paths.map_err(|error| refusal(&error.to_string()))
    })
}

/// Marks the paths that are files, and refuses to choose among the versions of a file. Returns the node of the chosen
/// instance, or else the node with the most bytes. Nodes with running instances come first: their files are newer.
async fn examine_files(
    api: &Api,
    call: &Call<ApplicationId, NoQuery, KeepRequest>,
    paths: &mut [KeptPath],
) -> ApiResult<Option<NodeId>> {
    let (nodes, running, kept) = api.read(|state| {
        let application = super::definitions::find(state, call.path)?.0;
        let mut nodes = Vec::from_iter(state.nodes().iter().map(|node| node.id));
        nodes.retain(|node| !application.has_files || application.data_node == Some(*node));
        nodes.retain(|node| !state.is_silent(*node));
        let kept = state.definition_of(application).kept_paths().to_vec();
        ApiResult::Ok((nodes, state.nodes_of_writers(application), kept))
    })?;
    let new = Vec::from_iter(paths.iter().filter(|path| !path.is_in(&kept)));
    let (route, body) = (keep::FILE_VERSIONS, json!([call.path, new]));
    let answers = join_all(nodes.iter().map(|node| ask(api, *node, route, &body))).await;
    let (mut versions, mut best) = (Vec::new(), None);
    let is_chosen = |file: &FileVersion| Some(file.instance) == call.body.from;
    for (node, answer) in nodes.into_iter().zip(answers) {
        // A running instance may have files although its node does not say so.
        let (is_running, is_unknown) = (running.contains(&node), answer.is_none());
        let files: Vec<FileVersion> = answer.unwrap_or_default();
        let bytes: u128 = files.iter().map(|file| u128::from(file.bytes)).sum();
        let rank = (files.iter().any(is_chosen), is_running, is_unknown, bytes);
        if !files.is_empty() || is_running && is_unknown {
            best = best.max(Some((rank, (!is_unknown).then_some(node))));
        }
        versions.extend(files);
    }
    let is_upgraded = api.read(|state| state.supports(Feature::FoundData));
    for path in paths {
        let is_written = versions.iter().any(|file| path.relative() == &file.path);
        let is_known = path.is_directory() || path.is_database() || call.body.are_found;
        if is_written && (is_upgraded || path.is_in_image()) || kept.contains(&path.to_file()) {
            *path = path.to_file();
        } else if path.is_in_image() && !is_known && !path.is_in(&kept) {
            let error = KeepError::FileInImage(path.to_string());
            return Err(refusal(&error.to_string()));
        }
    }
    let node = best.and_then(|(_, node)| node);
    // The first kept paths would be created on another node, without these files.
    let status = api.read(|state| Some(state.node(node?)?.state));
    if let (Some(node), Some(NodeState::Draining), []) = (node, status, kept.as_slice()) {
        let reason = format!("its files are on a drained node: run `pm node undrain {node}` first");
        return Err(refusal(&reason));
    }
    // Programs that were written before `from` existed rely on getting the newest version.
    let can_choose = is_upgraded && protocol_of(&call.headers).supports(Feature::FoundData);
    match (call.body.from, describe_conflicts(&mut versions)) {
        (Some(from), _) if !versions.iter().any(is_chosen) => Err(refusal(&format!(
            "no files of instance {from} were found there. If the path is already kept, other versions are in `.pm-not-carried-*`"
        ))),
        (None, conflicts) if can_choose && !conflicts.is_empty() => Err(refusal(&format!(
            "{conflicts}. Choose a version with `--from INSTANCE`; the others are set aside, not deleted"
        ))),
        _ if api.read(|state| state.supports(Feature::KeptPathNode)) => Ok(node),
        _ => Ok(None),
    }
}

/// Lists the versions of the first files whose contents differ; empty if there are none.
fn describe_conflicts(versions: &mut [FileVersion]) -> String {
    versions.sort_by_cached_key(|file| (file.path.clone(), file.owner.clone(), file.instance));
    let files = versions.chunk_by(|a, b| (&a.path, &a.owner) == (&b.path, &b.owner));
    let files = files.filter(|all| all.iter().any(|own| own.fingerprint != all[0].fingerprint));
    let texts = files.take(NAMED_MAX).map(|all| {
        let each = Vec::from_iter(all.iter().map(|file| {
            let (size, time) = (ByteSize(file.bytes), file.modified);
            format!("instance {} ({size}, written {time})", file.instance)
        }));
        format!("`{}` differs in {}", all[0].path, each.join(" and "))
    });
    host::printable(&Vec::from_iter(texts).join("; "))
}

/// The command with the data of the instances that a job is about to replace; none if the job does not wait for it.
pub(crate) async fn search_data(api: &Api, job: JobId) -> Option<Command> {
    let mut results = Vec::new();
    for (id, node) in api.read(|state| state.due_search(job))?.1 {
        let body = json!(id);
        let mut paths: Option<Vec<KeptPath>> = ask(api, node, keep::DATA_PATHS, &body).await;
        if paths.is_none() {
            let reports = api.leader.local_reports().await.unwrap_or_default();
            let usage = reports.usage_of(id, node);
            paths = usage.and_then(|usage| usage.data_paths.clone());
        }
        results.push((id, node, paths.filter(|all| all.len() <= keep::PATHS_MAX)));
    }
    Some(Command::KeepFoundData(KeepFoundData { job, results }))
}

/// The warning about files that the current release has changed, but that kept paths hide.
pub(crate) async fn hidden_files(api: &Api, id: ApplicationId) -> Option<String> {
    let (node, body) = api.read(|state| {
        let application = state.applications().get(&id)?;
        let releases = [application.previous?, application.current?];
        let instances = releases.map(|number| Some(&application.versions.get(&number)?.instances));
        Some((application.data_node?, json!(instances)))
    })?;
    let mut files: Vec<String> = ask(api, node, keep::HIDDEN_FILES, &body).await?;
    files.truncate(NAMED_MAX);
    let names = host::printable(&files.join("`, `"));
    (!files.is_empty()).then(|| format!("this release changes files that a kept path hides, such as `{names}`, so the application does not see the changes: keep only the paths with data (see `pm keep --help`)"))
}

fn notice(message: String) -> Notice {
    Notice::general(keep::KEY, message)
}

/// Asks a node; none if it does not answer, is too old, or has no heart.
async fn ask<T: DeserializeOwned>(api: &Api, node: NodeId, route: &str, body: &Value) -> Option<T> {
    let node = api.read(|state| state.node(node).cloned())?;
    let request = api.nodes.request(&node, Method::POST, route).ok()?;
    let request = request.json(body).timeout(MEASURE_TIMEOUT);
    request.send().await.ok()?.json().await.ok()
}

fn refusal(reason: &str) -> Failure {
    Failure::unprocessable("invalid", "The path cannot be kept.", format!("The path cannot be kept: {reason}."))
}

/// Refuses to begin keeping paths on a heart that would ignore them, or that has no space for their files.
pub(crate) async fn check_new_paths(api: &Api, id: Option<ApplicationId>, paths: &[KeptPath]) -> ApiResult<()> {
    let reports = api.reports().await?;
    api.read(|state| {
        state.check_hearts_keep_paths(&reports, paths, None)?;
        Ok(id.map_or(Ok(()), |id| state.check_space_to_keep(&reports, id))?)
    })
}

/// Refuses to move an application with kept paths to a node that would ignore them.
pub(super) async fn check_move(api: &Api, id: ApplicationId, node: NodeId) -> ApiResult<()> {
    let paths = api.read(|state| Some(state.deployed(id)?.suggested_keep));
    if let Some(paths) = paths.filter(|paths| !paths.is_empty()) {
        let reports = api.reports().await?;
        api.read(|state| state.check_hearts_keep_paths(&reports, &paths, Some(node)))?;
    }
    Ok(())
}
