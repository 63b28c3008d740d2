//! Compares a finished plan with the files of other platforms, however the project is built: stops at a broken file or
//! a lost restriction of access, and names the files that were not read.

use super::{PLATFORMS, nixpacks, render};
use crate::plan::draft::Draft;
use crate::plan::rules::Rule;
use crate::platforms::app_json;
use crate::platforms::document::Declaration;
use crate::platforms::netlify::NETLIFY;
use crate::{DetectionError, Source};

/// The successor of Railway's files, which is a program.
const RAILWAY_CODE: &str = ".railway/railway.ts";

/// Adds warnings and notices to a plan, or refuses it.
pub(crate) fn review(source: &Source<'_>, planned: Result<Draft, DetectionError>) -> Result<Draft, DetectionError> {
    let used = planned.as_ref().ok().map(|draft| &draft.used_declarations);
    let is_used = |name: &str| used.is_none_or(|used| used.contains(name));
    let is_strict = source.follows(Rule::WholeDeclarations);

    let mut unread_files = Vec::new();
    let mut warnings = Vec::new();
    let other_files = [nixpacks::FILE, app_json::FILE, NETLIFY];
    let files = PLATFORMS.iter().map(|(file, ..)| *file).chain(other_files);
    for file in files.filter(|file| source.has(file)) {
        let root = Declaration::open(source, file);
        let rules = root.iter().flat_map(restrictions);
        for rule in rules.filter(|rule| !is_used(&rule.place)) {
            let Declaration { place, key, .. } = rule;
            let reason = format!("{place}: `{key}` restricts access, but is not carried over");
            if is_strict {
                return Err(DetectionError(format!(
                    "{reason}: correct it, or remove it and set `access` in the manifest that `pm init` writes"
                )));
            }
            warnings.push(format!("{reason}: use `pm route access`"));
        }

        match root {
            _ if !is_used(file) => unread_files.push(file),
            Ok(_) => {}
            Err(fault) if is_strict || planned.is_err() || may_have_used(source, file) => {
                return Err(DetectionError(format!(
                    "{fault}. Correct the file, or rename it to {file}.off to continue without what it declares"
                )));
            }
            Err(fault) => warnings.push(format!("{fault}, so the file is left out")),
        }
    }
    if source.has_anywhere(RAILWAY_CODE) {
        unread_files.push(RAILWAY_CODE);
    }

    let mut draft = planned?;
    for warning in warnings {
        draft.warn(warning);
    }
    for file in unread_files {
        draft.notice(format!("{file} is not read: `pm init` writes a manifest, where you can set the same"));
    }
    Ok(draft)
}

/// The keys of Render and Netlify that keep visitors out.
fn restrictions(root: &Declaration) -> Vec<&Declaration> {
    let mut rules = root.all("headers.values.*");
    rules.extend(root.all("redirects.conditions.*"));
    rules.retain(|rule| ["basic-auth", "role"].contains(&&*rule.key.to_lowercase()));
    rules.extend(render::list(root, "services").into_iter().filter_map(render::allow_list));
    rules
}

/// True if a broken file mentions something that the current release has. Releases do not record their files, and the
/// cluster does not show their commands, so any command counts.
fn may_have_used(source: &Source<'_>, file: &str) -> bool {
    let existing = source.existing.or(source.compose.existing);
    let Some(existing) = existing else { return false };
    let Some(kept_paths) = &existing.kept else { return false };

    let mut signs = vec!["command", "processes", "schedule", "publish"];
    if !kept_paths.is_empty() || !existing.volumes.is_empty() {
        signs.push("mount");
    }
    signs.extend(existing.manifest_variables.iter().map(String::as_str));

    let text = source.text(file).unwrap_or_default().to_lowercase();
    signs.iter().any(|sign| text.contains(&sign.to_lowercase()))
}
