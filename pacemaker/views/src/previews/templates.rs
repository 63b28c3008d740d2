//! Decides when a new template is made, where its data comes from, and which template previews may use.

use common::digest::Digest;
use common::previews::PreviewData;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::lookups::preview_data::scrubbed_services;
use pacemaker_core::lookups::previews::roles::{PreviewRole, last_template};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::previews::{DataRecipe, PullRequestRecord, Template, TemplateInputs};
use pacemaker_core::records::repositories::{BRANCH, Repository};
use pacemaker_core::repositories::previews::next_template_number;

use crate::data::restores::migration_time;
use crate::definition::previews::inheritance::inherited_variables;

/// The age at which data is scrubbed again. Caches of builds without a lock file last as long.
const AGE_MAX: Span = Span::seconds(24 * 3_600);
/// The pause after a failure, unless the code or the settings change. A scrubbing may take this long.
const RETRY_DELAY: Span = Span::seconds(3_600);

/// The parts of an original that decide what its next template contains. None if its previews need no template.
pub fn inputs_of(state: &State, original: &Application) -> Option<TemplateInputs> {
    if !state.supports(Feature::SafePreviews) || !original.repository.as_ref()?.has_previews {
        return None;
    }
    let current = original.current_version()?;
    let recipe = recipe_of(state, original);
    if recipe == DataRecipe::Empty && current.spec.prepare.is_none() {
        return None;
    }

    Some(TemplateInputs {
        release: current.original(),
        variables: digest_of_variables(state, original),
        shared: original.previews.options.shared.clone(),
        recipe,
    })
}

/// A digest of the variables that previews get.
pub(super) fn digest_of_variables(state: &State, original: &Application) -> Digest {
    let variables = inherited_variables(state, original);
    let texts = variables.iter().flat_map(|(key, value)| [key.as_str(), value.text()]);
    Digest::of(Vec::from_iter(texts).join("\0").as_bytes())
}

/// The way in which the previews of an original get their data.
pub fn recipe_of(state: &State, original: &Application) -> DataRecipe {
    let options = &original.previews.options;
    match (&original.previews.scrub, &options.seed) {
        (Some(_), _) if scrubbed_services(state, original, &options.files).is_empty() => DataRecipe::Empty,
        (Some(command), _) => DataRecipe::Scrub { command: command.clone(), files: options.files.clone() },
        (None, Some(command)) => DataRecipe::Seed(command.clone()),
        (None, None) => DataRecipe::Empty,
    }
}

/// The inputs of the template to make now. An attempt that is under way stays due, so that a new leader repeats it.
pub fn due_template(state: &State, original: &Application, now: Timestamp) -> Option<TemplateInputs> {
    let inputs = inputs_of(state, original)?;
    let records = &original.preview_records;
    if let Some(attempt) = &records.attempt {
        let Template { started, inputs: tried, .. } = &attempt.template;
        let is_paused = *tried == inputs && (now.since(*started) < RETRY_DELAY || !is_making_previews(original, now));
        match attempt.failure {
            None => return Some(inputs),
            Some(_) if is_paused => return None,
            Some(_) => {}
        }
    }

    // The live code may be about to change.
    if original.busy_with().is_some() {
        return None;
    }
    let Some(template) = intact_template(state, original).map(|(template, _)| template) else {
        return Some(inputs);
    };
    let age = now.since(template.data.map_or(template.started, PreviewData::time));
    let is_stale = template.inputs != inputs || age >= AGE_MAX;
    (template.inputs.recipe != inputs.recipe || (is_stale && is_making_previews(original, now))).then_some(inputs)
}

/// True if a pull request waits, or a preview was in use in the last day.
fn is_making_previews(original: &Application, now: Timestamp) -> bool {
    let is_waiting = |repository: &Repository| {
        repository.wanted.iter().any(|(number, wanted)| *number != BRANCH && !wanted.is_closed)
    };
    let is_in_use = |record: &PullRequestRecord| record.status.has_preview() && now.since(record.used) < AGE_MAX;
    original.repository.as_deref().is_some_and(is_waiting)
        || original.preview_records.pull_requests.values().any(is_in_use)
}

/// The last template and its application, unless that was deleted, or has lost its data with a node or the cluster.
fn intact_template<'a>(state: &'a State, original: &'a Application) -> Option<(&'a Template, &'a Application)> {
    let template = original.preview_records.template.as_ref()?;
    let application = last_template(state, original).filter(|application| application.current.is_some())?;

    let servers = application.servers.values().filter_map(|id| state.applications().get(id));
    let is_lost = servers.chain([application]).any(|part| !part.lost.is_empty());
    let restore = state.cluster_backups().restore.as_ref();
    let is_from_before_restore = restore.is_some_and(|restore| template.started < restore.at);
    (!is_lost && !is_from_before_restore).then_some((template, application))
}

/// The template whose data new previews get, and that data. It is the last good one, unless users have since chosen
/// another kind of data, or have taken back some of its files.
pub fn template_with_data<'a>(state: &'a State, original: &'a Application) -> Option<(&'a Application, PreviewData)> {
    let (template, application) = intact_template(state, original)?;
    let is_allowed = match (&template.inputs.recipe, recipe_of(state, original)) {
        (DataRecipe::Scrub { files: copied, .. }, DataRecipe::Scrub { files: named, .. }) => copied.is_subset(&named),
        (DataRecipe::Seed(_), DataRecipe::Seed(_)) => true,
        _ => false,
    };
    if is_allowed { Some((application, template.data?)) } else { None }
}

/// True while new previews wait for the first template with today's kind of data. They do not wait for a refresh.
pub(super) fn is_awaited(state: &State, original: &Application) -> bool {
    let Some(inputs) = inputs_of(state, original) else { return false };
    let is_ready =
        intact_template(state, original).is_some_and(|(template, _)| template.inputs.recipe == inputs.recipe);
    let attempt = original.preview_records.attempt.as_ref();
    let has_failed = attempt.is_some_and(|attempt| attempt.failure.is_some() && attempt.template.inputs == inputs);
    !is_ready && !has_failed
}

/// True while a template is being made.
pub(super) fn is_refreshing(original: &Application) -> bool {
    original.preview_records.attempt.as_ref().is_some_and(|attempt| attempt.failure.is_none())
}

/// The last template, if only its code is outdated, so that a new template can have its data without a scrubbing.
pub fn reusable_data<'a>(
    state: &'a State,
    original: &'a Application,
    now: Timestamp,
) -> Option<(&'a Application, PreviewData)> {
    let (application, data) = template_with_data(state, original)?;
    let has_same_recipe = original.preview_records.template.as_ref()?.inputs.recipe == recipe_of(state, original);
    let is_migrated = migration_time(original).is_some_and(|migrated| migrated > data.time());
    (has_same_recipe && !is_migrated && now.since(data.time()) < AGE_MAX).then_some((application, data))
}

/// The number of the next template. Workspaces from an earlier connection may still have the lowest numbers.
pub fn free_number(state: &State, original: &Application) -> u64 {
    let is_taken = |role: PreviewRole| {
        role.workspace(state, original).is_some_and(|stub| state.workspace_by_stub(&stub).is_some())
    };
    let mut number = next_template_number(&original.preview_records);
    while is_taken(PreviewRole::Template(number)) || is_taken(PreviewRole::Scrubbing(number)) {
        number = number.saturating_add(1);
    }
    number
}

/// The live commit, if the cluster has fetched it from the repository. Otherwise, a template gets the newest commit.
pub fn live_commit(original: &Application) -> Option<String> {
    let revision = original.current_version()?.revision.as_ref().filter(|revision| !revision.is_changed)?;
    let repository = original.repository.as_ref()?;

    let last = repository.watch.deployed.iter().filter_map(|deployed| deployed.release.as_ref());
    let earlier = repository.fetches.iter().filter_map(|fetch| fetch.fetched.revision.as_ref());
    last.chain(earlier).any(|fetched| fetched == revision).then(|| revision.commit.clone())
}
