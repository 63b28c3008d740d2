//! Rehearses the commits of pull requests: the template is the live release, and the preview's release is the new one.

use std::collections::BTreeMap;

use common::api::rehearsals::{ProblemKind, Rehearsal, RehearsalProblem, Verdict};
use common::digest::Digest;
use common::id::ApplicationId;
use common::pattern::pattern;
use common::previews::PreviewStatus;
use pacemaker_core::command::{Deploy, Deployment, Rejection};
use pacemaker_core::definition::invalid;
use pacemaker_core::definition::operations::merge;
use pacemaker_core::lookups::definitions::{definition_of, variables_of};
use pacemaker_core::lookups::previews::roles::PreviewRole;
use pacemaker_core::lookups::rehearsals::running_rehearsals;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::previews::PullRequestRecord;
use pacemaker_core::{State, managed_servers};

use super::{queue, templates};

/// A commit that has no verdict yet.
#[derive(Clone, Debug)]
pub struct DueVerdict {
    /// The application that the pull request changes.
    pub application: ApplicationId,
    /// The pull request.
    pub pull_request: u64,
    /// The commit.
    pub commit: String,
}

/// The commit to rehearse next. Other rehearsals and new previews come first.
pub fn due_verdict(state: &State) -> Option<DueVerdict> {
    let originals = state.applications().values().filter(|original| !templates::is_refreshing(original));
    let mut waiting = originals.flat_map(|original| {
        let records = original.preview_records.pull_requests.iter();
        records.filter(move |(number, _)| is_expected(state, original, **number)).map(move |entry| (original.id, entry))
    });

    let (application, (&pull_request, record)) = waiting.next()?;
    let is_turn = running_rehearsals(state).next().is_none() && queue::due_previews(state).is_empty();
    if is_turn { Some(DueVerdict { application, pull_request, commit: record.commit.clone()? }) } else { None }
}

/// True if the newest commit of a pull request is still to be rehearsed.
pub(super) fn is_expected(state: &State, original: &Application, number: u64) -> bool {
    let Some(record) = original.preview_records.pull_requests.get(&number) else { return false };
    matches!(record.status, PreviewStatus::Deployed | PreviewStatus::Failed)
        && record.commit.is_some()
        && record.rehearsal.is_none()
        && built_release(state, original, number).is_some()
        && templates::template_with_data(state, original).is_some()
}

/// The preview's release of its newest commit. Its migration may have failed there, which the verdict then explains.
fn built_release<'a>(state: &'a State, original: &Application, number: u64) -> Option<&'a Version> {
    let PullRequestRecord { commit, .. } = original.preview_records.pull_requests.get(&number)?;
    let preview = PreviewRole::PullRequest(number).application(state, original)?;
    preview.versions.values().rfind(|version| {
        version.package.is_some() && version.revision.as_ref().map(|revision| &revision.commit) == commit.as_ref()
    })
}

/// The command that adds the preview's release to the template, and rehearses it there.
///
/// # Errors
/// If the template or the release is gone.
pub fn rehearsal_of(state: &State, due: &DueVerdict) -> Result<Deployment, Rejection> {
    let original = state.find_application(due.application)?;
    let (template, _) =
        templates::template_with_data(state, original).ok_or_else(|| invalid("previews have no data"))?;
    let release = built_release(state, original, due.pull_request).ok_or_else(|| invalid("its release is gone"))?;

    let before = definition_of(state, template);
    // The template's generated secrets stay, because its data may depend on them.
    let variables = merge(variables_of(&release.settings), before.variables.clone());
    Ok(Deployment {
        request: Digest::of(format!("{} {}", template.id, release.id).as_bytes()),
        wanted: Box::new(Definition { code: None, variables, ..before.clone() }),
        before: Box::new(before),
        release: Deploy {
            workspace: managed_servers::stub_of(state, template.workspace)?,
            spec: release.spec.clone(),
            manifest: release.manifest.clone(),
            source: release.source.digest.clone(),
            promote: false,
            cron_key: None,
            revision: release.revision.clone(),
            package: release.package.as_ref().map(|package| package.digest.clone()),
            origin: None,
            settings_of: None,
            secrets: BTreeMap::new(),
            backs_up: false,
        },
        imported: release.imported.clone(),
        seeds: None,
        observation: None,
        rehearsal: Some(Box::default()),
    })
}

/// The results without anything that could quote the data: pages, output, and the sentences that are made from them.
pub fn without_data(report: &Rehearsal) -> Rehearsal {
    let problems = report.problems.iter().map(|problem| RehearsalProblem {
        kind: problem.kind,
        message: String::new(),
        output: String::new(),
    });

    // Frameworks write routes and the IDs of users into comments. A long statement may lack either end of one.
    let comments = pattern!(r"(?s)/\*.*?(\*/|$)|….*\*/|--.*");
    let mut migration = report.migration.clone();
    for broken in migration.iter_mut().flat_map(|effects| &mut effects.broken) {
        broken.statement = comments.replace_all(&broken.statement, "").trim().to_owned();
    }

    Rehearsal {
        migration,
        pages: Vec::new(),
        refused: Vec::new(),
        untried: Vec::new(),
        problems: problems.collect(),
        ..report.clone()
    }
}

/// The results of a rehearsal that could not begin.
pub fn refused(reason: String) -> Rehearsal {
    Rehearsal {
        verdict: Some(Verdict::Inconclusive),
        problems: vec![RehearsalProblem { kind: ProblemKind::Interrupted, message: reason, output: String::new() }],
        ..Rehearsal::default()
    }
}
