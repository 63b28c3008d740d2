//! `pm app new`: creates a project from a template.

mod included;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use common::id::ApplicationName;
use common::template::{NAME, QUESTIONS_FILE, Question, fill, questions};

use self::included::BUILT_IN;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::MANIFEST_FILE;
use crate::projects::source::{self, Source, is_repository};
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::output::Output;
use crate::terminal::{text_file, value};

/// Larger files are not pages or code, and are copied without replacing placeholders.
const TEMPLATE_MAX_BYTES: u64 = 1 << 20;

/// Arguments of `pm app new`.
#[derive(Debug, Args)]
pub(crate) struct NewArguments {
    /// The name of the application, and of the new directory.
    name: ApplicationName,
    /// The template: django, express, static, or a repository, archive or directory.
    #[arg(long, value_name = "TEMPLATE", value_parser = value::path())]
    from: PathBuf,
    /// The branch or tag of the repository.
    #[arg(long)]
    branch: Option<String>,
    /// The answer to a question of the template; may be repeated.
    #[arg(long = "set", value_name = "NAME=ANSWER", value_parser = value::pair)]
    answers: Vec<(String, String)>,
}

pub(crate) fn run(arguments: &NewArguments, output: Output) -> CommandResult {
    let name = &arguments.name;
    create(arguments, Path::new(""))?;
    output.result(&serde_json::json!({ "path": name }), |_| format!("Created {name}/. `pm deploy {name}` deploys it."))
}

/// Writes the project to standard output as a tar archive, for SSH sessions.
pub(crate) fn print_archive(arguments: &NewArguments) -> CommandResult {
    let name = &arguments.name;
    let from = arguments.from.to_string_lossy();
    let action = format!("create the project `{name}`");

    let names: Vec<&str> = BUILT_IN.iter().map(|(name, _)| *name).collect();
    if !names.contains(&&*from) && !from.starts_with("https://") {
        let next = format!("choose {}, or the https:// URL of a repository", names.join(", "));
        return Err(CommandError::usage(action, "the cluster has no template of this name").next(next));
    }
    if io::stdout().is_terminal() {
        let next = format!("leave out `-t`: ssh … new {name} --from TEMPLATE | tar xf -");
        return Err(CommandError::usage(action, "a terminal would damage the archive").next(next));
    }

    let parent = TemporaryDirectory::new().map_err(|error| CommandError::file(&action, &error))?;
    create(arguments, parent.path())?;
    let mut tar = Command::new("tar");
    tar.args(["-cf", "-", "--", name.as_str()]).current_dir(parent.path());
    source::run(tar, "tar", &action)
}

fn create(arguments: &NewArguments, parent: &Path) -> CommandResult {
    let NewArguments { name, from, .. } = arguments;
    let action = format!("create the project `{name}`");
    let failed = |error: io::Error| CommandError::file(&action, &error);
    let target = parent.join(name.as_str());
    if target.symlink_metadata().is_ok() {
        return Err(
            CommandError::new(code::FILE, action, format!("{name} already exists here")).next("choose another name")
        );
    }

    let scratch = TemporaryDirectory::new().map_err(failed)?;
    let source = if let Some((_, files)) = BUILT_IN.iter().find(|(template, _)| Path::new(template) == from) {
        write_all(scratch.path(), files).map_err(failed)?;
        Source::open(scratch.path(), None, None)?
    } else if from.exists() || is_repository(&from.to_string_lossy()) {
        Source::open(from, arguments.branch.as_deref(), None)?
    } else {
        let names: Vec<&str> = BUILT_IN.iter().map(|(name, _)| *name).collect();
        let reason = format!("there is no template `{}`", from.display());
        return Err(
            CommandError::usage(action, reason).next(format!("choose {}, or name a repository", names.join(", ")))
        );
    };

    source.check_links(&action)?;
    let answers = ask_all(&source.directory.join(QUESTIONS_FILE), arguments, &action)?;

    // The template may contain the new directory, so the directory gets its name only when it is complete.
    let partial = parent.join(format!(".{name}.{}.partial", std::process::id()));
    let copied = copy(&source.directory, &partial, &answers)
        .and_then(|()| finish(&partial, name))
        .and_then(|()| fs::rename(&partial, target));
    copied.or_else(|error| host::remove_if_present(&partial).and(Err(error))).map_err(failed)
}

fn write_all(directory: &Path, files: &[(&str, &str)]) -> io::Result<()> {
    for (path, text) in files {
        let path = directory.join(path);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(path, text)?;
    }
    Ok(())
}

/// The answers to the questions in a file, if it exists: from the arguments, the user, or the defaults.
fn ask_all(file: &Path, arguments: &NewArguments, action: &str) -> CommandResult<BTreeMap<String, String>> {
    let refused = |reason: String| CommandError::usage(action, reason);
    let template_questions =
        if file.exists() { questions(&text_file::read(file)?).map_err(refused)? } else { Vec::new() };
    let mut provided: BTreeMap<_, _> = arguments.answers.iter().cloned().collect();
    if let Some(name) = provided.keys().find(|name| template_questions.iter().all(|question| question.name != **name)) {
        return Err(refused(format!("the template has no question `{name}`")));
    }

    let mut answers = BTreeMap::from([(NAME.to_owned(), arguments.name.to_string())]);
    for Question { name, prompt, default } in template_questions.into_iter().filter(|question| question.name != NAME) {
        let default = default.map(|text| fill(&text, &answers, ""));
        let answer = match provided.remove(&name) {
            None if io::stdin().is_terminal() => {
                ask(&prompt, default.as_deref()).map_err(|error| CommandError::file(action, &error))?
            }
            provided => provided,
        };
        let missing_error =
            || refused(format!("the question `{name}` has no answer")).next(format!("add --set {name}=ANSWER"));
        let answer = answer.or(default).ok_or_else(missing_error)?;
        answers.insert(name, answer);
    }
    Ok(answers)
}

fn ask(prompt: &str, default: Option<&str>) -> io::Result<Option<String>> {
    let default = default.map(|text| format!(" [{text}]")).unwrap_or_default();
    write!(io::stderr(), "{}: ", host::printable(&format!("{prompt}{default}")))?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(Some(line.trim().to_owned()).filter(|answer| !answer.is_empty()))
}

/// Copies a directory without its history, and fills in the placeholders. Links stay links.
fn copy(from: &Path, to: &Path, answers: &BTreeMap<String, String>) -> io::Result<()> {
    let entries = fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()?;
    fs::create_dir(to)?;

    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let metadata = entry.metadata()?;
        let target = to.join(entry.file_name());
        let is_history = [".git", ".hg"].contains(&name.as_str());
        let is_partial_project = name.starts_with('.') && name.ends_with(&format!(".{}.partial", std::process::id()));
        if is_history || is_partial_project {
            continue;
        }

        if metadata.is_dir() {
            copy(&entry.path(), &target, answers)?;
        } else if metadata.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, target)?;
        } else if metadata.is_file() {
            fs::copy(entry.path(), &target)?;
            let bytes = if metadata.len() <= TEMPLATE_MAX_BYTES { fs::read(&target)? } else { Vec::new() };
            // A file that is not UTF-8 is left as it is.
            let text = String::from_utf8(bytes).unwrap_or_default();
            let filled = fill(&text, answers, &name);
            if filled != text {
                fs::write(target, filled)?;
            }
        }
    }
    Ok(())
}

/// Removes the questions, and gives the manifest the application's name.
fn finish(project: &Path, name: &ApplicationName) -> io::Result<()> {
    host::remove_if_present(&project.join(QUESTIONS_FILE))?;
    let path = project.join(MANIFEST_FILE);
    if !path.is_file() {
        return Ok(());
    }

    let text = common::text::decode(&fs::read(&path)?).ok();
    let renamed = text.and_then(|text| common::manifest::renamed(&text, name)).ok_or_else(|| {
        io::Error::other(format!("the template's {MANIFEST_FILE} is invalid: check it with `pm app validate`"))
    })?;

    // The manifest may be a link to a file that is not ours to change.
    fs::remove_file(&path)?;
    fs::write(path, renamed)
}
