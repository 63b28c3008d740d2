//! Directories for data that a project expects outside of its own directory, as in its container.
//!
//! Without an image, a sandbox cannot write there. If a variable chooses such a directory, it moves below the kept
//! directory `disk`. In an image, it becomes a volume.

use std::path::Path;

use common::pattern::pattern;

use super::Survey;
use super::variables::Variables;
use crate::draft::{DISK_DIRECTORY, Draft};
use crate::evidence::dockerfile;

pub(super) fn add(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    if draft.is_member {
        return;
    }

    let names = pattern!(r"(UPLOAD|MEDIA|DATA|STORAGE|ATTACHMENT|FILE)S?_(DIR|DIRECTORY|FOLDER|PATH|ROOT)$");
    for (name, variable) in variables.iter().filter(|(name, _)| names.is_match(name)) {
        let Some(default) = variable.default.as_deref().map(|path| path.trim_end_matches('/')) else { continue };
        let is_set = draft.has_variable(name) || survey.existing.variables.contains_key(name);
        // A directory service appears at `/data/NAME`.
        let service = default.strip_prefix("/data/").and_then(|rest| rest.split('/').next());
        let is_service = service.is_some_and(|service| survey.existing.databases.contains(service));
        if is_set || is_service {
            continue;
        }

        let directory = OutsideDirectory { variable: name, path: default, place: &variable.place };
        if draft.is_image() {
            directory.add_volume(survey, draft);
        } else {
            directory.move_to_disk(draft);
        }
    }
}

/// The default of a variable for a directory with data.
struct OutsideDirectory<'a> {
    variable: &'a str,
    path: &'a str,
    place: &'a str,
}

impl OutsideDirectory<'_> {
    fn move_to_disk(&self, draft: &mut Draft) {
        if !pattern!(r"^/(data|uploads?|storage|var/lib)(/[\w-]+)*$").is_match(self.path) {
            return;
        }

        let directory = format!("{DISK_DIRECTORY}{}", self.path);
        let value = format!("{}/{directory}", draft.home.as_deref().unwrap_or("/app"));
        draft.guess(self.place, &format!("{} is `{value}`", self.variable));
        draft.set(self.variable, value);
        draft.keep(&format!("{directory}/"), self.place);
    }

    fn add_volume(&self, survey: &Survey<'_>, draft: &mut Draft) {
        let path = Path::new(self.path);
        let overlaps = |other: &Path| path.starts_with(other) || other.starts_with(path);

        let is_for_data = pattern!(r"^/(data|uploads?|storage|var/lib|home/\w+/\w+)(/[\w-]+)*$").is_match(self.path);
        let is_set_by_image = dockerfile::variable(survey.source, self.variable).is_some();
        let has_code = dockerfile::copies_into(survey.source, self.path)
            || dockerfile::working_directory(survey.source).is_some_and(|code| overlaps(Path::new(&code)));
        let is_kept = draft.disks.iter().any(|disk| overlaps(Path::new(disk)))
            || survey.existing.kept.iter().flatten().any(|kept| kept.path() != path && overlaps(kept.path()));
        if is_for_data && !is_set_by_image && !has_code && !is_kept {
            draft.guess_volume(self.path, self.place);
        }
    }
}
