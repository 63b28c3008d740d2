//! Compares a finished plan with the files of other platforms, however the project is built: stops at a broken file or
//! a lost restriction of access, and names the files that were not read.

use common::pattern::pattern;

use super::{PLATFORMS, kamal, nixpacks, render};
use crate::draft::Draft;
use crate::evidence::netlify::NETLIFY;
use crate::formats::document::Declaration;
use crate::platforms::{app_json, reader};
use crate::source::{DetectionError, Source};

/// The successor of Railway's files, which is a program.
const RAILWAY_CODE: &str = ".railway/railway.ts";

/// Adds notices to a plan, or refuses it.
pub(crate) fn review(source: &Source<'_>, planned: Result<Draft, DetectionError>) -> Result<Draft, DetectionError> {
    let used = planned.as_ref().ok().map(|draft| &draft.used_declarations);
    let is_used = |name: &str| used.is_none_or(|used| used.contains(name));

    let mut unread_files = Vec::new();
    let other_files = [nixpacks::FILE, app_json::FILE, NETLIFY];
    let files = PLATFORMS.iter().map(|(file, _)| *file).chain(other_files);
    for file in files.filter(|file| source.has(file)) {
        let root = Declaration::open(source, file);
        let lost_rule = root.iter().flat_map(restrictions).find(|rule| !is_used(&rule.place));
        if let Some(Declaration { place, key, .. }) = lost_rule {
            return Err(DetectionError(format!(
                "{place}: `{key}` restricts access, but is not carried over: correct it, or remove it and set \
                 `access` in the manifest that `pm init` writes"
            )));
        }

        match root {
            _ if !is_used(file) => unread_files.push(file),
            Ok(_) => {}
            Err(fault) => return Err(reader::refusal(file, &fault)),
        }
    }
    if kamal::has_file(source) && !is_used(kamal::FILE) {
        unread_files.push(kamal::FILE);
    }
    if source.has_anywhere(RAILWAY_CODE) {
        unread_files.push(RAILWAY_CODE);
    }

    unread_files.extend(source.find(is_variant).map(String::as_str));

    let mut draft = planned?;
    for file in unread_files {
        draft.notice(format!("{file} is not read: `pm init` writes a manifest, where you can set the same"));
    }
    Ok(draft)
}

/// True for a platform's file for a certain environment, or in a format that no reader knows.
fn is_variant(path: &str) -> bool {
    let variant = pattern!(concat!(
        r"^((fly|nixpacks)[.-][\w.-]+\.toml|render[.-][\w.-]+\.yaml|(railway|vercel)[.-][\w.-]+\.(json|toml)",
        r"|Procfile\.(prod|production)|nixpacks\.json|vercel\.(ts|toml))$",
    ));
    variant.is_match(path)
}

/// The keys of Render and Netlify that keep visitors out.
fn restrictions(root: &Declaration) -> Vec<&Declaration> {
    let mut rules = root.all("headers.values.*");
    rules.extend(root.all("redirects.conditions.*"));
    rules.retain(|rule| ["basic-auth", "role"].contains(&&*rule.key.to_lowercase()));
    rules.extend(render::list(root, "services").into_iter().filter_map(render::allow_list));
    rules
}
