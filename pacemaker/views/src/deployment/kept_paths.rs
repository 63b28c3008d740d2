//! The paths that a deployment keeps in addition to its manifest's, and the checks before any path is kept.

use common::application::ServiceSpec;
use common::application::keep::{self, KeptPath};
use common::assignment::DISK_RESERVE_BYTES;
use common::id::ApplicationId;
use common::manifest::service::{self, MYSQL, POSTGRES};
use common::protocol::Feature;
use common::size::ByteSize;
use pacemaker_core::State;
use pacemaker_core::command::Rejection;
use pacemaker_core::definition::invalid;
use pacemaker_core::lookups::{kept_paths, plans, service_kinds};
use pacemaker_core::node_reports::NodeReports;

use crate::deployment::draft::Draft;

/// The reasons not to keep paths that no user has asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Database,
    SeveralMachines,
}

impl Obstacle {
    const fn describe(self) -> &'static str {
        match self {
            Self::Database => "the application has a database",
            Self::SeveralMachines => "the application runs on several machines",
        }
    }
}

fn refusal(reason: impl std::fmt::Display) -> Rejection {
    invalid(format!("The path cannot be kept: {reason}."))
}

/// Refuses a release whose volumes would miss the kept directories that they are named after.
fn check_inheritance(draft: &Draft<'_>) -> Result<(), Rejection> {
    if draft.spec.inherited_paths(draft.before.kept_paths()).is_empty() {
        return Ok(());
    }
    if !draft.request.options.promote {
        return Err(invalid("kept files become volumes only in a safe update: leave out --no-promote".to_owned()));
    }
    Ok(())
}

/// Keeps the paths of `pm keep`, and the `suggested` paths unless the application is better off without them.
pub(super) fn keep_paths(draft: &mut Draft<'_>, suggested: &[KeptPath]) -> Result<(), Rejection> {
    let state = draft.state;
    let reports = draft.surroundings.reports;
    let current_paths = draft.before.kept_paths().to_vec();

    // A kept path stays kept, or its data would vanish. A published application brings its files along.
    let is_published = draft.request.options.source.settings_of().is_some();
    let (already_kept, mut new): (Vec<_>, Vec<_>) =
        suggested.iter().cloned().partition(|path| is_published || path.is_in(&current_paths));

    let is_first = draft.application.current.is_none();
    let mut obstacle = obstacle(draft);
    if is_first && has_suggested_database(draft) && obstacle == Some(Obstacle::Database) {
        // No user chose this database, so it is no sign that uploads are stored elsewhere. It only replaces SQLite.
        new.retain(|path| !path.is_database());
        obstacle = None;
    }

    draft.spec.add_kept_paths(&[draft.wanted.keep.clone(), already_kept].concat()).map_err(refusal)?;
    check_inheritance(draft)?;

    new.retain(|path| !path.is_in(&draft.spec.keep));
    let keeps_new = !new.is_empty() && obstacle.is_none();
    if keeps_new {
        draft.spec.add_kept_paths(&new).map_err(refusal)?;
    }

    allow_overlap(draft, is_first && keeps_new);

    if draft.spec.keep.iter().any(|path| !path.is_in(&current_paths)) {
        check_space_to_keep(state, reports, draft.application.id)?;
    }
    if !new.is_empty() {
        draft.add_notice(keep::KEY, describe_decision(draft, &new, obstacle));
    }

    Ok(())
}

/// Lets releases overlap if they keep only uploads. A directory's name alone is trusted only in a new application.
fn allow_overlap(draft: &mut Draft<'_>, trusts_names: bool) {
    let overlapping = draft.application.current_or_newest().filter(|version| version.spec.overlaps_on_uploads());
    // A new plan may have found a database in a directory that had only uploads.
    let has_plan = draft.request.options.observation.as_ref().is_some_and(|observation| observation.is_concluded);
    let mut uploads = match overlapping {
        Some(version) if !has_plan => version.spec.keep.clone(),
        Some(_) | None => Vec::new(),
    };
    if draft.state.supports(Feature::DeclaredUploads) {
        uploads.extend_from_slice(&draft.request.options.uploads);
    }

    let keeps_only_declared = draft.spec.keep.iter().all(|path| path.is_in(&uploads));
    if trusts_names || overlapping.is_some() || keeps_only_declared {
        draft.spec.allow_overlap_on_uploads(&uploads);
    }
}

/// True if the project's files reference a database, or another workspace has both the database and the paths.
fn has_suggested_database(draft: &Draft<'_>) -> bool {
    // A plan suggests no database that a failed deployment has added.
    let is_planned = plans::is_observed(draft.state, &draft.spec);
    is_planned || !draft.request.options.suggested_services.is_empty() || draft.request.content.package.is_some()
}

fn obstacle(draft: &Draft<'_>) -> Option<Obstacle> {
    let is_database = |spec: &ServiceSpec| {
        let kind = service_kinds::kind_of(draft.state, draft.application.id, spec);
        let plugin = kind.as_ref().unwrap_or(&spec.plugin).as_str();
        [POSTGRES, MYSQL].contains(&service::server(plugin).map_or(plugin, |server| server.shared))
    };

    if draft.spec.services.iter().any(is_database) || draft.wanted.variables.contains_key("DATABASE_URL") {
        return Some(Obstacle::Database);
    }
    if kept_paths::nodes_of_writers(draft.state, &draft.application).len() > 1 {
        return Some(Obstacle::SeveralMachines);
    }
    None
}

fn describe_decision(draft: &Draft<'_>, new: &[KeptPath], obstacle: Option<Obstacle>) -> String {
    let paths = keep::describe(new);
    let cost = draft.spec.cost_notice();
    if let Some(obstacle) = obstacle {
        return format!("not keeping {paths}, because {}; `pm keep` overrides this", obstacle.describe());
    }
    format!("keeping {paths} from now on, so later releases do not replace the files there: {cost}")
}

/// Refuses to begin a carry-over whose copy would not fit, because the instances could not start until it does.
///
/// # Errors
/// Names the node.
pub fn check_space_to_keep(state: &State, reports: &NodeReports, id: ApplicationId) -> Result<(), Rejection> {
    let Some(current) = state.current_version_of(id) else {
        return Ok(());
    };

    for (node, heart) in &reports.hearts {
        let writers = heart.report.instances.iter().filter(|instance| current.instances.contains(&instance.id));
        let unkept = writers.flat_map(|instance| &instance.usage).flat_map(|usage| &usage.unkept);
        let needed = unkept.map(|files| files.bytes).fold(0, u64::saturating_add);
        if needed > 0 && heart.report.load.disk_available < needed.saturating_add(DISK_RESERVE_BYTES) {
            return Err(refusal(format!(
                "a copy of the {} that its instances have written does not fit on node {node}: \
                 free some disk space there",
                ByteSize(needed)
            )));
        }
    }

    Ok(())
}
