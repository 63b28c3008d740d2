//! The packages that a project depends on, in any language.

use std::collections::BTreeMap;

use common::pattern::{capture, pattern};
use serde_json::Value;

use crate::evidence::dockerfile;
use crate::source::Source;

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
    /// The numbers of its version, if that is fixed.
    pub(crate) version: Vec<u32>,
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
                dependencies.insert(name, "Gemfile", "");
            }
        }
        dependencies
    }

    /// The packages of the requirements files, `pyproject.toml` and `Pipfile`. An extra, such as the `redis` of
    /// `celery[redis]`, counts as a package.
    pub(crate) fn python(source: &Source<'_>) -> Self {
        Self::of_python(source, without_optional)
    }

    /// Python's packages for a build by the project's `Dockerfile`, which may install optional packages too.
    pub(crate) fn python_of_dockerfile(source: &Source<'_>) -> Self {
        let extras = pattern!(r"install [^\n]*\.\[|--(all-)?(extras?|groups?)\b|--with\b");
        if extras.is_match(&dockerfile::built_text(source)) {
            Self::of_python(source, str::to_owned)
        } else {
            Self::python(source)
        }
    }

    /// Reads Python's packages. `installed` returns the part of a TOML file that counts.
    fn of_python(source: &Source<'_>, installed: fn(&str) -> String) -> Self {
        let mut dependencies = Self::default();
        let requirement = pattern!(
            r#"(?m)(?:^[ \t]*|["'])([A-Za-z][\w.-]*)(?:\[([\w, -]*)\])?[ \t]*(?:[=~]=[ \t]*([\d.]+)|[<>=!;@#("'\r]|$)"#
        );
        let mut files = requirements_file(source).map_or_else(Vec::new, |top| included(source, top));
        files.extend(["pyproject.toml", "Pipfile"].map(str::to_owned));

        for file in files {
            let mut text = source.text(&file).unwrap_or_default();
            if !file.ends_with(".txt") {
                text = installed(&text);
            }
            for captures in requirement.captures_iter(&text) {
                let group = |index| captures.get(index).map_or("", |text| text.as_str());
                let name = group(1);
                let extras = group(2);
                let version = group(3);
                dependencies.insert(name, &file, version);
                if name.starts_with("psycopg2") {
                    dependencies.insert("psycopg2", &file, "");
                }
                if name.eq_ignore_ascii_case("flask-redis") {
                    dependencies.insert("redis", &file, "");
                }
                for extra in extras.split(',') {
                    dependencies.insert(extra.trim(), &file, "");
                }
            }
        }

        dependencies
    }

    fn from_json(source: &Source<'_>, file: &str, keys: &[&str]) -> Self {
        // A missing or invalid file has no packages.
        let json: Value = serde_json::from_str(&source.text(file).unwrap_or_default()).unwrap_or_default();

        let mut dependencies = Self::default();
        let lists = keys.iter().filter_map(|key| json.get(key)?.as_object());
        for name in lists.flat_map(|list| list.keys()) {
            dependencies.insert(name, file, "");
        }
        dependencies
    }

    fn insert(&mut self, name: &str, file: &str, version: &str) {
        let name = name.to_ascii_lowercase().replace('_', "-");
        self.0.entry(name).or_insert_with(|| Dependency {
            file: file.to_owned(),
            version: version.split('.').map_while(|number| number.parse().ok()).collect(),
        });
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

/// A TOML file without the packages that a build for production does not install.
fn without_optional(text: &str) -> String {
    let optional = pattern!(
        r"^\[(project\.optional-dependencies|dependency-groups|dev-packages|tool\.poetry\.(extras|group|dev-))"
    );
    let mut is_optional = false;

    text.split_inclusive('\n')
        .filter(|line| {
            if line.starts_with('[') {
                is_optional = optional.is_match(line);
            }
            !is_optional && !pattern!(r"optional *= *true").is_match(line)
        })
        .collect()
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
