//! Directories for data that a project expects outside of its own directory, as in its container.
//!
//! A sandbox cannot write there. If a variable chooses such a directory, it moves below the kept directory `disk`.

use common::pattern::pattern;

use super::Survey;
use super::variables::Variables;
use crate::draft::{DISK_DIRECTORY, Draft};

pub(super) fn add(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    if draft.is_image() || draft.is_member {
        return;
    }

    let names = pattern!(r"(UPLOAD|MEDIA|DATA|STORAGE|ATTACHMENT|FILE)S?_(DIR|DIRECTORY|FOLDER|PATH|ROOT)$");
    let containers = pattern!(r"^/(data|uploads?|storage|var/lib)(/[\w-]+)*$");
    for (name, variable) in variables.iter().filter(|(name, _)| names.is_match(name)) {
        let Some(default) = variable.default.as_deref().map(|path| path.trim_end_matches('/')) else { continue };
        let is_set = draft.has_variable(name) || survey.existing.variables.contains_key(name);
        // A directory service appears at `/data/NAME`.
        let service = default.strip_prefix("/data/").and_then(|rest| rest.split('/').next());
        let is_service = service.is_some_and(|service| survey.existing.databases.contains(service));
        if is_set || is_service || !containers.is_match(default) {
            continue;
        }

        let directory = format!("{DISK_DIRECTORY}{default}");
        let value = format!("{}/{directory}", draft.home.as_deref().unwrap_or("/app"));
        draft.guess(&variable.place, &format!("{name} is `{value}`"));
        draft.set(name, value);
        draft.keep(&format!("{directory}/"), &variable.place);
    }
}
