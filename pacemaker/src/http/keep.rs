//! Kept paths: the endpoint of `pm keep`, and the questions to hearts about written and hidden files.

use std::path::Path;
use std::sync::Arc;

use common::api::keep::{CHANGE, KeepChanged, KeepRequest};
use common::api::{NoQuery, PROTOCOL_HEADER};
use common::application::HOME;
use common::application::keep::{self, FileVersion, KeepError, KeptPath};
use common::id::{ApplicationId, JobId, NodeId};
use common::manifest::Notice;
use common::node::NodeState;
use common::size::ByteSize;
use futures_util::future::join_all;
use pacemaker_core::command::{Command, KeepFoundData, KeepPaths, Outcome};
use pacemaker_core::kept_paths;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::kept_paths::{due_search, nodes_of_writers};
use pacemaker_core::records::applications::Application;
use pacemaker_views::kept_paths::written::WrittenFilesRule;
use serde_json::json;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::scopes::find_application;
use crate::http::written_files::check_space;
use crate::http::written_files::search::{ask, search_instances};

/// The most files that a message names.
const NAMED_MAX: usize = 5;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&CHANGE, change)]
}

async fn change(api: Arc<Api>, call: Call<ApplicationId, NoQuery, KeepRequest>) -> ApiResult<KeepChanged> {
    let id = call.path;
    let request = &call.body;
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
        check_space(&api, id).await?;
    }

    let outcome = api.propose(call.key.attach_to(Command::KeepPaths(command))).await?;
    let notices = Vec::from_iter(api.read(|state| kept_paths::cost_of_keeping(state, call.path)).map(notice));
    let job = if matches!(outcome, Outcome::Job { .. }) { Some(job_started(&outcome, notices)?) } else { None };
    Ok(KeepChanged { job })
}

fn parse(api: &Api, id: ApplicationId, texts: &[String]) -> ApiResult<Vec<KeptPath>> {
    api.read(|state| {
        let application = state.applications().get(&id);
        texts
            .iter()
            .map(|text| parse_path(application, text))
            .collect::<Result<_, KeepError>>()
            .map_err(|error| refusal(&error.to_string()))
    })
}

fn parse_path(application: Option<&Application>, text: &str) -> Result<KeptPath, KeepError> {
    // The path may be from before the application changed to or from an image.
    let already_kept =
        application.into_iter().flat_map(|application| &application.keep).find(|kept| kept.path() == Path::new(text));
    let parsed = application.and_then(Application::current_or_newest).map(|version| version.spec.parse_kept_path(text));

    match (already_kept, parsed) {
        (Some(kept), Some(Err(_)) | None) => Ok(kept.clone()),
        (_, Some(Err(KeepError::FileInImage(_)))) => KeptPath::found_in_image(text),
        (_, Some(parsed)) => parsed,
        (None, None) => KeptPath::parse(text, HOME),
    }
}

/// Marks the paths that are files, and refuses to choose among the versions of a file. Returns the node of the chosen
/// instance, or else the node with the most bytes. Nodes with running instances come first: their files are newer.
async fn examine_files(
    api: &Api,
    call: &Call<ApplicationId, NoQuery, KeepRequest>,
    paths: &mut [KeptPath],
) -> ApiResult<Option<NodeId>> {
    let (nodes, running_nodes, kept_paths) = api.read(|state| {
        let (application, _) = find_application(state, call.path)?;
        let mut nodes = Vec::from_iter(state.nodes().iter().map(|node| node.id));
        nodes.retain(|node| !application.has_files || application.data_node == Some(*node));
        nodes.retain(|node| !state.is_silent(*node));
        let kept_paths = definition_of(state, application).kept_paths().to_vec();
        ApiResult::Ok((nodes, nodes_of_writers(state, application), kept_paths))
    })?;

    let new_paths = Vec::from_iter(paths.iter().filter(|path| !path.is_in(&kept_paths)));
    let body = json!([call.path, new_paths]);
    let answers = join_all(nodes.iter().map(|node| ask(api, *node, keep::FILE_VERSIONS, &body))).await;

    let mut versions = Vec::new();
    let mut best_node = None;
    let is_chosen = |file: &FileVersion| Some(file.instance) == call.body.from;
    for (node, answer) in nodes.into_iter().zip(answers) {
        let is_running = running_nodes.contains(&node);
        let is_silent = answer.is_none();
        let files: Vec<FileVersion> = answer.unwrap_or_default();
        // A running instance may have files although its node does not answer.
        let may_have_files = !files.is_empty() || (is_running && is_silent);
        if may_have_files {
            let bytes: u128 = files.iter().map(|file| u128::from(file.bytes)).sum();
            let rank = (files.iter().any(is_chosen), is_running, is_silent, bytes);
            best_node = best_node.max(Some((rank, (!is_silent).then_some(node))));
        }
        versions.extend(files);
    }

    for path in paths {
        let is_written = versions.iter().any(|file| path.relative() == &file.path);
        let is_file = is_written || kept_paths.contains(&path.to_file());
        let has_known_kind = path.is_directory() || path.is_database() || call.body.are_found;
        if is_file {
            *path = path.to_file();
        } else if path.is_in_image() && !has_known_kind && !path.is_in(&kept_paths) {
            let error = KeepError::FileInImage(path.to_string());
            return Err(refusal(&error.to_string()));
        }
    }

    let node = best_node.and_then(|(_, node)| node);
    // The first kept paths would be created on another node, without these files.
    if let Some(node) = node
        && kept_paths.is_empty()
        && api.read(|state| state.node(node).is_some_and(|node| node.state == NodeState::Draining))
    {
        let reason = format!("its files are on a drained node: run `pm node undrain {node}` first");
        return Err(refusal(&reason));
    }

    // Only `pm` sends the header. For other callers of the API, the newest version wins.
    let can_choose = call.headers.contains_key(PROTOCOL_HEADER);
    match (call.body.from, describe_conflicts(&mut versions)) {
        (Some(from), _) if !versions.iter().any(is_chosen) => Err(refusal(&format!(
            "no files of instance {from} were found there. If the path is already kept, other versions are in \
             `.pm-not-carried-*`"
        ))),
        (None, conflicts) if can_choose && !conflicts.is_empty() => Err(refusal(&format!(
            "{conflicts}. Choose a version with `--from INSTANCE`; the others are set aside, not deleted"
        ))),
        _ => Ok(node),
    }
}

/// Lists the versions of the first files whose contents differ; empty if there are none.
fn describe_conflicts(versions: &mut [FileVersion]) -> String {
    versions.sort_by_cached_key(|file| (file.path.clone(), file.owner.clone(), file.instance));

    let conflicts: Vec<String> = versions
        .chunk_by(|left, right| (&left.path, &left.owner) == (&right.path, &right.owner))
        .filter(|same_file| same_file.iter().any(|version| version.fingerprint != same_file[0].fingerprint))
        .take(NAMED_MAX)
        .map(describe_conflict)
        .collect();
    host::printable(&conflicts.join("; "))
}

/// Describes the different versions of one file.
fn describe_conflict(versions: &[FileVersion]) -> String {
    let descriptions = Vec::from_iter(versions.iter().map(|file| {
        let size = ByteSize(file.bytes);
        let time = file.modified;
        format!("instance {} ({size}, written {time})", file.instance)
    }));
    format!("`{}` differs in {}", versions[0].path, descriptions.join(" and "))
}

/// Searches the instances that a job is about to replace for data, and returns the command that records the results.
/// Returns none if the job is not waiting for a search.
pub(crate) async fn search_data(api: &Api, job: JobId) -> Option<Command> {
    let (_, instances) = api.read(|state| due_search(state, job))?;
    let rule = api.read(|state| WrittenFilesRule::of_job(state, job));
    let results = search_instances(api, instances, rule.as_ref()).await;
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
    (!files.is_empty()).then(|| {
        format!(
            "this release changes files that a kept path hides, such as `{names}`, so the application does not see the \
             changes: keep only the paths with data (see `pm keep --help`)"
        )
    })
}

fn notice(message: String) -> Notice {
    Notice::general(keep::KEY, message)
}

fn refusal(reason: &str) -> Failure {
    Failure::unprocessable("invalid", "The path cannot be kept.", format!("The path cannot be kept: {reason}."))
}
