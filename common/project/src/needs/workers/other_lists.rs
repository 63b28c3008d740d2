//! The queues of an image whose packages are not listed at the top of its project, or are in a second language.

use common::manifest::runtime;

use super::{UsedQueue, table, unplanned};
use crate::draft::Draft;
use crate::evidence::code::Code;
use crate::evidence::dependencies::Dependencies;
use crate::languages::members;
use crate::needs::Survey;
use crate::source::{Source, application_directories};

/// The most directories whose packages are read.
const DIRECTORIES_MAX: usize = 30;

type Reader = fn(&Source<'_>) -> Dependencies;

const READERS: [(&str, Reader); 4] = [
    (runtime::PYTHON, Dependencies::python),
    (runtime::NODE, Dependencies::node),
    (runtime::RUBY, Dependencies::ruby),
    (runtime::PHP, Dependencies::php),
];

/// Reports each library that the plan has not named yet.
pub(crate) fn report(source: &Source<'_>, draft: &mut Draft) {
    let is_part_of_image = |directory: &&str| !members::is_aside(directory) && !directory.starts_with("doc");
    let directories = application_directories(source).into_iter().filter(is_part_of_image);

    for (language, read) in READERS {
        report_list(source, (language, read(source)), "", draft);
    }
    for directory in directories.take(DIRECTORIES_MAX) {
        for (language, read) in READERS {
            let packages = members::within(source, directory, read);
            report_list(source, (language, packages), &format!("{directory}/"), draft);
        }
    }
}

fn report_list(
    source: &Source<'_>,
    (language, packages): (&'static str, Dependencies),
    prefix: &str,
    draft: &mut Draft,
) {
    let mut queues = Vec::new();
    for (queue, file) in table::used(language, &packages) {
        if draft.named_queues.insert(queue.name) {
            queues.push(UsedQueue { queue, file: format!("{prefix}{file}"), work: None });
        }
    }
    if queues.is_empty() {
        return;
    }

    let survey = Survey {
        source,
        existing: source.existing,
        language,
        packages,
        frameworks: Vec::new(),
        code: Code::read(source, language),
        redis_queue: None,
    };
    for used in &queues {
        unplanned::report(&survey, used, draft);
    }
}
