//! SQLite databases that are in memory unless a setting names a file. Each restart would lose their data.

use std::path::Path;

use common::pattern::{capture, compile, pattern};

use super::Survey;
use super::variables::Variables;
use crate::draft::Draft;
use crate::evidence::{dockerfile, scripts};

const IN_MEMORY: &str = ":memory:";
/// The kept directory for the files that replace such databases.
pub(crate) const DIRECTORY: &str = "sqlite-data";

/// A setting whose default is a database in memory.
struct MemorySetting {
    name: String,
    default: String,
    place: String,
    /// True if the code reads the variable of the same name.
    has_variable: bool,
}

/// Gives each such database a kept file, or else asks for its variable.
pub(super) fn add(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    for setting in find(survey, variables) {
        if is_set(survey, &setting.name, draft) {
            continue;
        }

        let MemorySetting { name, place, .. } = &setting;
        if let Some(value) = kept_address(survey, &setting, draft) {
            draft.guess(place, &format!("{name} is `{value}`"));
            draft.replace(name, value);
            draft.keep(&format!("{DIRECTORY}/"), place);
            // The build may open the database.
            draft.prepare_first(format!("mkdir -p -- {DIRECTORY}"), place);
            continue;
        }

        let first_step = if setting.has_variable { "" } else { "make sure that the code reads that variable, and " };
        draft.unset(name);
        draft.needs.required.insert(name.clone(), place.clone());
        draft.warn(format!(
            "{place}: unless {name} is set, the database is in memory, and each restart loses its data: \
             {first_step}set it to a file in a directory that you keep with `pm keep APP PATH`"
        ));
    }
}

/// The variables and the constants for the application's own database that have no other default than the memory.
fn find(survey: &Survey<'_>, variables: &Variables) -> Vec<MemorySetting> {
    let is_main_database = |name: &str| {
        pattern!(r"(^|_)(DATABASE|DB|SQLITE3?)(_(UR[IL]|DSN|PATH|FILE|FILE_?NAME|NAME|STORAGE))?$").is_match(name)
            && !pattern!(r"TEST|CACHE|TE?MP_").is_match(name)
    };

    let mut settings = Vec::new();
    for (name, variable) in variables.iter().filter(|(name, _)| is_main_database(name)) {
        let Some(default) = variable.default.clone() else { continue };
        let has_file_default = pattern!(r"\w\.(sqlite3?|db)\b").is_match(&variable.fallback);
        if default.contains(IN_MEMORY) && !has_file_default {
            let place = variable.place.clone();
            settings.push(MemorySetting { name: name.clone(), default, place, has_variable: true });
        }
    }

    let constants = pattern!(r#"\b([A-Z][A-Z\d_]+)['"\]]* *[=:] *['"]([\w+:/]*:memory:)['"]"#);
    for constant in survey.code.matches(constants) {
        let name = constant.group(1);
        let is_read = variables.get(name).is_some_and(|variable| !variable.line.is_empty());
        if !is_main_database(name) || is_read {
            continue;
        }

        // If there are several values, the memory is usually for tests.
        let assignment = compile(&format!(r#"\b{name}['"\]]* *(=[^=]|: *\S)"#));
        let is_only_value = survey.code.matches(&assignment).count() == 1;
        let is_for_tests = pattern!(r"(?im)^\s*(class|def) _?test").is_match(&constant.file.text);
        if !is_only_value || is_for_tests {
            continue;
        }

        // This is the form of a loop that lets a variable replace each setting.
        let reads_all_settings = pattern!(r"config\[\w+\] *= *os\.(environ|getenv)\b").is_match(&constant.file.text);
        settings.push(MemorySetting {
            name: name.to_owned(),
            default: constant.group(2).to_owned(),
            place: constant.place(),
            has_variable: reads_all_settings,
        });
    }
    settings
}

/// True if a user, a file of the project or the image gives a setting another value.
fn is_set(survey: &Survey<'_>, name: &str, draft: &Draft) -> bool {
    let existing = survey.existing;
    if existing.variables.contains_key(name) || existing.service_variables.contains(name) {
        return true;
    }
    if draft.has_variable(name) {
        return draft.env.get(name).is_none_or(|value| !value.contains(IN_MEMORY));
    }
    if !draft.is_image() {
        return false;
    }

    let image_scripts = scripts::of_image(survey.source);
    dockerfile::built_text(survey.source).contains(name)
        || image_scripts.iter().flat_map(|script| &script.lines).any(|line| line.text.contains(name))
}

/// The address of a kept file, in the form of the default; none if only the user can choose it.
fn kept_address(survey: &Survey<'_>, setting: &MemorySetting, draft: &Draft) -> Option<String> {
    if !setting.has_variable || draft.is_image() || draft.is_member {
        return None;
    }

    // A running application may name its database in a file of settings, and a new variable would hide that data.
    if let Some(kept) = &survey.existing.kept
        && kept.iter().all(|path| path.path() != Path::new(DIRECTORY))
    {
        return None;
    }

    let scheme = capture(pattern!(r"^(sqlite(?:\+\w+)?:///|sqlite:|file:|):memory:"), &setting.default)?;
    let home = draft.home.as_deref().unwrap_or("/app");
    Some(format!("{scheme}{home}/{DIRECTORY}/{}.sqlite", setting.name.to_ascii_lowercase()))
}
