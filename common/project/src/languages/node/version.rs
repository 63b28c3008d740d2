//! The version of Node.js: what the project declares, narrowed to what the packages in its lock file accept.

use std::collections::BTreeSet;

use common::manifest::runtime;
use common::pattern::{capture, pattern};
use common::toolchain::{ANY, Tool, range};
use serde_json::Value;

use super::FILE;
use crate::draft::{Draft, Language};
use crate::languages::version::VersionSource;
use crate::languages::version::declared::{Declared, normalize};
use crate::source::Source;

pub(super) const VERSION: VersionSource =
    VersionSource { plugin: runtime::NODE, files: &[".nvmrc", ".node-version"], numbers: 1 };
/// The lock files that repeat the `engines` of their packages.
const LOCK_FILES: [&str; 3] = ["package-lock.json", "npm-shrinkwrap.json", "pnpm-lock.yaml"];
/// More minor releases than any series has had.
const MINOR_MAX: u32 = 40;

/// The runtime of a Node.js project.
pub(super) fn language(source: &Source<'_>, draft: &mut Draft, package: &Value) -> Language {
    toolchain(source, draft, package).unwrap_or_else(|| {
        let engine = text_at(package, "/engines/node");
        VERSION.installed(source, draft, VERSION.declared(source, engine), FILE)
    })
}

/// Adds the toolchain of Node.js, and returns its runtime. None if the nodes' program is to be used.
pub(super) fn toolchain(source: &Source<'_>, draft: &mut Draft, package: &Value) -> Option<Language> {
    source.toolchains?;

    let development = dev_engine(package, "runtime").filter(|(name, _)| *name == "node");
    let in_package_file = [
        text_at(package, "/volta/node"),
        text_at(package, "/engines/node"),
        development.and_then(|(_, version)| Some((version?.to_owned(), FILE))),
    ];
    let mut declarations = VERSION.declared(source, in_package_file.into_iter().flatten());

    if let Some(engine) = text_at(package, "/engines/node")
        && declarations.first().is_some_and(|(text, _)| is_older_than_allowed(text, &engine.0))
    {
        let (text, file) = declarations.remove(0);
        draft.notice(format!("{file} names Node.js {text}, which `engines` in {FILE} excludes, so it is left out"));
    }

    let declared = declarations.into_iter().next();
    let wanted = declared.as_ref().and_then(|(text, _)| normalize(text));
    let narrowed = narrow(source, wanted.as_deref().unwrap_or(ANY));
    VERSION.toolchain(source, draft, narrowed.or(declared), FILE)
}

/// True if a version is of a series that is older than all series that a range allows.
fn is_older_than_allowed(version: &str, allowed: &str) -> bool {
    let major = |pattern, text| capture(pattern, text)?.parse::<u32>().ok();
    let lowest = major(pattern!(r"^\s*>= *(\d+)[^|]*$"), allowed);
    major(pattern!(r"^v?(\d+)[\d.]*$"), version).zip(lowest).is_some_and(|(major, lowest)| major < lowest)
}

/// The name and the version of the first entry of a kind under `devEngines`.
pub(super) fn dev_engine<'a>(package: &'a Value, kind: &str) -> Option<(&'a str, Option<&'a str>)> {
    let entry = package.get("devEngines")?.get(kind)?;
    let entry = entry.get(0).unwrap_or(entry);
    Some((entry.get("name")?.as_str()?, entry.get("version").and_then(Value::as_str)))
}

fn text_at(package: &Value, pointer: &str) -> Option<Declared<'static>> {
    Some((package.pointer(pointer)?.as_str()?.to_owned(), FILE))
}

/// The long-term releases that both the project and its packages accept. None if that excludes nothing, or everything.
fn narrow(source: &Source<'_>, wanted: &str) -> Option<Declared<'static>> {
    let (text, file) = LOCK_FILES.into_iter().find_map(|file| Some((source.text(file)?, file)))?;
    let engines = pattern!(r#"engines"?:\s*\{[^}]*?\bnode"?:\s*['"]?([^'"},\n]*\d[^'"},\n]*)"#).captures_iter(&text);
    let ranges: BTreeSet<&str> = engines.filter_map(|captures| Some(captures.get(1)?.as_str())).collect();

    let node = Tool::of_runtime(runtime::NODE)?;
    // For each series, the first minor release that fits together with all later releases.
    let fitting = |ranges: &[&str]| -> Vec<(u32, u32)> {
        let fits = |major, minor| ranges.iter().all(|range| node.allows(range, &[major, minor, u32::MAX]));
        let majors = node.support.iter().flat_map(|supported| range::numbers(supported.series));
        let first = |major| Some((major, (0..=MINOR_MAX).rev().take_while(|minor| fits(major, *minor)).last()?));
        majors.filter_map(first).collect()
    };

    let all_ranges: Vec<&str> = ranges.into_iter().chain([wanted]).collect();
    let narrowed = fitting(&all_ranges);
    let parts: Vec<String> = narrowed.iter().map(|(major, minor)| format!("^{major}.{minor}")).collect();
    (!narrowed.is_empty() && narrowed != fitting(&[wanted])).then(|| (parts.join(" || "), file))
}
