//! Finds the files that a change would drop although no user has decided that.
//!
//! Only requests to deploy, to restart and to change settings are checked. A rollback, a drain or a failover must not
//! wait for a person, and `pm keep` is one of the two decisions.

use std::collections::BTreeSet;

use common::api::comparison::{Difference, Part, Risk};
use common::application::keep::{COST_NOTICE, KeptPath};
use common::application::written::{DISPOSABLE_PATHS, FILES_NOT_KEPT, KEEP, WRITTEN_FILES, WrittenData};
use common::id::{InstanceId, JobId, NodeId};
use common::job::StepName;
use common::text::shell_word;
use pacemaker_core::State;
use pacemaker_core::deployment::found_data::{SearchResult, found_data};
use pacemaker_core::lookups::{kept_paths, previews, releases, scopes};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::users::Scope;

use crate::definition::risks::argument;
use crate::kept_paths::written::WrittenFilesRule;

/// A change that needs a decision about the files that it does not keep.
#[derive(Debug)]
pub struct CheckedChange<'a> {
    /// A copy of the state, in which the change's job has just begun.
    after: &'a State,
    application: &'a Application,
    current: &'a Version,
    next: &'a Version,
    /// The rule that its job will follow.
    pub rule: WrittenFilesRule,
}

impl<'a> CheckedChange<'a> {
    /// None if the job replaces no instances, or only warns about their files. The files of a preview are disposable.
    pub fn of_job(after: &'a State, id: JobId) -> Option<Self> {
        let job = after.job(id)?;
        let application = after.applications().get(&job.application)?;
        let is_promoted = job.steps.iter().any(|step| step.name == StepName::Promote);
        if !is_promoted || previews::preview_source(after, application).is_some() {
            return None;
        }

        Some(Self {
            after,
            application,
            current: application.current_version()?,
            next: application.versions.get(&job.version_number)?,
            rule: WrittenFilesRule::of_job(after, id)?,
        })
    }

    /// The instances whose files the job may keep.
    pub fn searched_instances(&self) -> Vec<(InstanceId, NodeId)> {
        kept_paths::last_instances(self.after, self.application, self.current, self.next)
    }

    /// All instances that the change replaces, except those of silent nodes.
    pub fn replaced_instances(&self) -> BTreeSet<(InstanceId, NodeId)> {
        let untouched = releases::untouched_types(self.after, self.current, self.next);
        self.after
            .instances_of(self.current)
            .filter(|instance| !untouched.contains(&instance.instance_type) && !self.after.is_silent(instance.node))
            .map(|instance| (instance.id, instance.node))
            .chain(self.searched_instances())
            .collect()
    }

    /// The question about the irreplaceable paths that neither the release nor its job would keep; none if there are no
    /// such paths. `written` is from the replaced instances, and `results` are from the searched instances.
    pub fn question(&self, written: &[WrittenData], results: Vec<SearchResult>) -> Option<Difference> {
        let found = found_data(self.after, self.application, self.next, results);
        let found_paths = found.map(|found| found.paths).unwrap_or_default();

        let dropped: BTreeSet<String> = written
            .iter()
            .flat_map(|data| &data.irreplaceable)
            .filter(|path| !path.is_in(&found_paths))
            .map(KeptPath::to_string)
            .filter(|path| !self.is_decided(path))
            .collect();
        if dropped.is_empty() {
            return None;
        }

        let dropped = Vec::from_iter(dropped);
        let text = format!(
            "the application has written to `{}`, which is not safe to keep automatically, so the new instances would \
             not get it. {} {}",
            dropped.join("`, `"),
            self.describe_keeping(&dropped, &found_paths, written),
            self.describe_dropping(&dropped)
        );

        let (workspace, application) = scopes::scope_names(self.after, Scope::Application(self.application.id));
        Some(Difference {
            workspace: workspace?,
            application: application?,
            part: Part::Other,
            name: FILES_NOT_KEPT.to_owned(),
            text,
            risk: Some(Risk::LosesData),
        })
    }

    /// True if a user has chosen to keep a path, to drop it, or to stop keeping it.
    fn is_decided(&self, path: &str) -> bool {
        let was_kept =
            self.application.versions.values().any(|release| !release.is_untried && release.spec.persists(path));
        was_kept || self.next.spec.persists(path) || self.rule.is_disposable(path)
    }

    /// True if only this change would turn the rule on. The advised commands come before it and also replace the
    /// instances, so they must keep the safe paths themselves.
    fn is_rule_new(&self) -> bool {
        !kept_paths::keeps_written_files(self.after, self.application, self.current, self.current)
    }

    fn describe_keeping(&self, dropped: &[String], found_paths: &[KeptPath], written: &[WrittenData]) -> String {
        let is_unlinkable = |path: &&str| written.iter().any(|data| data.is_unlinkable(path));
        let unlinkable: Vec<&str> = dropped.iter().map(String::as_str).filter(is_unlinkable).collect();
        if !unlinkable.is_empty() {
            return format!(
                "A kept file is a link, which would break `{}`: to keep such a file, edit it with `pm app exec`, and \
                 replace `__DIR__` and the like with absolute paths.",
                unlinkable.join("`, `")
            );
        }

        let mut arguments: Vec<String> = dropped.iter().map(|path| argument(path)).collect();
        if self.is_rule_new() {
            arguments.extend(found_paths.iter().map(|path| argument(&path.to_string())));
        }
        format!(
            "`pm keep {} {}` keeps the files; then {COST_NOTICE}, and later releases no longer change the files there.",
            self.after.application_argument(self.application.id),
            arguments.join(" ")
        )
    }

    fn describe_dropping(&self, dropped: &[String]) -> String {
        let application = self.after.application_argument(self.application.id);
        let disposable = shell_word(&self.rule.disposable_with(dropped));
        let choice = if self.is_rule_new() { format!(" {WRITTEN_FILES}={KEEP}") } else { String::new() };

        format!(
            "`pm env set {application} {DISPOSABLE_PATHS}={disposable}{choice}` drops the files, immediately and in \
             every later change."
        )
    }
}
