//! The queues and the application of a Celery worker, from the code and from commands that the project has written down.

use std::collections::BTreeSet;

use common::pattern::{capture, pattern};

use super::queue_names::QueueNames;
use crate::draft::Draft;
use crate::languages::members::is_aside;
use crate::needs::Survey;
use crate::source::Source;

/// The most files that are searched for a worker's command.
const FILES_MAX: usize = 50;

/// The options of the workers in files such as a compose file or a systemd unit. The commands themselves are not used,
/// because they have the paths and the sizes of another machine.
#[derive(Default)]
pub(super) struct WrittenWorkers {
    /// The modules after `-A`.
    modules: Vec<String>,
    /// The queues after `-Q`.
    queues: Vec<String>,
}

impl WrittenWorkers {
    pub(super) fn find(source: &Source<'_>) -> Self {
        let names = pattern!(r"(^|/)(Procfile|[\w.-]*compose[\w.-]*\.ya?ml|supervisor[\w.-]*\.conf)$|\.service$");
        let files = source.find(|path| names.is_match(path) && !is_aside(path)).take(FILES_MAX);

        let mut workers = Self::default();
        for text in files.filter_map(|file| source.text(file)) {
            let text = text.replace("\\\n", " ");
            for command in pattern!(r"(?m)^[^#\n]*\bcelery .*\bworker\b.*").find_iter(&text) {
                workers.add(command.as_str());
            }
        }
        workers
    }

    fn add(&mut self, command: &str) {
        let module = capture(pattern!(r" (?:-A|--app)[ =]+([\w.]+)"), command);
        self.modules.extend(module.map(str::to_owned));

        if let Some(list) = capture(pattern!(r#" (?:-Q|--queues)[ =]+['"]?(\w[\w.,-]*)"#), command) {
            self.queues.extend(list.split(',').filter(|name| !name.is_empty()).map(str::to_owned));
        }
    }

    /// True if a worker takes its application from this module. For a package, Celery tries its module `celery` too.
    pub(super) fn use_module(&self, name: &str) -> bool {
        let package = name.strip_suffix(".celery").unwrap_or(name);
        self.modules.iter().any(|module| module == name || module == package)
    }
}

/// The queues that a worker must take. Warns if the code has a queue whose name is not known.
pub(super) fn find(survey: &Survey<'_>, written: &WrittenWorkers, draft: &mut Draft) -> QueueNames {
    let mut names = vec!["celery"];
    names.extend(written.queues.iter().map(String::as_str));
    let literal_routes = pattern!(r#"(?i)(?:\b|default_)queue['"]? *[=:] *['"](\w[\w.-]*)['"]"#);
    names.extend(survey.code.matches(literal_routes).map(|route| route.group(1)));

    let constant_routes = pattern!(
        r#"(?m)(?:\bqueue=|['"]queue['"]: *|(?i:default_queue) *= *)(?:\w+\.)*([A-Z][A-Z0-9_]+)(?:\.value)? *(?:[,)}]|$)"#
    );
    let routes = Vec::from_iter(survey.code.matches(constant_routes));
    let constants = BTreeSet::from_iter(routes.iter().map(|route| route.group(1)));
    let assignments = pattern!(r#"(?m)^[ \t]*([A-Z][A-Z0-9_]+)(?: *: *[\w.\[\]]+)? *= *['"](\w[\w.-]*)['"] *(?:#|$)"#);
    let mut known_constants = BTreeSet::new();
    for assignment in survey.code.matches(assignments).filter(|assignment| constants.contains(assignment.group(1))) {
        known_constants.insert(assignment.group(1));
        names.push(assignment.group(2));
    }

    let mut queues = QueueNames::new(names);
    queues.configuration = survey.code.find(pattern!(r"(?i)(task|celery)_queues\b")).map(|list| list.file.path.clone());

    let has_list = queues.configuration.is_some() || !written.queues.is_empty();
    if !has_list && let Some(route) = routes.iter().find(|route| !known_constants.contains(route.group(1))) {
        draft.warn(format!(
            "{}: the name of the queue `{}` is computed, so its tasks may never run: list all queues in Celery's \
             setting `task_queues`",
            route.place(),
            route.group(1)
        ));
    }
    queues
}
