//! Reads Python's requirements from the places that declare them.

use std::cmp::Reverse;

use common::pattern::{capture, pattern};
use serde_json::Value;
use toml::de::DeValue;

use super::{included, range, requirements_file};
use crate::evidence::code::{File, literals};
use crate::formats::ini;
use crate::formats::toml::{toml_list, toml_value};
use crate::source::Source;

const PYPROJECT_FILE: &str = "pyproject.toml";

/// The packages that a build installs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    Production,
    /// Also the extras and the groups for development.
    All,
}

/// A package, as one file asks for it.
pub(super) struct Requirement {
    pub(super) name: String,
    pub(super) extras: Vec<String>,
    /// The allowed versions, such as `>=4.2,<5`; empty for any version.
    pub(super) range: String,
    pub(super) file: String,
    /// True for a line of a constraints file, which limits a package but does not install it.
    pub(super) is_constraint: bool,
}

impl Requirement {
    fn new(name: &str, range: &str, file: &str) -> Self {
        Self {
            name: name.to_owned(),
            extras: Vec::new(),
            range: range.to_owned(),
            file: file.to_owned(),
            is_constraint: false,
        }
    }

    /// Parses a line such as `celery[redis]>=5,<6; os_name == "posix"`.
    fn parse(line: &str, file: &str) -> Option<Self> {
        if let Some(name) = capture(pattern!(r"^[^#]*\S#egg=([\w.-]+)"), line) {
            return Some(Self::new(name, "", file));
        }

        let parts = pattern!(r"^\s*([A-Za-z][\w.-]*)\s*(?:\[([\w., -]*)\])?\s*(?:([<>=!~(][^;#\\]*)|[;@#\\]|--|$)")
            .captures(line)?;
        let part = |index| parts.get(index).map_or("", |text| text.as_str());
        // Such a line is an exception for old versions of Python, and says nothing about the new ones.
        let is_for_old_python = pattern!(r#";\s*python(_full)?_version\s*(<=?|==)"#).is_match(line);
        let range = if is_for_old_python { "" } else { part(3) };

        let mut requirement = Self::new(part(1), range, file);
        requirement.extras =
            part(2).split(',').map(str::trim).filter(|extra| !extra.is_empty()).map(str::to_owned).collect();
        Some(requirement)
    }
}

/// The requirements of all files. An invalid file has none.
pub(super) fn requirements(source: &Source<'_>, selection: Selection) -> Vec<Requirement> {
    let pyproject = source.text(PYPROJECT_FILE).unwrap_or_default();
    let mut lists = Vec::from_iter(requirements_file(source).map(str::to_owned));
    lists.extend(toml_list(&pyproject, &["tool", "setuptools", "dynamic", "dependencies", "file"]));

    let mut requirements: Vec<_> = lists.iter().flat_map(|top| in_requirements_files(source, top)).collect();
    requirements.extend(in_pyproject(&pyproject, selection));
    for group in production_groups(source) {
        let lines = toml_list(&pyproject, &["dependency-groups", group.as_str()]);
        requirements.extend(lines.iter().filter_map(|line| Requirement::parse(line, PYPROJECT_FILE)));
    }
    requirements.extend(in_pipfile(source, selection));
    requirements.extend(in_setup_files(source));
    requirements
}

/// The dependency groups that are not for development, if the project lists its packages nowhere else.
pub(crate) fn production_groups(source: &Source<'_>) -> Vec<String> {
    let text = source.text(PYPROJECT_FILE).unwrap_or_default();
    let Some(root) = toml_value(&text, &[]) else { return Vec::new() };

    let is_package = ["project", "tool.poetry", "build-system"].iter().any(|path| !values_at(&root, path).is_empty());
    let has_other_file = ["setup.py", "uv.lock", "Pipfile.lock"].iter().any(|file| source.has(file));
    if is_package || has_other_file || requirements_file(source).is_some() {
        return Vec::new();
    }

    let development =
        pattern!(r"(?i)dev|test|lint|docs?$|typ(e|ing)|mypy|format|coverage|debug|bench|^(ci|all|local)$");
    let tables = values_at(&root, "dependency-groups");
    let mut groups = Vec::new();
    for (key, _) in tables.into_iter().filter_map(DeValue::as_table).flatten() {
        let name: &str = key.get_ref();
        if pattern!(r"^\w[\w.-]*$").is_match(name) && !development.is_match(name) {
            groups.push(name.to_owned());
        }
    }
    groups
}

/// The packages of a lock file, each with its exact version.
pub(super) fn locked(source: &Source<'_>, file: &str) -> Vec<Requirement> {
    let text = source.text(file).unwrap_or_default();
    if file == "Pipfile.lock" {
        let lock: Value = serde_json::from_str(&text).unwrap_or_default();
        let packages = lock.get("default").and_then(Value::as_object).into_iter().flatten();
        return packages
            .filter_map(|(name, package)| Some(Requirement::new(name, package.get("version")?.as_str()?, file)))
            .collect();
    }

    let Some(packages) = toml_value(&text, &["package"]) else { return Vec::new() };
    let mut requirements: Vec<_> = packages
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|package| {
            let field = |key: &str| package.get_ref().get(key)?.get_ref().as_str();
            Some(Requirement::new(field("name")?, field("version")?, file))
        })
        .collect();

    // A lock file can have a version for each Python. The newest version is the one for the newest Python.
    requirements.sort_by_cached_key(|locked| (locked.name.clone(), Reverse(range::newest_version(&locked.range))));
    requirements.dedup_by(|next, previous| next.name == previous.name);
    requirements
}

fn in_requirements_files(source: &Source<'_>, top: &str) -> Vec<Requirement> {
    let mut constraints_files = Vec::new();
    let mut requirements = Vec::new();
    for file in included(source, top) {
        let is_constraint = constraints_files.iter().any(|name: &String| file.ends_with(name));
        for line in source.text(&file).unwrap_or_default().lines() {
            let option = pattern!(r"^\s*(?:--constraint|-c)[= ]*(?:\./)?(\S+)");
            constraints_files.extend(capture(option, line).map(str::to_owned));
            requirements.extend(Requirement::parse(line, &file).map(|listed| Requirement { is_constraint, ..listed }));
        }
    }
    requirements
}

fn in_pyproject(text: &str, selection: Selection) -> Vec<Requirement> {
    let Some(root) = toml_value(text, &[]) else { return Vec::new() };

    let mut lists = values_at(&root, "project.dependencies");
    let mut tables = values_at(&root, "tool.poetry.dependencies");
    if selection == Selection::All {
        lists.extend(values_at(&root, "project.optional-dependencies.*"));
        lists.extend(values_at(&root, "dependency-groups.*"));
        tables.extend(values_at(&root, "tool.poetry.group.*.dependencies"));
        tables.extend(values_at(&root, "tool.poetry.dev-dependencies"));
    } else {
        tables.extend(values_at(&root, "tool.poetry.group.main.dependencies"));
    }

    let listed = lists.into_iter().flat_map(strings).filter_map(|line| Requirement::parse(line, PYPROJECT_FILE));
    listed.chain(tables.into_iter().flat_map(|table| in_table(table, PYPROJECT_FILE, selection))).collect()
}

fn in_pipfile(source: &Source<'_>, selection: Selection) -> Vec<Requirement> {
    let text = source.text("Pipfile").unwrap_or_default();
    let Some(root) = toml_value(&text, &[]) else { return Vec::new() };

    let mut tables = values_at(&root, "packages");
    if selection == Selection::All {
        tables.extend(values_at(&root, "dev-packages"));
    }
    tables.into_iter().flat_map(|table| in_table(table, "Pipfile", selection)).collect()
}

/// The requirements in a table of Poetry or Pipenv. Each value is a range, or a table with the details.
fn in_table(table: &DeValue<'_>, file: &str, selection: Selection) -> Vec<Requirement> {
    let mut requirements = Vec::new();
    for (name, value) in table.as_table().into_iter().flatten() {
        let value = value.get_ref();
        let detail = |key: &str| value.get(key).map(toml::Spanned::get_ref);
        let is_optional = detail("optional").and_then(DeValue::as_bool) == Some(true);
        if is_optional && selection == Selection::Production {
            continue;
        }

        let range = detail("version").unwrap_or(value).as_str().unwrap_or_default();
        let mut requirement = Requirement::new(name.get_ref(), range, file);
        requirement.extras = detail("extras").into_iter().flat_map(strings).map(str::to_owned).collect();
        requirements.push(requirement);
    }
    requirements
}

/// The `install_requires` of setuptools. In `setup.py`, only a written list counts, directly or through one variable.
fn in_setup_files(source: &Source<'_>) -> Vec<Requirement> {
    let config = ini::read(&source.text("setup.cfg").unwrap_or_default());
    let entries = config.entries.iter().filter(|entry| entry.is("options", "install_requires"));
    let mut requirements: Vec<_> = entries
        .flat_map(|entry| entry.value.lines())
        .filter_map(|line| Requirement::parse(line, "setup.cfg"))
        .collect();

    let script = File::new("setup.py", &source.text("setup.py").unwrap_or_default());
    let variable =
        capture(pattern!(r"\binstall_requires *= *(\w+) *[,)\n]"), &script.text).unwrap_or("install_requires");
    // The list ends at the first bracket outside of strings and comments.
    let lists = pattern!(r#"\b(\w+) *= *\[((?:"[^"\n]*"|'[^'\n]*'|#[^\n]*|[\s,])*)\]"#);
    for list in script.matches(lists).filter(|list| list.group(1) == variable) {
        requirements.extend(literals(list.group(2)).filter_map(|line| Requirement::parse(line, "setup.py")));
    }
    requirements
}

/// The values at a path with dots between its keys, in which `*` matches any key.
fn values_at<'a, 'text>(root: &'a DeValue<'text>, path: &str) -> Vec<&'a DeValue<'text>> {
    path.split('.').fold(vec![root], |parents, wanted| {
        let entries = parents.into_iter().filter_map(DeValue::as_table).flatten();
        entries.filter(|(key, _)| wanted == "*" || key.get_ref() == wanted).map(|(_, value)| value.get_ref()).collect()
    })
}

/// The strings of an array.
fn strings<'a>(array: &'a DeValue<'_>) -> Vec<&'a str> {
    array.as_array().into_iter().flatten().filter_map(|item| item.get_ref().as_str()).collect()
}
