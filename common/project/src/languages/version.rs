//! The versions of a project's tools: what its files declare, and whether a toolchain or the nodes provide them.
//!
//! `declared` reads the files that all languages have. `toolchain` adds a tool to the draft. This file chooses among
//! the nodes' versions for applications that have no toolchains.

pub(crate) mod declared;
pub(crate) mod toolchain;

use std::collections::BTreeSet;

use common::application::image::Capability;
use common::fetched_language::FetchableLanguage;
use common::manifest::runtime;
use common::pattern::{capture, compile};
use common::toolchain::Tool;
use common::toolchain::range::{self, Tilde, dotted};

use self::declared::Declared;
use crate::draft::{Draft, Language};
use crate::source::Source;

/// The file whose base image has the version that a project was tested with.
pub(crate) const DOCKERFILE: &str = "Dockerfile";

/// Where to look for a language's version, in addition to the files that all languages share.
pub(crate) struct VersionSource {
    /// The runtime.
    pub(crate) plugin: &'static str,
    /// Files that contain only the version.
    pub(crate) files: &'static [&'static str],
    /// How many numbers of a version matter: 2 for `3.11.4`.
    pub(crate) numbers: usize,
}

impl VersionSource {
    /// The name of the tool, which is also the name of its official image.
    fn name(&self) -> &'static str {
        self.plugin.rsplit('.').next().unwrap_or_default()
    }

    /// The versions that the project declares, the most specific first. `range` is from the language's own files.
    pub(crate) fn declared<'a>(
        &self,
        source: &Source<'_>,
        range: impl IntoIterator<Item = Declared<'a>>,
    ) -> Vec<Declared<'a>> {
        let mut versions = Vec::from_iter(declared::in_setting(source, self.name()));
        versions.extend(declared::in_variables(source, self.name()));
        versions.extend(declared::in_own_files(source, self.files));
        versions.extend(declared::in_shared_files(source, self.name()));
        versions.extend(range);

        if self.plugin == runtime::JAVA {
            // Java 8 was called 1.8.
            for (requested, _) in &mut versions {
                *requested = requested.strip_prefix("1.").unwrap_or(requested).to_owned();
            }
        }
        versions
    }

    /// The runtime, in the version that a file names. Otherwise in the version of `range`, or the current version.
    pub(crate) fn language<'a>(
        &self,
        source: &Source<'_>,
        draft: &mut Draft,
        range: impl IntoIterator<Item = Declared<'a>>,
        reason: &str,
    ) -> Language {
        let candidates = self.declared(source, range);
        let first = candidates.first().cloned();
        self.toolchain(source, draft, first, reason)
            .unwrap_or_else(|| self.installed(source, draft, candidates, reason))
    }

    /// The runtime with a toolchain; none if the nodes' program is to be used.
    pub(crate) fn toolchain(
        &self,
        source: &Source<'_>,
        draft: &mut Draft,
        declared: Option<Declared<'_>>,
        reason: &str,
    ) -> Option<Language> {
        let declared = declared.or_else(|| Some((self.tested_version(source)?, DOCKERFILE)));
        // The runtime's own version only counts if the toolchain cannot be fetched.
        let fallback = declared.as_ref().and_then(|(requested, _)| self.best_match(requested, &self.offered(source)));
        let version = fallback.unwrap_or_else(|| runtime::LATEST.to_owned());
        toolchain::add(source, draft, self.name(), declared, reason)
            .then(|| Language::new(self.plugin, version, reason))
    }

    /// The version of the base image with which the project was tested.
    pub(crate) fn tested_version(&self, source: &Source<'_>) -> Option<String> {
        let base = compile(&format!(r"(?mi)^FROM (?:\S+[ /])?{}:([\d.]+)", self.name()));
        let text = source.text(DOCKERFILE)?;
        significant_part(capture(&base, &text)?, self.numbers)
    }

    /// The complete versions on the nodes, the newest first.
    fn offered(&self, source: &Source<'_>) -> Vec<Vec<u32>> {
        let offered: BTreeSet<Vec<u32>> = source
            .runtimes
            .iter()
            .filter(|runtime| runtime.plugin == self.plugin)
            .map(|runtime| range::numbers(&runtime.version))
            .collect();
        // The list also has every abbreviation.
        let is_complete =
            |version: &&Vec<u32>| !offered.iter().any(|other| other.starts_with(version) && other != *version);
        offered.iter().rev().filter(is_complete).cloned().collect()
    }

    /// The runtime in a version of the nodes.
    pub(crate) fn installed(
        &self,
        source: &Source<'_>,
        draft: &mut Draft,
        candidates: Vec<Declared<'_>>,
        reason: &str,
    ) -> Language {
        if !source.runtimes.is_empty() {
            return self.choose_offered(source, draft, &candidates, reason);
        }

        let Some((requested, file)) = candidates.into_iter().next() else {
            return Language::latest(self.plugin, reason);
        };
        if let Some(version) = significant_part(&requested, self.numbers) {
            return Language::new(self.plugin, version, file);
        }

        if !is_any(&requested) {
            draft.notice(format!(
                "{file} asks for `{requested}`, which is not a single version, so this manifest says `latest`"
            ));
        }
        Language::latest(self.plugin, file)
    }

    /// The first of the `candidates` that the cluster can fulfill. If there is none, the project is refused.
    fn choose_offered(
        &self,
        source: &Source<'_>,
        draft: &mut Draft,
        candidates: &[(String, &str)],
        reason: &str,
    ) -> Language {
        let installed = self.offered(source);
        let installed_list = Vec::from_iter(installed.iter().map(|version| dotted(version))).join(", ");
        let name = self.name();

        let Some((first, first_file)) = candidates.first() else {
            return self.tested_version(source).and_then(|version| self.best_match(&version, &installed)).map_or_else(
                || Language::latest(self.plugin, reason),
                |version| Language::new(self.plugin, version, DOCKERFILE),
            );
        };

        for (requested, file) in candidates {
            if let Some(version) = self.best_match(requested, &installed) {
                if requested != first {
                    draft.notice(format!(
                        "{first_file} asks for {name} {first}, which no node has; {file} allows {version}"
                    ));
                }
                return Language::new(self.plugin, version, file);
            }
        }

        if let Some(version) = self.fetchable(source, first) {
            return Language::new(self.plugin, version, first_file);
        }

        let wanted = significant_part(first, self.numbers).unwrap_or_else(|| runtime::LATEST.to_owned());
        let command = match common::software::add_command(&[self.plugin]) {
            Some(command) if installed_list.is_empty() => {
                format!("{command}, or for another version than the distribution's, ")
            }
            Some(_) | None => String::new(),
        };
        let installed_list = if installed_list.is_empty() { "none" } else { &installed_list };
        draft.refuse(format!(
            "{first_file} asks for {name} `{first}`, but the nodes have {installed_list}: \
             run {command}`mise install {name}@{wanted}` there as the agent's user"
        ));
        Language::latest(self.plugin, reason)
    }

    /// The series that a request names; none if it allows several.
    fn series(&self, requested: &str) -> Option<String> {
        if requested.contains(['<', '>', '^']) {
            return None;
        }
        significant_part(requested, self.numbers)
    }

    /// The newest version that a range names and allows, if the cluster's builds can fetch it.
    fn fetchable(&self, source: &Source<'_>, requested: &str) -> Option<String> {
        let named = requested
            .split(|character: char| !character.is_ascii_digit() && character != '.')
            .map(|word| range::numbers(word).into_iter().take(self.numbers).collect::<Vec<u32>>());
        // A download has the newest patch release.
        let allowed = named.filter(|version| {
            range::allows(requested, Tilde::SameMinor, &[version.as_slice(), &[u32::MAX; 2]].concat())
        });
        let version = self.series(requested).or_else(|| allowed.max().map(|version| dotted(&version)))?;

        if source.supports(Capability::Toolchains) && Tool::of_runtime(self.plugin).is_some() {
            return Some(version);
        }
        let tool = FetchableLanguage::find(self.plugin, &version)?.fetched_with;
        source.runtimes.iter().any(|runtime| runtime.plugin == tool).then_some(version)
    }

    /// The newest of the `installed` versions that is allowed, as short as possible, so that updates count too. Failing
    /// that, another patch release of the same version will do.
    fn best_match(&self, requested: &str, installed: &[Vec<u32>]) -> Option<String> {
        let tilde = if self.plugin == runtime::PHP { Tilde::LastMayGrow } else { Tilde::SameMinor };
        let is_range = requested.starts_with(|first: char| !first.is_ascii_alphabetic())
            || significant_part(requested, self.numbers).is_none();
        let allowed = installed.iter().find(|version| is_range && range::allows(requested, tilde, version));
        let Some(allowed) = allowed else {
            let prefix = range::numbers(&self.series(requested)?);
            return installed.iter().any(|version| version.starts_with(&prefix)).then(|| dotted(&prefix));
        };

        let short = allowed.get(..self.numbers).unwrap_or(allowed);
        let is_newest = installed.iter().find(|version| version.starts_with(short)) == Some(allowed);
        Some(dotted(if is_newest { short } else { allowed }))
    }
}

/// The significant part of a version, if the text determines one: `^20.1` and `20.x` are `20`.
pub(crate) fn significant_part(requested: &str, numbers: usize) -> Option<String> {
    if requested.contains('|') {
        return None;
    }

    // Ruby puts a space after the operator.
    let requested = requested.trim().replace("~> ", "~");
    let (lower, upper) = requested.split_once([',', ' ']).unwrap_or((&requested, ""));
    // Prefixes of the number: a name as in `temurin-17`, a `v`, or the operator of a range.
    let first_digit = lower.find(|character: char| character.is_ascii_digit())?;
    let (prefix, lower) = lower.split_at_checked(first_digit)?;
    let parts: Vec<&str> = lower
        .split(['.', '-', '+', '_'])
        .take_while(|part| part.bytes().all(|byte| byte.is_ascii_digit()))
        .filter(|part| !part.is_empty())
        .collect();
    let first = parts.first()?;

    if prefix.contains('>') {
        // `>=3.10,<4` means any 3. Without an upper limit, any version will do.
        let end = upper.trim().strip_prefix('<')?.trim_start_matches('=').trim();
        let next = first.parse::<u32>().ok()?.checked_add(1)?.to_string();
        let is_next = end.split('.').next() == Some(&next);
        let ends_with_zeros = end.split('.').skip(1).all(|part| part.chars().all(|character| character == '0'));
        return (is_next && ends_with_zeros).then(|| (*first).to_owned());
    }
    if !upper.trim().is_empty() || prefix.contains('<') {
        return None;
    }

    let numbers = if prefix.contains('^') { 1 } else { numbers };
    Some(parts.into_iter().take(numbers).collect::<Vec<_>>().join("."))
}

/// True if the newest version will do.
fn is_any(requested: &str) -> bool {
    let requested = requested.trim();
    let is_named = ["", "*", "x", "latest", "lts", "lts/*", "node", "stable", "system"].contains(&requested);
    is_named || (requested.starts_with('>') && !requested.contains('<'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unambiguous_range_resolves_to_a_single_version() {
        for (requested, numbers, expected) in [
            ("3.11.4", 2, Some("3.11")),
            ("python-3.11.4", 2, Some("3.11")),
            ("v20.1.0", 1, Some("20")),
            ("^18.2 || ^20.1", 1, None),
            ("20.x", 1, Some("20")),
            ("~8.2.0", 2, Some("8.2")),
            ("~> 3.4.0", 2, Some("3.4")),
            ("^8.1", 2, Some("8")),
            (">=3.10,<4.0", 2, Some("3")),
            (">=3.10, <3.13", 2, None),
            (">=18", 1, None),
            ("temurin-17.0.1+12", 1, Some("17")),
            ("lts/hydrogen", 1, None),
            ("*", 1, None),
            ("", 1, None),
        ] {
            assert_eq!(significant_part(requested, numbers).as_deref(), expected, "{requested}");
        }
    }
}
