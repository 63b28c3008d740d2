//! Cron jobs that a project only describes, in its manual or in a comment.
//!
//! The plan names them with the command that adds them. It does not add them, because manuals also have examples and
//! alternatives.

use std::collections::BTreeSet;

use common::cron::Schedule;
use common::launch::quoted;
use common::pattern::pattern;

use crate::draft::cron::CronAction;
use crate::draft::{Draft, label};
use crate::languages::members::is_aside;
use crate::source::Source;

/// The most files that are read, beginning at the top.
const FILES_MAX: usize = 300;
/// The most jobs that the plan names.
const NAMED_MAX: usize = 6;
/// The schedule that is suggested for a script without one.
const USUAL_SCHEDULE: &str = "*/5 * * * *";

/// A job that runs a script of the project.
struct DescribedJob {
    place: String,
    name: String,
    schedule: String,
    action: CronAction,
}

/// Adds a notice for each job.
pub(super) fn name(source: &Source<'_>, draft: &mut Draft) {
    let mut jobs = find_in_documents(source);
    if jobs.is_empty() {
        jobs.extend(find_by_name(source));
    }

    let mut names = BTreeSet::new();
    jobs.retain(|job| names.insert(job.name.clone()));
    for DescribedJob { place, name, schedule, action } in jobs.into_iter().take(NAMED_MAX) {
        let target = quoted(action.text());
        let command = match action {
            CronAction::Request(_) => format!("`pm cron add APP {name} '{schedule}' --uri {target}`"),
            CronAction::Program(_) | CronAction::Shell(_) => {
                format!("`pm cron add APP {name} '{schedule}' --command {target}`")
            }
        };
        draft.notice(format!("{place} suggests a cron job, which does not run until you add it: {command}"));
    }
}

fn find_in_documents(source: &Source<'_>) -> Vec<DescribedJob> {
    let documents = pattern!(r"(?i)\.(md|rst|txt|adoc|sh)$|(^|/)(readme|install|dockerfile)[^/]*$|cron[^/]*$");
    let unwanted = pattern!(r"(?i)(^|/)(vendor|node_modules|locales?|lang)/|change(s|log)|release.?notes");
    let mut files = Vec::from_iter(source.find(|path| documents.is_match(path) && !unwanted.is_match(path)));
    // Manuals have screenshots with names such as `cron.png`.
    let binaries = pattern!(r"(?i)\.(png|jpe?g|gif|webp|avif|ico|pdf|pyc)$");
    files.retain(|file| !is_aside(file) && !binaries.is_match(file));
    files.sort_by_key(|file| (!file.contains("cron"), file.matches('/').count()));

    let mut jobs = Vec::new();
    for file in files.into_iter().take(FILES_MAX) {
        let Some(text) = source.text(file) else { continue };
        let lines = (1..).zip(text.lines());
        jobs.extend(lines.filter_map(|(number, line)| parse(source, line, || format!("{file}:{number}"))));
    }
    jobs
}

/// PHP has no workers, so its applications often have a script with this name.
fn find_by_name(source: &Source<'_>) -> Option<DescribedJob> {
    let names = pattern!(r"^([\w-]+/){0,2}cron(job)?\.php$");
    // WordPress has a library with this name, and its visitors start its jobs.
    let is_script = |path: &str| names.is_match(path) && !path.ends_with("wp-includes/cron.php");
    let script = source.find(is_script).min_by_key(|path| path.matches('/').count())?;

    Some(DescribedJob {
        place: script.clone(),
        name: "cron".to_owned(),
        schedule: USUAL_SCHEDULE.to_owned(),
        action: CronAction::Program(format!("php {script}")),
    })
}

/// The job in a line with a schedule, if its command names a script or a Python module of the project.
fn parse(source: &Source<'_>, line: &str, place: impl FnOnce() -> String) -> Option<DescribedJob> {
    let entry = pattern!(r#"(?:^|[\s"'`>])((?:[\d*][\d*/,-]*[ \t]+){5,}|@(?:hourly|daily|weekly)[ \t]+)(.*)"#);
    let (_, [fields, command]) = entry.captures(line)?.extract();
    // A star before the five fields belongs to a comment or a list.
    let fields = Vec::from_iter(fields.split_whitespace());
    let schedule = fields.rchunks(5).next()?.join(" ");
    Schedule::parse(&schedule).ok()?;

    if let Some((name, action)) = module_job(source, command) {
        return Some(DescribedJob { place: place(), name, schedule, action });
    }

    let mut words = command.split_whitespace();
    let (word, script) = words.find_map(|word| Some((word, find_script(source, word)?)))?;
    let is_plain = |word: &&str| pattern!(r"^[A-Za-z-][\w=:.-]*$").is_match(word);
    let is_last_word = word.ends_with(['`', '"', '\'', ';']);
    let arguments = if is_last_word { Vec::new() } else { Vec::from_iter(words.take_while(is_plain)) };

    let action = if word.contains("://") {
        CronAction::Request(format!("/{script}"))
    } else {
        let command = [&[interpreter(script)?, script], arguments.as_slice()].concat().join(" ");
        CronAction::Program(command)
    };
    let file_name = script.rsplit('/').next()?;
    let subcommand = arguments.first().copied().filter(|argument| !argument.starts_with('-'));
    let name = label(subcommand.or_else(|| file_name.split('.').next())?);

    Some(DescribedJob { place: place(), name, schedule, action })
}

/// The name and the action of a command such as `python -m shop clean`, if the module belongs to the project.
fn module_job(source: &Source<'_>, command: &str) -> Option<(String, CronAction)> {
    let call = pattern!(r"\bpython[\d.]* +-m +(\w+(?:\.\w+)*)((?: +[A-Za-z-][\w=:.-]*)*)");
    let (_, [module, arguments]) = call.captures(command)?.extract();

    let path = module.replace('.', "/");
    let is_in = |top: &str| source.has(&format!("{top}{path}.py")) || source.has(&format!("{top}{path}/__main__.py"));
    let environment = if is_in("") {
        ""
    } else if is_in("src/") {
        "env PYTHONPATH=src "
    } else {
        return None;
    };

    let subcommand = arguments.split_whitespace().next().filter(|argument| !argument.starts_with('-'));
    let command = format!("{environment}python -m {module}{arguments}");
    Some((label(subcommand.unwrap_or(module)), CronAction::Program(command)))
}

/// The script that a word ends with, such as `cron/cron.php` for `/var/www/shop/cron/cron.php`.
fn find_script<'a>(source: &Source<'a>, word: &str) -> Option<&'a str> {
    let mut path = word.trim_matches(['`', '"', '\'', ';']);
    interpreter(path)?;

    loop {
        if let Some(script) = source.paths.get(path) {
            return Some(script);
        }
        (_, path) = path.split_once('/')?;
    }
}

fn interpreter(script: &str) -> Option<&'static str> {
    match script.rsplit(['.', '/']).next()? {
        "php" | "artisan" | "console" => Some("php"),
        "py" => Some("python"),
        "js" | "cjs" | "mjs" => Some("node"),
        "rb" => Some("ruby"),
        "sh" => Some("bash"),
        _ => None,
    }
}
