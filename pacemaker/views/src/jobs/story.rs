//! The story of a job, and the commands that help after it, as the API shows them.

use common::api::stories::{JobStory, NextStep};
use common::job::{Job, JobKind, JobState, StepName};
use common::plan::{PlanItem, PlanTopic};
use common::workspace::DEFAULT_WORKSPACE;
use pacemaker_core::State;
use pacemaker_core::lookups::deletions::deleted_with_name;
use pacemaker_core::lookups::previews::is_disposable;
use pacemaker_core::records::jobs::JobRecord;

use crate::definition::rollbacks;
use crate::instances::one_off;

fn step(command: String, purpose: &str) -> NextStep {
    NextStep { command, purpose: purpose.to_owned() }
}

/// The stored story, with what is only known now: the application's URL, and the effects of an automatic rollback.
pub(crate) fn story_of(state: &State, record: &JobRecord, url: Option<&String>) -> JobStory {
    let mut story = record.story.as_deref().cloned().unwrap_or_default();
    if let Some(comparison) = rollbacks::automatic_comparison(state, &record.job) {
        story.comparison = comparison;
    }
    if let Some(steps) = &mut story.first_steps
        && let Some(url) = url
    {
        *steps = steps.replace("${URL}", url.trim_end_matches('/'));
    }
    story.findings.splice(..0, never_worked(state, &record.job));
    story
}

/// The warning for a job that returns to code and settings whose first page failed when they were deployed.
fn never_worked(state: &State, job: &Job) -> Option<PlanItem> {
    let versions = &state.applications().get(&job.application)?.versions;
    let number = job.version_number;
    let is_older = versions.get(&number)?.created < job.created;
    let promotes_older = job.kind == JobKind::Promote && is_older;
    if job.kind != JobKind::Rollback && !promotes_older {
        return None;
    }

    let content = |job: &Job| {
        let version = versions.get(&job.version_number)?;
        Some((&version.package, &version.settings, &version.overrides))
    };
    let (_, deployment) = state.job_records().range(..job.id).rfind(|(_, earlier)| {
        earlier.job.application == job.application
            && earlier.job.kind == JobKind::Deploy
            && earlier.job.parent.is_none()
            && content(&earlier.job) == content(job)
    })?;

    let error = deployment.story.as_ref()?.findings.iter().find(|finding| finding.topic == Some(PlanTopic::Start))?;
    let text = format!("release {number} may never have worked. When it was deployed: {error}");
    Some(PlanItem::warning(text))
}

/// The commands that help after a job.
pub(crate) fn next_steps(state: &State, job: &Job) -> Vec<NextStep> {
    let application = state.applications().get(&job.application);
    let argument = state.application_argument(job.application);
    if job.kind == JobKind::Rehearse {
        let results = step(format!("pm release rehearsals {argument} {}", job.id), "shows all results");
        return Vec::from_iter(job.state.is_final().then_some(results));
    }

    let Some(failure) = &job.failure else {
        if job.state != JobState::Succeeded {
            return Vec::new();
        }
        let mut steps = restore_steps(state, job).unwrap_or_default();
        steps.extend(undelete_step(state, job));
        if job.is_safe_update() {
            steps.push(step(format!("pm service show {argument}"), "lists the backup from before the update"));
        }
        return steps;
    };

    let mut steps = Vec::new();
    if let Some(id) = failure.instance {
        let is_gone = application.is_some_and(|application| application.gone.iter().any(|gone| gone.id == id));
        if state.instances().contains_key(&id) || is_gone {
            steps.push(step(format!("pm logs {argument} --instance {id}"), "shows its whole output"));
        }
    }
    steps.push(step(format!("pm why job:{}", job.id), "explains the failure"));
    steps.extend(retry_steps(state, job).into_iter().flatten());
    steps
}

/// The command that brings back the application that a job has deleted, for as long as that is possible.
fn undelete_step(state: &State, job: &Job) -> Option<NextStep> {
    if job.kind != JobKind::Delete {
        return None;
    }
    let deleted = state.deleted_applications().iter().find(|deleted| deleted.id == Some(job.application))?;
    let workspace = state.workspaces().into_iter().find(|workspace| workspace.id == deleted.workspace)?;

    let mut command = format!("pm app undelete {}", deleted.name);
    if workspace.stub.as_str() != DEFAULT_WORKSPACE {
        command = format!("{command} --workspace {}", workspace.stub);
    }
    if deleted_with_name(state, deleted.workspace, &deleted.name).len() > 1 {
        command = format!("{command} --id {}", job.application);
    }
    Some(step(command, "brings it back within a week, with its settings and the data of its last backups"))
}

/// For each service whose data was replaced during a restore or a publication, the command that brings that data
/// back, for as long as it is kept.
fn restore_steps(state: &State, job: &Job) -> Option<Vec<NextStep>> {
    let application = state.applications().get(&job.application)?;
    // An undeleted application has only replaced empty services, and a return to a point is undone as a whole.
    let had_release = application.versions.values().any(|version| version.number < job.version_number);
    let copies_data = job.steps.iter().any(|step| step.name == StepName::Restore);
    let replaces_data = job.kind == JobKind::Restore || (copies_data && had_release);
    if !replaces_data || job.point.is_some() || is_disposable(state, application) {
        return None;
    }

    let argument = state.application_argument(job.application);
    let period = job.created..=job.finished?;
    let steps = application.backups.iter().filter_map(|(service, backups)| {
        let replaced = backups.kept.iter().rfind(|backup| backup.is_replaced_data() && period.contains(&backup.at))?;
        let command = format!("pm service restore {argument} {service} --backup {}", replaced.number);
        Some(step(command, "brings back the replaced data within a week"))
    });
    Some(steps.collect())
}

/// The commands that examine the new code of a failed job, and start it again. None for a safe update, because
/// they would change the data without a backup.
fn retry_steps(state: &State, job: &Job) -> Option<Vec<NextStep>> {
    let argument = state.application_argument(job.application);
    let number = job.version_number;
    let application = state.applications().get(&job.application)?;
    let version = one_off::release_for_commands(state, application, number).ok()?;
    let current = application.current_version();
    let has_new_code = current.is_none_or(|current| current.package != version.package);
    let is_start = job.kind != JobKind::Run && application.serves.is_none();
    if !has_new_code || !is_start || job.is_safe_update() {
        return None;
    }

    let mut run = format!("pm run {argument}");
    let mut retry = format!("pm restart {argument}");
    if current.is_some() || number.0 < application.last_version {
        run = format!("{run} --release {number}");
        retry = format!("pm release promote {argument} {number}");
    }
    let retry = step(retry, "starts it again without a build");
    let failed_step = job.failure.as_ref()?.step;
    if failed_step == StepName::Services {
        // No command can run in a release that lacks its services.
        return Some(vec![retry]);
    }
    if failed_step == StepName::Register {
        run.push_str(" --no-startup");
    }

    Some(vec![step(run + " -- sh", "enters the release"), retry])
}
