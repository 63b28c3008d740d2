//! Works out what an application needs besides a command: databases, migrations, variables, secrets, kept files and a
//! port.
//!
//! To read how, start with `add` below. `variables` finds what the code reads. `databases` takes the variables that
//! lead to a database, and `values` decides on the rest. `django` and `environments` adapt settings that read no
//! variables. `workers` adds the background work of frameworks.

pub(crate) mod background;
mod code;
mod databases;
mod django;
mod drivers;
mod environments;
mod examples;
mod extensions;
mod files;
pub(crate) mod keep;
mod letter_case;
mod migrations;
mod port;
mod rails;
pub(crate) mod slow_visitors;
mod values;
mod variables;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use common::application::keep::KeptPath;
use common::manifest::{runtime, variable_name};

use crate::Source;
use crate::languages::dependencies::Dependencies;
use crate::languages::frameworks::{self, UsedFramework};
use crate::languages::python;
use crate::needs::code::Code;
use crate::pattern::pattern;
use crate::plan::draft::{Draft, Process, Program};

/// The parts of an application that its project need not provide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExistingApplication {
    /// The variables that users have set, for it or its workspace. Secrets are empty.
    pub variables: BTreeMap<String, String>,
    /// The name of its first service of each plugin.
    pub services: BTreeMap<String, String>,
    /// The paths that the application keeps, once it has had a release. From then on, it gets no further databases.
    pub kept: Option<Vec<KeptPath>>,
    /// The types of its current release, by their names.
    pub types: BTreeMap<String, ExistingType>,
    /// The names of its services.
    pub databases: BTreeSet<String>,
    /// The variables that its services set.
    pub service_variables: BTreeSet<String>,
    /// The launch command that a user has set for `web`. It counts if no file of the project names a program.
    pub start_command: Option<String>,
    /// The path of the Dockerfile that it was last built from, if the project still has that file.
    pub dockerfile: Option<String>,
    /// The paths of its images' volumes, except for the paths of `pm keep`.
    pub volumes: BTreeSet<String>,
}

impl ExistingApplication {
    /// True if the application keeps a database of the same name elsewhere, which it has turned out to use instead.
    pub(crate) fn has_replaced(&self, guess: &Path) -> bool {
        let kept = self.kept.as_deref().unwrap_or_default();
        let is_counterpart = |path: &KeptPath| {
            path.is_database()
                && path.is_in_image() == guess.is_absolute()
                && path.path().file_name() == guess.file_name()
        };
        kept.iter().all(|path| !guess.starts_with(path.path())) && kept.iter().any(is_counterpart)
    }
}

/// A type of an application's current release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExistingType {
    /// True if it has hostnames.
    pub is_public: bool,
    /// The port in its own network.
    pub port: Option<u16>,
    /// True for a service of a compose file that gets all variables of the application.
    pub shares_variables: bool,
    /// True if its number of instances is above zero.
    pub has_instances: bool,
}

/// The needs of a project that its manifest cannot express.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Secrets for which any random text will do, with its length.
    pub generated: BTreeMap<String, usize>,
    /// Variables without which the application cannot start, and that only its user knows. Each has the place that
    /// reads it.
    pub required: BTreeMap<String, String>,
    /// True if the project mentions SQLite, and has no other database and no kept database.
    pub may_create_database: bool,
    /// True if it has no database server, and its code cannot be searched, or only suggests a path of SQLite.
    pub hides_its_files: bool,
    /// True if the project has templates for pages, so that it should have a home page.
    pub has_pages: bool,
    /// The kept paths and volumes that only patterns in the code suggest, without a slash at their ends.
    pub guessed_paths: BTreeSet<String>,
    /// The SQLite databases next to the code of an image. They can be kept, but a manifest cannot name them.
    pub image_databases: Vec<KeptPath>,
}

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
    if !draft.has_members {
        read_names = add_from_code(source, draft);
        background::find(source, draft);
    }
    drivers::add(source, draft);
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

    let work = workers::find(&survey, &variables, draft);
    survey.redis_queue = work.as_ref().and_then(|work| workers::broker::request_redis(work, &mut variables));
    let storage = databases::add(&survey, &mut variables, settings.as_ref(), draft);
    if storage == Storage::Files {
        files::name_sqlite(&survey, &variables, draft);
    }
    rails::add_databases(&survey, storage, draft);
    extensions::name(&survey, storage, draft);
    letter_case::add(&survey, draft);
    port::add(&survey, &variables, draft);
    values::add(&survey, &variables, draft);
    rails::add_master_key(&survey, draft);
    files::add(&survey, &variables, storage, draft);

    if let Some(settings) = &settings {
        settings.adapt(&survey, draft);
    }
    if let Some(file) = environments::find(&survey, draft) {
        environments::adapt(file, storage, draft);
    }
    migrations::add(&survey, storage, draft);
    if let Some(work) = work {
        workers::add(&survey, work, draft);
    }

    draft.needs.may_create_database = storage == Storage::Files && files::has_unknown_sqlite(&survey, draft);
    draft.needs.hides_its_files = storage == Storage::Files && files::are_hidden(source, draft);
    read_names
}

/// Asks for a random value of this length, unless the application has one.
pub(super) fn generate(existing: &ExistingApplication, name: &str, length: usize, place: &str, draft: &mut Draft) {
    if !existing.variables.contains_key(name) && variable_name(name).is_ok() {
        draft.explain(place, format!("{name} is a generated secret"));
        draft.unset(name);
        draft.needs.generated.insert(name.to_owned(), length);
    }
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
            generate(survey.existing, name, *length, file, draft);
        }
        if !is_image {
            for path in framework.keep {
                draft.keep(path, file);
            }
        }
    }

    if survey.uses("Flask").is_some()
        && let Some(application) = python::flask_application(survey.source)
    {
        draft.env.entry("FLASK_APP".to_owned()).or_insert(application);
    }
}
