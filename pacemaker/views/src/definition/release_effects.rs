//! The effects of replacing instances, which no definition shows: on requests, and on the files that they have written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use common::api::comparison::Risk;
use common::application::keep::KeptPath;
use common::application::written::{UNLINKABLE_NOTE, path_argument};
use common::id::{ApplicationId, InstanceTypeName};
use common::job::JobKind;
use common::size::ByteSize;
use pacemaker_core::State;
use pacemaker_core::definition::compare::Effect;
use pacemaker_core::deployment::found_data;
use pacemaker_core::lookups::{kept_paths, previews, releases};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{DataSource, Definition};

use crate::kept_paths::written::{WrittenFilesRule, was_kept};
use crate::managed_servers::settings;
use crate::routes::{self, rules};

/// The note about a release that is deployed without being promoted.
pub(super) fn unpromoted_release_note(version: &Version) -> Effect {
    let text = if version.types().any(|spec| spec.exclusive && spec.is_public()) {
        "the new release answers no requests until it is promoted, because it keeps files or is exclusive"
    } else {
        "the new release starts next to the current one, which stays as it is"
    };
    Effect::note(text, None)
}

/// The current release of an application and the next release, which may be the same.
#[derive(Clone, Copy)]
pub(super) struct ReleaseChange<'a> {
    pub(super) state: &'a State,
    pub(super) application: &'a Application,
    pub(super) current: &'a Version,
    pub(super) next: &'a Version,
}

impl ReleaseChange<'_> {
    /// The effects of making the next release current.
    pub(super) fn switch_effects(&self) -> Vec<Effect> {
        let Self { state, application, current, next } = self;
        let untouched = releases::untouched_types(state, current, next);

        let mut notes: Vec<String> = untouched.iter().map(|name| format!("`{name}` keeps running")).collect();
        if next.is_restart() {
            notes.push("all instances are replaced".to_owned());
        }
        notes.extend(settings::describe_changes(state, application, current, next));
        let changes_quantity =
            next.quantities.iter().any(|(name, new)| current.quantities.get(name).is_some_and(|old| old != new));
        if next.is_untried && next.change.is_none() && changes_quantity {
            notes.push("to let `pm scale` decide for all releases, remove `quantity` from the manifest".to_owned());
        }

        let application_name = state.application_argument(application.id);
        notes.extend(routes::unserved_domains(application, next).map(|(name, instance_type)| {
            format!(
                "`{name}` leads nowhere, because the application has no instance type `{instance_type}` now; \
                 choose another with `pm domain add {application_name} {name} --type TYPE`"
            )
        }));
        let trial = application.rules.trial.filter(|trial| trial.version != next.number);
        notes.extend(trial.map(|trial| format!("release {} loses its weight, and stops", trial.version)));
        if application.rules.maintenance.is_some() {
            notes.push("maintenance stays on, so visitors do not get the new release".to_owned());
        }
        if !state.transfers().contains_key(&application.id) && application.procedure.is_none() {
            notes.extend(rules::describe_stopped(state, application));
        }

        let mut effects: Vec<_> = notes.into_iter().map(|text| Effect::note(text, None)).collect();
        let has_downtime = next.types().any(|spec| {
            spec.exclusive && spec.is_public() && !untouched.contains(&spec.name) && !application.has_stopped(spec)
        });
        if has_downtime {
            effects.push(Effect::note(
                "requests wait while the old instances stop and the new ones start",
                Some(Risk::RequestsWait),
            ));
        }
        effects
    }

    /// The changes in directories of the source that only filled their volume at its first start.
    pub(super) fn undeployed_files(&self) -> Vec<Effect> {
        // Going back to earlier code deploys no files, even if it takes a new release to keep the current secrets.
        let has_run = |version: &Version| !version.is_untried && version.original() == self.next.original();
        if self.application.versions.values().any(has_run) {
            return Vec::new();
        }

        let changed = self.next.seeds.iter().filter_map(|(directory, entries)| {
            let before = self.current.seeds.get(directory)?;
            let names: BTreeSet<&String> = before.keys().chain(entries.keys()).collect();
            let paths: Vec<String> = names
                .into_iter()
                .filter(|name| before.get(*name) != entries.get(*name))
                .map(|name| format!("`{directory}/{name}`"))
                .collect();
            (!paths.is_empty()).then(|| paths.join(", "))
        });

        let texts = changed.map(|paths| {
            format!(
                "the changes to {paths} are not deployed, because the volume has its own files by now: \
                 add `:ro` to the mount to deploy them each time"
            )
        });
        texts.map(|text| Effect::note(text, Some(Risk::LosesData))).collect()
    }

    /// The paths that the job, or a release before the change, will keep. This predicts them from the reports, because
    /// a job searches only after its build.
    fn found_paths(&self, rule: Option<&WrittenFilesRule>, reports: &NodeReports) -> Vec<KeptPath> {
        let Self { state, application, current, next } = self;
        let reported = |id, node| {
            let usage = reports.usage_of(id, node)?;
            let data_paths = usage.data_paths.clone()?;
            Some(match rule {
                Some(rule) => rule.paths_to_keep(data_paths, &usage.written),
                None => data_paths,
            })
        };

        let results = kept_paths::last_instances(state, application, current, next)
            .into_iter()
            .map(|(id, node)| (id, node, reported(id, node)));
        let found_data = if current.number == next.number && rule.is_some() {
            found_data::keepable_data(state, application, next, results.collect())
        } else {
            found_data::found_data(state, application, next, results.collect())
        };
        found_data.map(|data| data.paths).unwrap_or_default()
    }

    /// The files outside of kept paths that replaced, removed or published instances have written.
    pub(super) fn written_files(&self, running: &Definition, reports: &NodeReports) -> Vec<Effect> {
        let Self { state, application, current, next } = self;
        let untouched = releases::untouched_types(state, current, next);
        let is_affected = |instance_type: &InstanceTypeName| {
            let is_replaced = current.number != next.number && !untouched.contains(instance_type);
            let is_scaled_down = next.quantities.get(instance_type) < running.quantities.get(instance_type);
            is_replaced || is_scaled_down || is_being_published(state, application.id)
        };

        let rule = WrittenFilesRule::between(state, application, current, next);
        let found_paths = self.found_paths(rule.as_ref(), reports);
        let is_lost = |path: &str| {
            let is_found = found_paths.iter().any(|found| Path::new(path).starts_with(found.path()));
            let is_disposable = rule.as_ref().is_some_and(|rule| rule.is_disposable(path));
            !is_found && !is_disposable
        };

        let mut lost_bytes = BTreeMap::<&str, u64>::new();
        let mut unlinkable = BTreeSet::<&str>::new();
        let mut writers = BTreeSet::new();
        let mut has_data = false;
        for instance in state.instances_of(current).filter(|instance| is_affected(&instance.instance_type)) {
            let usage = reports.usage_of(instance.id, instance.node);
            for files in usage.into_iter().flat_map(|usage| &usage.unkept) {
                if next.spec.persists(&files.path) {
                    writers.insert(instance.node);
                } else if is_lost(&files.path) {
                    let bytes = lost_bytes.entry(&files.path).or_default();
                    *bytes = bytes.saturating_add(files.bytes);
                    // A directory is listed as a whole, even if all of its data is going to be kept.
                    let data = usage.map(|usage| usage.written.possible_data_at(&files.path)).unwrap_or_default();
                    has_data |= data.iter().any(|path| {
                        is_lost(path.as_str()) && !next.spec.persists(path) && !was_kept(application, path)
                    });
                }
                if usage.is_some_and(|usage| usage.written.is_unlinkable(&files.path)) {
                    unlinkable.insert(&files.path);
                }
            }
        }
        writers.retain(|node| Some(*node) != application.data_node);

        let mut effects: Vec<Effect> = writers
            .iter()
            .map(|node| {
                let text = format!(
                    "only the files on one node are carried over, not those on node {node}: \
                     `pm app exec` can copy them first"
                );
                Effect::note(text, self.may_stop().then_some(Risk::LosesData))
            })
            .collect();
        if !lost_bytes.is_empty() {
            // Protection promises that any change can be undone, even for files that a start may write again.
            let needs_consent = application.protection.is_some() || (has_data && self.may_stop());
            let text = self.describe_lost_files(&lost_bytes, &unlinkable);
            effects.push(Effect::note(text, needs_consent.then_some(Risk::LosesData)));
        }
        effects
    }

    /// False for the changes that never stop for files: rollbacks, and those of a preview.
    fn may_stop(&self) -> bool {
        let is_rollback = self.current.number != self.next.number
            && self.state.running_job(self.application).is_some_and(|record| record.job.kind == JobKind::Rollback);
        !is_rollback && previews::preview_source(self.state, self.application).is_none()
    }

    fn describe_lost_files(&self, lost_bytes: &BTreeMap<&str, u64>, unlinkable: &BTreeSet<&str>) -> String {
        let (sizes, paths): (Vec<_>, Vec<_>) = lost_bytes
            .iter()
            .map(|(path, bytes)| {
                let note = if unlinkable.contains(path) { UNLINKABLE_NOTE } else { "" };
                (format!("{} to `{path}`{note}", ByteSize(*bytes)), path_argument(path))
            })
            .unzip();
        format!(
            "the instances have written {}, which the new ones do not get: \
             `pm keep {} {}` keeps these files, also within a week afterwards",
            sizes.join(", "),
            self.state.application_argument(self.application.id),
            paths.join(" ")
        )
    }
}

pub(super) fn is_being_published(state: &State, id: ApplicationId) -> bool {
    state.transfers().values().any(|transfer| transfer.source == DataSource::Published(id))
}
