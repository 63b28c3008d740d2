//! The members of a workspace of pnpm, npm, Yarn or Bun.

use std::collections::{BTreeMap, BTreeSet};

use common::manifest::parse_foreign;
use serde_json::Value;

use super::FILE;
use crate::languages::members::Patterns;
use crate::source::Source;

pub(crate) const PNPM_WORKSPACE_FILE: &str = "pnpm-workspace.yaml";

/// A project in a workspace.
pub(crate) struct Member {
    pub(crate) directory: String,
    pub(crate) package: Value,
}

/// The members by the names of their packages.
pub(crate) type Members = BTreeMap<String, Member>;

/// All members, each after those that it uses; none if the package manager may find others.
pub(super) fn all_in_order(source: &Source<'_>) -> Option<Vec<Member>> {
    let mut remaining = members(source.paths, source.read);
    let has_other_syntax = globs(source.read).iter().any(|glob| glob.contains(['{', '[', '(', '?']));
    let has_equal_names = remaining.len() != member_directories(source.paths, source.read).len();
    if has_other_syntax || has_equal_names {
        return None;
    }

    let mut ordered = Vec::new();
    while let Some(name) = remaining.keys().next().cloned() {
        take_with_dependencies(&name, &mut remaining, &mut ordered);
    }
    Some(ordered)
}

/// Moves a member to `ordered`, after the members that it uses. In a cycle, the member named first comes last.
pub(crate) fn take_with_dependencies(name: &str, remaining: &mut Members, ordered: &mut Vec<Member>) {
    if let Some(member) = remaining.remove(name) {
        for (name, _) in dependencies(&member.package) {
            take_with_dependencies(name, remaining, ordered);
        }
        ordered.push(member);
    }
}

pub(crate) fn members(paths: &BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>) -> Members {
    member_directories(paths, read)
        .into_iter()
        .map(|directory| {
            let package = parse(read(&format!("{directory}/{FILE}")));
            let name = package.get("name").and_then(Value::as_str).unwrap_or(directory).to_owned();
            (name, Member { directory: directory.to_owned(), package })
        })
        .collect()
}

fn member_directories<'a>(paths: &'a BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>) -> Vec<&'a str> {
    let patterns = patterns(read);
    paths
        .iter()
        .filter_map(|path| path.strip_suffix(FILE)?.strip_suffix('/'))
        .filter(|directory| patterns.matches(directory))
        .collect()
}

/// A notice for each member whose `package.json` is not valid JSON.
pub(crate) fn invalid_member_notices(paths: &BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    member_directories(paths, read)
        .into_iter()
        .filter_map(|directory| {
            let path = format!("{directory}/{FILE}");
            let error = serde_json::from_str::<Value>(&read(&path)?).err()?;
            let line = error.line();
            Some(format!("{path}:{line} is not valid JSON, so its scripts and dependencies are left out: {error}"))
        })
        .collect()
}

/// The content of a `package.json`; null if the file is missing or invalid.
pub(crate) fn parse(package: Option<String>) -> Value {
    serde_json::from_str(&package.unwrap_or_default()).unwrap_or_default()
}

pub(crate) fn dependencies(package: &Value) -> impl Iterator<Item = (&String, &Value)> {
    ["dependencies", "devDependencies"].into_iter().filter_map(|key| package.get(key)?.as_object()).flatten()
}

fn patterns(read: &dyn Fn(&str) -> Option<String>) -> Patterns {
    let globs = globs(read);
    let (excluded, included): (Vec<&String>, Vec<&String>) = globs.iter().partition(|glob| glob.starts_with('!'));
    Patterns::new(&included, &excluded)
}

fn globs(read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let package = parse(read(FILE));
    let listed = package
        .pointer("/workspaces/packages")
        .or_else(|| package.get("workspaces"))
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    let pnpm = read(PNPM_WORKSPACE_FILE).and_then(|text| parse_foreign(&text).ok());
    let listed_for_pnpm = pnpm.iter().flat_map(|(root, _)| root.one_or_more("packages")).filter_map(|node| node.text());
    listed.chain(listed_for_pnpm).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_with_invalid_json_gets_a_notice() {
        let files = BTreeMap::from([
            ("package.json", r#"{"workspaces": ["apps/*"]}"#),
            ("apps/api/package.json", "{\n,}"),
            ("apps/web/package.json", "{}"),
        ]);
        let paths: BTreeSet<String> = files.keys().map(|path| (*path).to_owned()).collect();

        let notices = invalid_member_notices(&paths, &|path| files.get(path).map(|text| (*text).to_owned()));

        assert_eq!(notices.len(), 1);
        assert!(notices.concat().starts_with("apps/api/package.json:2 is not valid JSON"), "{notices:?}");
    }
}
