//! The question about the files that a change would drop, with the two commands that answer it.

use std::collections::BTreeSet;
use std::path::Path;

use common::api::comparison::{Difference, Part, Risk};
use common::application::keep::COST_NOTICE;
use common::application::written::{DISPOSABLE_PATHS, FILES_NOT_KEPT, WrittenData, path_argument};
use common::text::shell_word;
use pacemaker_core::lookups::scopes;
use pacemaker_core::records::users::Scope;

use super::{CheckedChange, Danger};

/// The files that a change would drop or split.
#[derive(Debug, Default)]
pub(super) struct DroppedFiles {
    pub(super) paths: BTreeSet<String>,
    /// True if a deletion cannot keep some of them, because their node is down.
    pub(super) is_node_down: bool,
    /// True if a deletion cannot keep some of them before an instance has started.
    pub(super) needs_start: bool,
}

impl CheckedChange<'_> {
    /// The question about the dropped `files`, which are among the `written` data.
    pub(super) fn question(&self, files: &DroppedFiles, written: &[&WrittenData]) -> Option<Difference> {
        let dropped = Vec::from_iter(files.paths.iter().cloned());
        let keeping = if files.is_node_down {
            "The node with the files is down, so they can only be kept when it is back.".to_owned()
        } else if files.needs_start {
            "Files are only kept when their instance starts, so start the application, or scale it up, first."
                .to_owned()
        } else {
            self.describe_keeping(&dropped, written)
        };

        let paths: Vec<String> = dropped.iter().map(|path| describe_path(path, written)).collect();
        let text = format!(
            "the application has written to {}, {}. {keeping} {}",
            paths.join(", "),
            self.describe_danger(),
            self.describe_dropping(&dropped)
        );

        let (workspace, application) = scopes::scope_names(self.state, Scope::Application(self.application.id));
        Some(Difference {
            workspace: workspace?,
            application: application?,
            part: Part::Other,
            name: FILES_NOT_KEPT.to_owned(),
            text,
            risk: Some(Risk::LosesData),
        })
    }

    fn describe_danger(&self) -> &'static str {
        match self.danger {
            Danger::Switch => "which is not safe to keep automatically, so the new instances would not get it",
            Danger::Growth => "which cannot be kept automatically, so each instance would have different files",
            Danger::Removal => "which cannot be kept automatically, so it would be lost with its instance",
            Danger::Publication => "which cannot be kept automatically, so the copy would not get it",
            Danger::SharedTraffic => "which is not kept, so the visitors of the other release would not see it",
            Danger::Deletion | Danger::NightlyBackup => {
                "which cannot be kept automatically, so no backup would have it"
            }
        }
    }

    fn describe_keeping(&self, dropped: &[String], written: &[&WrittenData]) -> String {
        let is_unlinkable = |path: &&str| written.iter().any(|data| data.is_unlinkable(path));
        let unlinkable: Vec<&str> = dropped.iter().map(String::as_str).filter(is_unlinkable).collect();
        if !unlinkable.is_empty() {
            return format!(
                "A kept file is a link, which would break `{}`: to keep such a file, edit it with `pm app exec`, and \
                 replace `__DIR__` and the like with absolute paths.",
                unlinkable.join("`, `")
            );
        }

        let is_stopped = self.danger != Danger::Switch && self.application.stopped.is_some();
        let condition = if is_stopped { "Once you have started the application, " } else { "" };
        let arguments: Vec<String> = dropped.iter().map(|path| path_argument(path)).collect();
        format!(
            "{condition}`pm keep {} {}` keeps the files; then {COST_NOTICE}, and later releases no longer change the \
             files there.",
            self.state.application_argument(self.application.id),
            arguments.join(" ")
        )
    }

    fn describe_dropping(&self, dropped: &[String]) -> String {
        let application = self.state.application_argument(self.application.id);
        let disposable = shell_word(&self.rule.disposable_with(dropped));
        let without_backup = if self.danger == Danger::Deletion {
            format!(" `pm app delete {application} --no-backup` deletes the application without any final backup.")
        } else {
            String::new()
        };
        format!(
            "`pm env set {application} {DISPOSABLE_PATHS}={disposable}` drops the files, immediately and in every \
             later change.{without_backup}"
        )
    }
}

/// A path, with one of the written files if it is a directory.
fn describe_path(path: &str, written: &[&WrittenData]) -> String {
    let example = written.iter().flat_map(|data| &data.examples).find(|file| Path::new(file).starts_with(path));
    match example {
        Some(file) => format!("`{path}` (such as `{file}`)"),
        None => format!("`{path}`"),
    }
}
