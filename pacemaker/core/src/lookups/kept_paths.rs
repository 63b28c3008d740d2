//! Finds the instances whose files are carried over to new kept paths, or are searched for data to keep.

use common::id::{InstanceId, JobId, NodeId};
use common::job::StepName;
use common::protocol::Feature;

use crate::lookups::{migrations, plans, releases};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::Value;
use crate::replay::ReplayRule;
use crate::state::State;

/// The variable by which an application chose the rule for written files in the logs of format 7.
const FORMAT_7_CHOICE: &str = "PAASMAKER_WRITTEN_FILES";

/// Refuses new kept paths on a node where none of the instances runs whose files would be carried over.
pub(crate) fn check_writers(
    state: &State,
    application: &Application,
    version: &Version,
    node: NodeId,
) -> Result<(), Rejection> {
    let Some(current) = application.current_version() else { return Ok(()) };
    if current.keeps_all(&version.spec.keep) {
        return Ok(());
    }

    let writer_nodes: Vec<NodeId> =
        state.instances_of(current).filter(|instance| instance.assigned).map(|instance| instance.node).collect();
    let Some(writer_node) = writer_nodes.first() else { return Ok(()) };
    if writer_nodes.contains(&node) {
        return Ok(());
    }

    let reason = format!(
        "the kept paths would be on {}, so the files that `{}` has written on {} would be lost: \
         copy them with `pm app exec`, scale the application to 0, and try again",
        state.describe_node(node),
        application.name,
        state.describe_node(*writer_node),
    );
    Err(RejectionCode::Invalid.with(reason))
}

/// The nodes on which the current version runs. The node of the first type's oldest instance comes first.
pub fn nodes_of_writers(state: &State, application: &Application) -> Vec<NodeId> {
    let Some(version) = application.current_version() else {
        return Vec::new();
    };

    let mut nodes = Vec::new();
    for spec in &version.spec.instance_types {
        for instance in state.instances_of(version) {
            let node = state.nodes.get(&instance.node);
            if instance.assigned
                && instance.instance_type == spec.name
                && node.is_some_and(|node| node.takes_instances())
                && !nodes.contains(&instance.node)
            {
                nodes.push(instance.node);
            }
        }
    }

    nodes
}

/// True if a switch between two versions keeps the data that hearts find.
pub fn keeps_found_data(state: &State, application: &Application, current: &Version, next: &Version) -> bool {
    if state.supports(Feature::OnePlan) {
        // A managed server has all of its data in a directory service.
        return application.serves.is_none();
    }
    plans::had_second_generation(&current.spec) || keeps_written_files(state, application, current, next)
}

/// True if a switch between two versions follows [the rule](common::application::written) for written files.
pub fn keeps_written_files(state: &State, application: &Application, current: &Version, next: &Version) -> bool {
    if state.supports(Feature::OnePlan) {
        return application.serves.is_none();
    }
    if !state.follows(ReplayRule::WrittenFiles) {
        return false;
    }

    let is_chosen = |version: &Version| match variable_of(version, FORMAT_7_CHOICE)?.trim() {
        value if value.eq_ignore_ascii_case("keep") => Some(true),
        value if value.eq_ignore_ascii_case("warn") => Some(false),
        _ => None,
    };
    let is_default = |version: &Version| plans::had_fourth_generation(&version.spec);
    // Files that were written under the rule still get it if the next version does not say, as after a rollback.
    let had_rule = is_chosen(current).unwrap_or_else(|| is_default(current));
    is_chosen(next).unwrap_or_else(|| had_rule || is_default(next))
}

/// The value of a variable that is meant for the platform, from a version's settings or else from its manifest.
pub fn variable_of<'a>(version: &'a Version, name: &str) -> Option<&'a str> {
    let setting = version.settings.iter().find(|setting| setting.name.as_str() == name);
    match setting.map(|setting| setting.value) {
        Some(Value::Plain(text)) => Some(text.as_str()),
        Some(Value::Secret(_)) | None => version.types().find_map(|spec| spec.env.get(name)).map(String::as_str),
    }
}

/// The step of a job that waits for a search for data, and the instances to search.
pub fn due_search(state: &State, id: JobId) -> Option<(StepName, Vec<(InstanceId, NodeId)>)> {
    let record = state.jobs.get(&id)?;
    let job = &record.job;
    let step = record.step()?;

    let application = state.applications.get(&job.application)?;
    let current = application.current_version()?;
    let next = application.versions.get(&job.version_number)?;

    let is_ahead = |name: &StepName| job.steps.iter().any(|step| step.name == *name && step.started.is_none());
    let needed_steps = [step, StepName::Place, StepName::Promote];
    let is_due = matches!(step, StepName::Release | StepName::Place)
        && needed_steps.iter().all(is_ahead)
        && state.follows(ReplayRule::FoundData)
        && keeps_found_data(state, application, current, next)
        && migrations::awaited_restore(state, application).is_none()
        && !migrations::awaits_backup(state, application);
    is_due.then(|| (step, last_instances(state, application, current, next)))
}

/// The only instance of each type that `next` replaces, or the type's last instance if it has none now. `web` comes
/// first.
pub fn last_instances(
    state: &State,
    application: &Application,
    current: &Version,
    next: &Version,
) -> Vec<(InstanceId, NodeId)> {
    let untouched = releases::untouched_types(state, current, next);
    let mut names = Vec::from_iter(current.types().map(|spec| &spec.name));
    names.retain(|name| current.quantity(name) <= 1 && !untouched.contains(*name));
    names.sort_by_key(|name| name.as_str() != "web");

    names
        .into_iter()
        .filter_map(|name| {
            // While an instance moves, the older instance has the data.
            let placed = state
                .instances_of(current)
                .filter(|instance| instance.instance_type == *name)
                .min_by_key(|instance| (!instance.assigned, instance.id))
                .map(|instance| (instance.id, instance.node));
            let gone = application
                .gone
                .iter()
                .rfind(|instance| instance.version == current.number && instance.instance_type == *name)
                .map(|instance| (instance.id, instance.node));
            placed.or(gone)
        })
        .filter(|(_, node)| !state.is_silent(*node))
        .collect()
}
