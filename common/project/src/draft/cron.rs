//! The crons of a draft, and the names and time limits of those that come from other platforms.

use std::collections::BTreeSet;

use common::pattern::pattern;

use super::{Draft, Keys};

/// The longest name, apart from a number that makes it unique. People type it in `pm cron run`.
const NAME_MAX_CHARACTERS: usize = 40;

/// The variable with the token that Vercel sends with the requests of crons.
pub(crate) const VERCEL_SECRET: &str = "CRON_SECRET";

/// A command or a request on a schedule.
#[derive(Clone, Debug)]
pub(crate) struct Cron {
    pub(crate) runspec: String,
    pub(crate) action: CronAction,
    /// The file that it comes from.
    pub(crate) reason: String,
    /// None if the cron gets the manifest's defaults for its name and its time limit.
    pub(crate) imported: Option<ImportedCron>,
    /// Other keys of the cron.
    pub(crate) keys: Keys,
}

/// The work of a cron.
#[derive(Clone, Debug)]
pub(crate) enum CronAction {
    /// A command for a shell.
    Shell(String),
    /// A program and its arguments, which also run in an image without Bash.
    Program(String),
    /// A request for this path.
    Request(String),
}

/// The defaults that an imported cron inherits from its original platform.
#[derive(Clone, Debug)]
pub(crate) struct ImportedCron {
    pub(crate) name: String,
    pub(crate) platform: CronPlatform,
}

/// A platform whose file declares crons.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CronPlatform {
    Render,
    Dokku,
}

impl Cron {
    /// A cron with the manifest's defaults.
    pub(crate) fn new(runspec: &str, action: CronAction, reason: &str) -> Self {
        Self { runspec: runspec.to_owned(), action, reason: reason.to_owned(), imported: None, keys: Keys::new() }
    }
}

impl CronAction {
    /// The command or the path.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Shell(text) | Self::Program(text) | Self::Request(text) => text,
        }
    }
}

impl ImportedCron {
    /// Names a cron as its platform does, or else after its command.
    pub(crate) fn new(platform: CronPlatform, declared_name: Option<&str>, command: &str) -> Self {
        let words = declared_name.or_else(|| task_of(command)).unwrap_or_default();
        Self { name: short_name(words), platform }
    }
}

impl CronPlatform {
    /// The platform's time limit for a run.
    pub(crate) const fn timeout_hours(self) -> u32 {
        match self {
            Self::Render => 12,
            Self::Dokku => 24,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Render => "Render",
            Self::Dokku => "Dokku",
        }
    }
}

/// Converts any text to the name of a cron.
pub(crate) fn short_name(words: &str) -> String {
    let words = pattern!(r"[^\w.]+").replace_all(words, "-");
    let name: String = words.trim_matches(['-', '.']).chars().take(NAME_MAX_CHARACTERS).collect();
    if name.is_empty() { "cron".to_owned() } else { name }
}

/// The word that says what a command does: `backup` for `python3 jobs/backup.py --all`.
pub(crate) fn task_of(command: &str) -> Option<&str> {
    let preparation = pattern!(r"^\s*(cd|export|set|source|\.)\s");
    let launcher = pattern!(concat!(
        r"^(artisan|bash|bun|bundle|console|deno|env|exec|flask|go|java|manage|mix|node|npm|npx|php|pipenv|pnpm|",
        r"poetry|python3?|rails|rake|ruby|run|runner|sh|tsx|uv|yarn)$",
    ));

    let step = command.split([';', '&']).find(|step| !step.trim().is_empty() && !preparation.is_match(step))?;
    step.split_whitespace()
        .filter(|word| !word.starts_with('-') && !word.contains('='))
        .filter_map(|word| word.rsplit('/').next()?.split('.').next())
        .find(|stem| !stem.is_empty() && !launcher.is_match(stem))
}

/// Makes the names of imported crons unique, and adds their time limits to the plan.
pub(crate) fn finalize(draft: &mut Draft) {
    let crons = draft.processes.iter().flat_map(|process| &process.crons);
    let mut used_names: BTreeSet<String> =
        crons.filter_map(|cron| cron.keys.get("name")?.as_str()).map(str::to_owned).collect();
    let mut conclusions = Vec::new();
    for cron in draft.processes.iter_mut().flat_map(|process| &mut process.crons) {
        let conclusion = match &mut cron.imported {
            Some(ImportedCron { name, platform }) => {
                *name = unique_name(name, &mut used_names);
                let hours = platform.timeout_hours();
                format!("the cron `{name}` may run for {hours} hours, as on {}", platform.name())
            }
            None if cron.keys.contains_key("timeout") => continue,
            None => "crons are stopped after 5 minutes, unless a manifest gives them a `timeout`".to_owned(),
        };
        conclusions.push((cron.reason.clone(), conclusion));
    }

    for (place, conclusion) in conclusions {
        draft.explain(&place, conclusion);
    }
}

/// The name, with a number if another cron already has it.
pub(crate) fn unique_name(name: &str, used_names: &mut BTreeSet<String>) -> String {
    if used_names.insert(name.to_owned()) {
        return name.to_owned();
    }

    // The cron's position is the number, so that a file with many equal commands needs no long search.
    let numbered = format!("{name}-{}", used_names.len().saturating_add(1));
    unique_name(&numbered, used_names)
}
