//! The queues that a project's code names, and whether its worker takes them.

use common::pattern::pattern;

use super::{BackgroundProgram, distinct_queues};
use crate::draft::Draft;
use crate::evidence::code::expression;
use crate::needs::{Survey, slow_visitors};

/// The queues of a worker.
#[derive(Default)]
pub(super) struct QueueNames {
    /// The queues that the code names, beginning with the default queue. Empty if the worker needs no list.
    pub(super) names: Vec<String>,
    /// The file that chooses the worker's queues, if its command does not.
    pub(super) configuration: Option<String>,
}

impl QueueNames {
    pub(super) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self { names: distinct_queues(names).into_iter().map(str::to_owned).collect(), configuration: None }
    }

    /// The end of the worker's line in the plan.
    pub(super) fn describe(&self) -> Option<String> {
        match (&self.configuration, self.names.as_slice()) {
            (Some(file), _) => Some(format!("the queues in {file}")),
            (None, []) => None,
            (None, [name]) => Some(format!("the queue `{name}`")),
            (None, names) => Some(format!("the queues `{}`", names.join("`, `"))),
        }
    }
}

pub(super) fn of_laravel(survey: &Survey<'_>) -> QueueNames {
    let single = pattern!(concat!(
        r"(?:(?:[oO]nQueue|pushOn|laterOn|#\[(?:[\w\\]+\\)?Queue)\(\s*(?:queue: *)?|\$(?:this->)?(?:broadcastQ|q)ueue *= *|",
        r"function (?:via|broadcast)Queue\(\)[^{;]*\{\s*return\s+|",
        r#"(?:\$schedule\s*->|Schedule::)job\([^,;]+,\s*)['"](\w[\w.-]*)['"]"#,
    ));
    let mut names = vec!["default"];
    names.extend(survey.code.matches(single).map(|queue| queue.group(1)));

    // A route may name a connection too. Taking a queue with that name does no harm, since it stays empty.
    for list in survey.code.matches(pattern!(r"Queue::route\(|function viaQueues\(\)[^{;]*\{")) {
        let value = pattern!(r#"(?:=>\s*\[?|queue:|::class,)\s*['"](\w[\w.-]*)['"]"#);
        let values = value.captures_iter(expression(list.after(), &[]));
        names.extend(values.filter_map(|value| Some(value.get(1)?.as_str())));
    }
    QueueNames::new(names)
}

pub(super) fn of_ruby(survey: &Survey<'_>) -> QueueNames {
    let named = pattern!(concat!(
        r"(?:\bqueue_as[ (]+|\b(?:sidekiq_options|set\(|deliver_later\b)(?:.*,\s*\n)*.*?\bqueue(?:: *|['\x22]? *=> *)|",
        r#"(?:_queue_name|\.queues\.\w+) *= *)[:'"](\w[\w.-]*)"#,
    ));
    QueueNames::new(["default"].into_iter().chain(survey.code.matches(named).map(|queue| queue.group(1))))
}

/// Warns about the queues that the code names, but that no declared command and no configuration of the worker has.
pub(super) fn warn_about_missed(survey: &Survey<'_>, worker: &BackgroundProgram, draft: &mut Draft) {
    let mut text = worker.queues.configuration.as_ref().and_then(|file| survey.source.text(file)).unwrap_or_default();
    for process in &draft.processes {
        text.extend(["\n", &slow_visitors::start_text(survey.source, &process.program)]);
    }

    let missed = Vec::from_iter(worker.queues.names.iter().skip(1).filter(|name| !text.contains(*name)).cloned());
    if !missed.is_empty() {
        draft.warn(format!(
            "{}: the code sends tasks to `{}`, but no worker is known to take them: add these queues to {}",
            worker.place,
            missed.join("`, `"),
            worker.queues.configuration.as_deref().unwrap_or("the worker's command")
        ));
    }
}
