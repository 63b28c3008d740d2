//! The plan that an application runs with.

use common::api::plans::RunningPlan;
use common::assignment::PackageReference;
use common::job::{JobKind, JobState};
use common::plan::PlanItem;
use pacemaker_core::State;
use pacemaker_core::lookups::previews;
use pacemaker_core::records::applications::{Application, Version};

/// The plan of an application. A preview that has never run begins with the plan of its original.
pub fn running_plan(state: &State, application: &Application) -> RunningPlan {
    let original = previews::original_of(state, application);
    if let Some(release) = last_release(application) {
        return RunningPlan {
            is_preview: original.is_some(),
            items: last_items(state, application),
            ..plan_of(application, release)
        };
    }

    let Some(original) = original else {
        return RunningPlan::default();
    };
    match last_release(original) {
        // A manifest that a user has written may not be in the repository, so the preview's author may not read it.
        Some(release) if common::manifest::has_recorded_plan(&release.manifest) => {
            RunningPlan { is_preview: true, ..plan_of(original, release) }
        }
        Some(_) | None => RunningPlan::default(),
    }
}

/// The archives of the source that an application runs, or ran last. None if it has never run.
pub fn source_archives(state: &State, application: &Application) -> Option<Vec<PackageReference>> {
    let source = &last_release(application)?.source;
    if !source.digest.is_list() {
        return Some(vec![source.clone()]);
    }

    state
        .parts_of(&source.digest)
        .iter()
        .map(|part| Some(PackageReference { digest: part.clone(), size: state.packages().get(part)?.size }))
        .collect()
}

/// The release that an application runs, or ran last.
pub fn last_release(application: &Application) -> Option<&Version> {
    application.versions.get(&application.current.or(application.previous)?)
}

fn plan_of(application: &Application, release: &Version) -> RunningPlan {
    let planned_paths = release.spec.keep.iter().filter(|path| !path.is_in(&application.keep));
    RunningPlan {
        manifest: Some(release.manifest.clone()),
        planned_paths: planned_paths.cloned().collect(),
        added_paths: application.keep.clone(),
        ..RunningPlan::default()
    }
}

/// The plan that the last successful deployment from the project's files has printed.
fn last_items(state: &State, application: &Application) -> Vec<PlanItem> {
    state
        .job_records()
        .values()
        .rev()
        .filter(|record| record.job.application == application.id)
        .filter(|record| record.job.kind == JobKind::Deploy && record.job.state == JobState::Succeeded)
        .filter_map(|record| record.story.as_ref())
        .find(|story| story.plan.iter().any(PlanItem::is_conclusion))
        .map(|story| story.plan.clone())
        .unwrap_or_default()
}
