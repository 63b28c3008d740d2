//! Recognizes projects without a manifest.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::path::Path;
use std::sync::LazyLock;

use common::api::runtimes::RuntimeView;
use common::id::ApplicationName;
use common::plan::PlanItem;
use common::secret::Secret;
use project::{
    Approach, ComposeOptions, ComposeSettings, DetectedProject, DetectionError, ExistingApplication, Source, Toolchains,
};

use super::revision;
use crate::error::{CommandError, CommandResult};
use crate::terminal::progress::write_stderr;

#[cfg(test)]
mod tests;

/// The depth to which directories are searched; nothing relevant is deeper.
const SEARCH_DEPTH_MAX: usize = 8;
/// The most paths that are read. If there are more, they are of installed packages.
const PATHS_MAX: usize = 20_000;
/// The most that is read of a file.
const TEXT_MAX_BYTES: u64 = 1024 * 1024;
/// The first bytes of a program for Linux.
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// Directories with installed or built files, which are skipped.
const SKIPPED_DIRECTORIES: [&str; 5] = ["node_modules", "vendor", "__pycache__", "venv", "target"];

/// The facts about the cluster and the application.
#[derive(Clone, Copy)]
pub(crate) struct RecognitionOptions<'a> {
    /// The cluster's runtimes; empty if they are unknown.
    pub(crate) runtimes: &'a [RuntimeView],
    /// None if the application uses the programs of the nodes.
    pub(crate) toolchains: Option<Toolchains<'a>>,
    pub(crate) approach: Approach,
    /// The existing parts of the application.
    pub(crate) existing: &'a ExistingApplication,
    pub(crate) compose: ComposeOptions<'a>,
    /// The directory of the only application to run, if the project is a workspace.
    pub(crate) member: Option<&'a str>,
    /// The path of the Dockerfile to build; empty for the one that fits best.
    pub(crate) dockerfile: Option<&'a str>,
}

impl RecognitionOptions<'_> {
    /// The options for a new application on any cluster.
    pub(crate) fn new(approach: Approach) -> Self {
        static NO_EXISTING_APPLICATION: LazyLock<ExistingApplication> = LazyLock::new(ExistingApplication::default);
        Self {
            runtimes: &[],
            toolchains: None,
            approach,
            existing: &NO_EXISTING_APPLICATION,
            compose: ComposeOptions::default(),
            member: None,
            dockerfile: None,
        }
    }
}

/// Finds out how to build and run the project in a directory. By default, it has the name of the directory.
pub(crate) fn recognise(
    directory: &Path,
    name: Option<&ApplicationName>,
    options: RecognitionOptions<'_>,
) -> Result<DetectedProject, DetectionError> {
    let absolute = fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned());
    let paths = list(directory);
    let undecodable = RefCell::new(BTreeMap::new());

    // A compose file can name any path, but a session may read only what its user sent.
    let locate = |path: &str| {
        let path = directory.join(path).canonicalize().ok()?;
        (path.starts_with(&absolute) || !crate::terminal::session::is_active()).then_some(path)
    };
    let read = |path: &str| {
        let mut bytes = Vec::new();
        let file = File::open(locate(path)?).ok()?;
        file.take(TEXT_MAX_BYTES).read_to_end(&mut bytes).ok()?;
        match common::text::decode(&bytes) {
            Ok(text) => Some(text),
            // A command can start a compiled program, which must not be saved as UTF-8.
            Err(fault) if bytes.starts_with(ELF_MAGIC) => Some(fault.readable),
            // Most files are only searched, so the readable part is usually enough.
            Err(fault) => {
                undecodable.borrow_mut().insert(path.to_owned(), fault.clone());
                Some(fault.readable)
            }
        }
    };

    // A plan asks about the same file many times, and each question starts git.
    let tracked = RefCell::new(BTreeMap::new());
    let is_tracked = |path: &str| {
        *tracked.borrow_mut().entry(path.to_owned()).or_insert_with(|| revision::is_tracked(directory, path))
    };

    let source = Source {
        paths: &paths,
        read: &read,
        has_entries: &|path| locate(path).and_then(|path| fs::read_dir(path).ok()?.next()).is_some(),
        is_tracked: &is_tracked,
        parse_variables,
        runtimes: options.runtimes,
        toolchains: options.toolchains,
        approach: options.approach,
        existing: options.existing,
        compose: options.compose,
        member: options.member,
        dockerfile: options.dockerfile,
        stage: None,
    };

    let directory_name = absolute.file_name().unwrap_or_default().to_string_lossy();
    let member = options.member.and_then(|path| path.rsplit('/').next());
    let default_name = member.unwrap_or(&directory_name);
    let name = name.map_or(default_name, ApplicationName::as_str);
    let mut detected = project::recognise(name, &source)?;
    for (path, fault) in undecodable.into_inner() {
        if let Some(line) = line_of_damaged_value(&detected, &fault.readable) {
            return Err(DetectionError(format!("{path}:{line}: {fault}")));
        }
        detected.plan.push(PlanItem::notice(format!("{path}:{}: {fault}", fault.line)));
    }
    Ok(detected)
}

/// The first line of a file with a word that could not be decoded, and that is in the manifest or in a setting.
fn line_of_damaged_value(detected: &DetectedProject, text: &str) -> Option<usize> {
    let manifest = detected.manifest.lines().filter(|line| !line.trim_start().starts_with('#'));
    let settings = detected.settings.values.values().map(Secret::reveal);
    let used_words: BTreeSet<&str> = manifest.chain(settings).flat_map(damaged_words).collect();

    let index = text.lines().position(|line| damaged_words(line).any(|word| used_words.contains(word)))?;
    Some(index + 1)
}

fn damaged_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| character.is_ascii() && !character.is_ascii_alphanumeric())
        .filter(|word| word.contains(char::REPLACEMENT_CHARACTER))
}

fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, String> {
    let parsed = node::dotenv::parse(text).map_err(|error| error.to_string())?;
    Ok(parsed.variables.into_iter().map(|(name, value)| (name.to_string(), value)).chain(parsed.reserved).collect())
}

/// The flags that choose which files of a project count.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ApproachArguments {
    /// Run all services of the compose file, even if the project's language is known.
    #[arg(long, conflicts_with = "dockerfile")]
    compose: bool,
    /// Build the Dockerfile, even if the project could run without an image. `=PATH` names it, relative to the project.
    #[arg(long, value_name = "PATH", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    dockerfile: Option<String>,
    /// Translate the Dockerfile, or use the project's other files, instead of building an image.
    #[arg(long, conflicts_with_all = ["dockerfile", "compose", "public", "compose_profile"])]
    translate: bool,
    /// A service of the compose file that gets a hostname; repeat it for more, or give `none`.
    #[arg(long, value_name = "SERVICE[:PORT]", conflicts_with = "dockerfile")]
    public: Vec<String>,
    /// A profile of the compose file to enable; may be repeated.
    #[arg(long, value_name = "PROFILE", conflicts_with = "dockerfile")]
    compose_profile: Vec<String>,
    /// The directory of the only application to run, if the project is a workspace.
    #[arg(skip)]
    pub(crate) member: Option<String>,
}

impl ApproachArguments {
    /// The approach that the flags ask for.
    pub(crate) fn chosen(&self) -> Option<Approach> {
        if self.compose || !self.public.is_empty() || !self.compose_profile.is_empty() {
            Some(Approach::Compose)
        } else if self.dockerfile.is_some() {
            Some(Approach::Dockerfile)
        } else if self.translate || self.member.is_some() {
            Some(Approach::LanguageWithPort)
        } else {
            None
        }
    }

    /// The options for a new application on any cluster.
    pub(crate) fn options(&self) -> RecognitionOptions<'_> {
        RecognitionOptions {
            compose: ComposeOptions {
                public: &self.public,
                profiles: &self.compose_profile,
                ..ComposeOptions::default()
            },
            member: self.member.as_deref(),
            dockerfile: self.dockerfile.as_deref().map(|path| path.trim_start_matches("./")),
            ..RecognitionOptions::new(self.chosen().unwrap_or_default())
        }
    }

    /// The same project without the flags of this deployment.
    pub(crate) fn without_choices(&self) -> Self {
        Self { member: self.member.clone(), ..Self::default() }
    }

    /// Refuses `--dockerfile=PATH` where it has no effect. Scripts may pass the flag without a path, so that only
    /// causes a warning.
    pub(crate) fn check_unused_dockerfile(&self, other: &str) -> CommandResult {
        let reason = format!("--dockerfile has no effect with {other}");
        match self.dockerfile.as_deref() {
            Some("") => write_stderr(&format!("warning: {reason}")),
            Some(_) => return Err(CommandError::usage("deploy", reason)),
            None => {}
        }
        Ok(())
    }

    /// The same flags with the Dockerfile or the site that the user chooses on the terminal; none if there is nothing
    /// to choose.
    pub(crate) fn ask(&self, settings: &ComposeSettings, action: &str) -> CommandResult<Option<Self>> {
        let mut flags = self.clone();
        if let Some(first) = settings.site_choices.first() {
            let names = host::printable(&settings.site_choices.join(", "));
            let reason = format!("the compose file does not say which of its services is the site: {names}");
            let next = format!("add `--public {first}`, with `:PORT` if its image names none, or `--public none`");
            let question = format!("Which service is the site? {names}, or none");
            flags.public = vec![ask_or_fail(&question, action, &reason, next)?];
        } else if let paths @ [_, ..] = settings.dockerfile_choices.as_slice() {
            let command = |path: &String| format!("`--dockerfile={}`", common::text::shell_word(path));
            let choices = paths.iter().map(command).collect::<Vec<_>>().join(" or ");
            let next = format!("run `pm deploy` or `pm init` with {choices}");
            let question = format!("Which Dockerfile is for production? {}", paths.join(", "));
            flags.dockerfile = Some(ask_or_fail(&question, action, "several Dockerfiles fit", next)?);
        } else {
            return Ok(None);
        }
        Ok(Some(flags))
    }
}

/// Asks a question on the terminal. Without an answer, fails with a reason and a next step.
fn ask_or_fail(question: &str, action: &str, reason: &str, next: String) -> CommandResult<String> {
    let mut answer = String::new();
    if io::stdin().is_terminal() && io::stderr().is_terminal() {
        write!(io::stderr(), "{}: ", host::printable(question))
            .and_then(|()| io::stdin().read_line(&mut answer))
            .map_err(|error| CommandError::file(action, &error))?;
    }
    match answer.trim() {
        "" => Err(CommandError::usage(action, reason).next(next)),
        answer => Ok(answer.to_owned()),
    }
}

/// Lists the files below a directory, level by level, so that only deep files are left out at the limit. Skips what
/// cannot be read: packing reports it.
pub(crate) fn list(top: &Path) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let mut directories = VecDeque::from([(String::new(), 1)]);
    let mut entries_left = PATHS_MAX;
    while let Some((parent, depth)) = directories.pop_front() {
        for entry in fs::read_dir(top.join(&parent)).into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.contains(char::is_control) {
                // A name is a comment in the manifest, which a line break would end.
                continue;
            }
            if !entry.path().is_dir() {
                paths.insert(format!("{parent}{name}"));
            } else if depth < SEARCH_DEPTH_MAX
                && !SKIPPED_DIRECTORIES.contains(&name.as_str())
                && !name.starts_with('.')
            {
                directories.push_back((format!("{parent}{name}/"), depth + 1));
            }
        }
    }
    paths
}
