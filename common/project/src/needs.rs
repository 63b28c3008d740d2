//! Works out what an application needs besides a command: databases, migrations, variables, secrets, kept files and a
//! port.
//!
//! To read how, start with `add` below. `variables` finds what the code reads. `databases` takes the variables that
//! lead to a database, and `values` decides on the rest. `django` and `environments` adapt settings that read no
//! variables. `secret_key` and `debugger` turn off what is meant for development. `workers` adds the background work
//! of frameworks.

mod background;
mod databases;
mod debugger;
mod django;
mod drivers;
mod environments;
mod examples;
mod extensions;
mod files;
mod ignored_settings;
pub(crate) mod keep;
mod letter_case;
pub(crate) mod memory_database;
mod migrations;
mod outside_directories;
mod port;
mod rails;
mod rewrite;
mod secret_key;
pub(crate) mod slow_visitors;
pub(crate) mod start;
mod values;
mod variables;
mod workers;

use std::collections::BTreeSet;

use common::manifest::runtime;
use common::pattern::pattern;

use crate::draft::{Draft, Process, Program, generate_secret};
use crate::evidence::code::Code;
use crate::evidence::dependencies::Dependencies;
use crate::evidence::dockerfile;
use crate::evidence::frameworks::{self, UsedFramework};
use crate::languages::node::candidate;
use crate::languages::python;
use crate::source::Source;
use crate::source::existing::ExistingApplication;

pub(super) use self::workers::other_lists::report as report_other_queues;

/// The location of an application's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Storage {
    /// In SQLite, if it has any.
    Files,
    /// In a service, which has this plugin.
    Service(&'static str),
    /// On a server that its user has named.
    Elsewhere,
}

/// A project, as all parts of this module see it.
struct Survey<'a> {
    source: &'a Source<'a>,
    existing: &'a ExistingApplication,
    /// The runtime of its language.
    language: &'static str,
    packages: Dependencies,
    frameworks: Vec<UsedFramework>,
    code: Code,
    /// The place that shows that tasks wait in a Redis.
    redis_queue: Option<String>,
}

impl Survey<'_> {
    fn uses(&self, name: &str) -> Option<&UsedFramework> {
        self.frameworks.iter().find(|used| used.framework.name == name)
    }
}

/// Adds the needs of a project whose processes are known.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    draft.is_observed = true;
    let layout = pattern!(r"^([\w-]+/){0,2}(templates|views)/(index|home)\.\w+$");
    draft.needs.has_pages = source.paths.iter().any(|path| layout.is_match(path));

    let mut read_names = BTreeSet::new();
    if draft.has_members {
        workers::unplanned::report_workspace(source, draft);
    } else {
        read_names = add_from_code(source, draft);
    }
    drivers::add(source, draft);
    ignored_settings::warn(source, draft);
    // Another member of a workspace may have the driver.
    draft.needs.required.retain(|name, _| !source.existing.service_variables.contains(name));
    examples::name_unused(source, &read_names, draft);
}

/// Adds the needs of a project in a language whose code is searched. Returns the variables that the code reads.
fn add_from_code(source: &Source<'_>, draft: &mut Draft) -> BTreeSet<String> {
    let is_site = |process: &Process| matches!(process.program, Program::Files(_));
    // A site needs nothing, unless it declares variables for its build.
    let has_schema = source.has(variables::SCHEMA);
    if draft.processes.iter().all(is_site) && !has_schema {
        return BTreeSet::new();
    }
    let Some((language, packages)) = language(source, draft) else {
        return BTreeSet::new();
    };

    let mut languages = vec![(language, packages)];
    let node_process = draft.processes.iter().find(|process| candidate::is_node_process(source, process));
    if let Some(process) = node_process
        && language != runtime::NODE
    {
        // The language of the web server comes first, so that it decides on the database and the migrations.
        let position = if process.is_worker { languages.len() } else { 0 };
        languages.insert(position, (runtime::NODE, Dependencies::node(source)));
    }
    languages
        .into_iter()
        .flat_map(|(language, packages)| add_from_language(source, language, packages, draft))
        .collect()
}

/// Adds the needs that the code in one language shows. Returns the variables that this code reads.
fn add_from_language(
    source: &Source<'_>,
    language: &'static str,
    packages: Dependencies,
    draft: &mut Draft,
) -> BTreeSet<String> {
    let mut survey = Survey {
        source,
        existing: source.existing,
        language,
        frameworks: frameworks::find(source, language, &packages),
        packages,
        code: Code::read(source, language),
        redis_queue: None,
    };

    let settings = django::Settings::find(&mut survey, draft);
    let mut variables = variables::find(&survey);
    let read_variables = variables.iter().filter(|(_, variable)| !variable.line.is_empty());
    let read_names: BTreeSet<String> = read_variables.map(|(name, _)| name.clone()).collect();
    add_frameworks(&survey, draft);

    let queues = workers::find(&survey, &variables, draft);
    survey.redis_queue = workers::broker::request_redis(&queues, &mut variables);
    let storage = databases::add(&survey, &mut variables, settings.as_ref(), draft);
    if storage == Storage::Files {
        files::name_sqlite(&survey, &variables, draft);
    }
    rails::add_databases(&survey, storage, draft);
    extensions::add(&survey, storage, draft);
    letter_case::add(&survey, draft);
    port::add(&survey, &variables, draft);
    values::add(&survey, &variables, draft);
    rails::add_master_key(&survey, draft);
    files::add(&survey, &variables, storage, draft);
    outside_directories::add(&survey, &variables, draft);
    if storage == Storage::Files {
        memory_database::add(&survey, &variables, draft);
    }

    if let Some(settings) = &settings {
        settings.adapt(&survey, draft);
    }
    secret_key::add(&survey, settings.as_ref(), &variables, draft);
    debugger::turn_off(&survey, draft);
    if let Some(file) = environments::find(&survey, draft) {
        environments::adapt(file, storage, draft);
    }
    migrations::add(&survey, storage, draft);
    workers::add(&survey, queues, draft);

    draft.needs.may_create_database |= storage == Storage::Files && files::has_unknown_sqlite(&survey, draft);
    draft.needs.hides_its_files |= storage == Storage::Files && files::are_hidden(source, draft);
    read_names
}

/// The language of a project and its packages. An image has no language in the draft.
fn language(source: &Source<'_>, draft: &Draft) -> Option<(&'static str, Dependencies)> {
    type Reader = fn(&Source<'_>) -> Dependencies;
    let languages: [(&str, bool, Reader); 4] = [
        (runtime::RUBY, source.has("Gemfile"), Dependencies::ruby),
        (
            runtime::PYTHON,
            python::is_project(source),
            if draft.is_image() || draft.is_translated {
                Dependencies::python_of_dockerfile
            } else {
                Dependencies::python
            },
        ),
        (runtime::PHP, source.has("composer.json"), Dependencies::php),
        (runtime::NODE, source.has("package.json"), Dependencies::node),
    ];

    let (plugin, _, read) = languages.into_iter().find(|(plugin, has_file, _)| {
        draft.language.as_ref().map_or(*has_file, |language| language.plugin == *plugin)
    })?;
    Some((plugin, read(source)))
}

/// Adds what the entries of the project's frameworks list.
fn add_frameworks(survey: &Survey<'_>, draft: &mut Draft) {
    let mut names = Vec::from_iter(survey.frameworks.iter().map(|used| used.framework.name));
    names.extend(workers::names(survey));
    // Most frameworks have Vite among their packages.
    if names.len() > 1 {
        names.retain(|name| *name != "Vite");
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    if let Some(first) = survey.frameworks.first() {
        draft.explain(&first.file, format!("it uses {}", names.join(", ")));
    }

    let is_image = draft.is_image();
    for UsedFramework { framework, file } in &survey.frameworks {
        for (name, value) in framework.variables {
            draft.replace(name, *value);
        }
        for (name, length) in framework.secrets {
            generate_secret(survey.existing, name, *length, file, draft);
        }
        if !is_image {
            // Rails has its SQLite databases in the directory of its uploads.
            let keep = if survey.packages.has("sqlite3") { Draft::keep } else { Draft::keep_uploads };
            for path in framework.keep {
                keep(draft, path, file);
            }
        }
    }

    let is_named_by_image = is_image && dockerfile::variable(survey.source, "FLASK_APP").is_some();
    if survey.uses("Flask").is_some()
        && !is_named_by_image
        && let Some(application) = python::flask_application(survey.source)
    {
        draft.env.entry("FLASK_APP".to_owned()).or_insert(application);
    }
}
