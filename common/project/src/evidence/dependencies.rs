//! The packages that a project depends on, in any language.

mod python;
mod range;

use std::collections::BTreeMap;

use common::pattern::{capture, pattern};
use serde_json::Value;

use self::python::{Requirement, Selection};
use crate::evidence::dockerfile;
use crate::source::Source;

pub(crate) use self::python::production_groups;

/// Files with Python's requirements, in the order in which they are preferred.
const REQUIREMENTS_FILES: [&str; 5] = [
    "requirements.txt",
    "requirements/production.txt",
    "requirements/prod.txt",
    "requirements/base.txt",
    "requirements-prod.txt",
];

/// A package.
#[derive(Debug)]
pub(crate) struct Dependency {
    /// The file that names it.
    pub(crate) file: String,
    /// The newest version that the project allows, if it has a limit. For `<5`, that is 4 and two times `u32::MAX`.
    newest_version: Option<[u32; 3]>,
}

impl Dependency {
    /// True if the project only allows versions before this one.
    pub(crate) fn is_older_than(&self, version: &[u32]) -> bool {
        self.newest_version.is_some_and(|newest| newest.as_slice() < version)
    }
}

/// The packages by their names, in lower case and with hyphens.
#[derive(Debug, Default)]
pub(crate) struct Dependencies(BTreeMap<String, Dependency>);

impl Dependencies {
    /// The packages of `package.json`.
    pub(crate) fn node(source: &Source<'_>) -> Self {
        Self::from_json(source, "package.json", &["dependencies", "devDependencies"])
    }

    /// The packages of `composer.json`.
    pub(crate) fn php(source: &Source<'_>) -> Self {
        Self::from_json(source, "composer.json", &["require"])
    }

    /// The gems of the `Gemfile`.
    pub(crate) fn ruby(source: &Source<'_>) -> Self {
        let mut dependencies = Self::default();
        for line in source.text("Gemfile").unwrap_or_default().lines() {
            if let Some(name) = capture(pattern!(r#"^\s*gem\s+['"]([\w-]+)"#), line) {
                dependencies.insert(name, "Gemfile");
            }
        }
        dependencies
    }

    /// The packages of the requirements files, `pyproject.toml`, `Pipfile` and setuptools. An extra, such as the
    /// `redis` of `celery[redis]`, counts as a package.
    pub(crate) fn python(source: &Source<'_>) -> Self {
        Self::of_python(source, Selection::Production)
    }

    /// Python's packages for a build by the project's `Dockerfile`, which may install optional packages too.
    pub(crate) fn python_of_dockerfile(source: &Source<'_>) -> Self {
        let extras = pattern!(r"install [^\n]*\.\[|--(all-)?(extras?|groups?)\b|--with\b");
        if extras.is_match(&dockerfile::built_text(source)) {
            Self::of_python(source, Selection::All)
        } else {
            Self::python(source)
        }
    }

    fn of_python(source: &Source<'_>, selection: Selection) -> Self {
        let requirements = python::requirements(source, selection);

        let mut dependencies = Self::default();
        for Requirement { name, extras, file, .. } in requirements.iter().filter(|listed| !listed.is_constraint) {
            dependencies.insert(name, file);
            if name.starts_with("psycopg2") {
                dependencies.insert("psycopg2", file);
            }
            if name.eq_ignore_ascii_case("flask-redis") {
                dependencies.insert("redis", file);
            }
            for extra in extras {
                dependencies.insert(extra, file);
            }
        }

        for requirement in &requirements {
            dependencies.limit(requirement);
        }
        dependencies
    }

    /// The packages of one of Python's lock files, with the packages that they need. Other files have none.
    pub(crate) fn python_locked(source: &Source<'_>, file: &str) -> Self {
        let mut dependencies = Self::default();
        for requirement in python::locked(source, file) {
            dependencies.insert(&requirement.name, file);
            dependencies.limit(&requirement);
        }
        dependencies
    }

    fn from_json(source: &Source<'_>, file: &str, keys: &[&str]) -> Self {
        // A missing or invalid file has no packages.
        let json: Value = serde_json::from_str(&source.text(file).unwrap_or_default()).unwrap_or_default();

        let mut dependencies = Self::default();
        let lists = keys.iter().filter_map(|key| json.get(key)?.as_object());
        for name in lists.flat_map(|list| list.keys()) {
            dependencies.insert(name, file);
        }
        dependencies
    }

    fn insert(&mut self, name: &str, file: &str) {
        self.0.entry(normalize(name)).or_insert_with(|| Dependency { file: file.to_owned(), newest_version: None });
    }

    /// Lowers the newest version of a package to what a requirement allows.
    fn limit(&mut self, requirement: &Requirement) {
        if let Some(package) = self.0.get_mut(&normalize(&requirement.name)) {
            let limits = [package.newest_version, range::newest_version(&requirement.range)];
            package.newest_version = limits.into_iter().flatten().min();
        }
    }

    /// The first of the packages in `names`, which `|` separates, that the project has.
    pub(crate) fn get(&self, names: &str) -> Option<&Dependency> {
        names.split('|').find_map(|name| self.0.get(name))
    }

    /// True if the project has one of the packages in `names`.
    pub(crate) fn has(&self, names: &str) -> bool {
        self.get(names).is_some()
    }
}

fn normalize(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// The file with the requirements for production.
pub(crate) fn requirements_file(source: &Source<'_>) -> Option<&'static str> {
    REQUIREMENTS_FILES.into_iter().find(|file| source.has(file))
}

/// A requirements file, and the files that it includes.
pub(crate) fn included(source: &Source<'_>, top: &str) -> Vec<String> {
    let mut files = Vec::new();
    let mut pending = vec![top.to_owned()];
    while let Some(file) = pending.pop() {
        let text = source.text(&file).unwrap_or_default();
        let parent = file.rsplit_once('/').map(|(parent, _)| format!("{parent}/"));
        files.push(file);

        let option = pattern!(r"^\s*(?:--requirement|--constraint|-r|-c)[= ]*(?:\./)?(\S+)");
        for included_file in text.lines().filter_map(|line| capture(option, line)) {
            let included_file = format!("{}{included_file}", parent.as_deref().unwrap_or_default());
            if source.has(&included_file) && !files.contains(&included_file) && !pending.contains(&included_file) {
                pending.push(included_file);
            }
        }
    }
    files
}

/// The keys of a section of `package.json` or `composer.json`.
pub(crate) fn keys<'a>(file: &'a Value, section: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    file.get(section).and_then(Value::as_object).into_iter().flatten().map(|(key, _)| key.as_str())
}
