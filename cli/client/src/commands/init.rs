//! `pm init`: writes a manifest for a project that has none.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use common::id::ApplicationName;
use common::manifest;
use common::plan::PlanItem;
use common::suggestions::SERVICES_KEY;
use package::PMIGNORE;
use project::{DetectedProject, Needs, Toolchains};

use crate::error::{CommandError, CommandResult, code};
use crate::projects::dockerfile::build_context;
use crate::projects::manifest::MANIFEST_FILE;
use crate::projects::recognition::{ApproachArguments, RecognitionOptions, recognise};
use crate::projects::revision;
use crate::projects::source::Source;
use crate::terminal::output::Output;
use crate::terminal::progress::Progress;
use crate::terminal::value;

/// Arguments of `pm init`.
#[derive(Debug, Args)]
pub(crate) struct InitArguments {
    /// The project's directory.
    #[arg(default_value = ".", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    directory: PathBuf,
    #[command(flatten)]
    approach: ApproachArguments,
}

/// Writes a manifest for a directory that has none.
pub(crate) fn run(arguments: &InitArguments, output: Output) -> CommandResult {
    let directory = &arguments.directory;
    let path = directory.join(MANIFEST_FILE);
    let action = format!("write {}", path.display());
    let detected = detect(arguments, directory, None, &action)?;

    File::create_new(&path).and_then(|mut file| file.write_all(detected.manifest.as_bytes())).map_err(|error| {
        match error.kind() {
            io::ErrorKind::AlreadyExists => CommandError::new(code::FILE, &action, "the file already exists")
                .next("check it with `pm app validate`"),
            _ => CommandError::file(&action, &error),
        }
    })?;
    let wrote_pmignore = write_pmignore(directory, &detected.manifest)
        .map_err(|error| CommandError::file(format!("write {PMIGNORE}"), &error))?;

    let report = serde_json::json!({
        "path": path,
        "reasons": detected.reasons(),
        "notices": detected.notices(),
    });
    output.result(&report, |_| {
        let plan: String = detected.plan.iter().map(|item| item.labeled() + "\n").collect();
        let pmignore_line =
            if wrote_pmignore { format!("Wrote {PMIGNORE} too, with what git ignores.\n") } else { String::new() };
        format!("Wrote {}:\n{plan}{pmignore_line}", path.display())
    })
}

/// Prints a manifest for the archive on standard input. In an SSH session, the argument is the application's name.
pub(crate) fn print(arguments: &InitArguments, output: Output) -> CommandResult {
    let action = "create a manifest";
    let argument = arguments.directory.to_string_lossy();
    let name = crate::terminal::session::application_name(&argument).ok_or_else(|| {
        CommandError::usage(action, "`init` needs the name of the application")
            .next("git archive HEAD | ssh … init APP > manifest.yml")
    })?;

    let source = Source::project_from_stdin("app")?;
    let mut detected = detect(arguments, &source.directory, Some(&name), action)?;
    if source.directory.join(".gitignore").exists() && !source.directory.join(PMIGNORE).exists() {
        let notice = format!(".gitignore has no effect next to a manifest: copy it to {PMIGNORE}");
        detected.plan.push(PlanItem::notice(notice));
    }

    let progress = Progress::new(output);
    for item in &detected.plan {
        progress.line(&item.to_string());
    }
    let report = serde_json::json!({
        "manifest": detected.manifest,
        "reasons": detected.reasons(),
        "notices": detected.notices(),
    });
    output.result(&report, |_| detected.manifest)
}

fn detect(
    arguments: &InitArguments,
    directory: &Path,
    name: Option<&ApplicationName>,
    action: &str,
) -> CommandResult<DetectedProject> {
    let detect = |flags: &ApproachArguments| {
        let options = RecognitionOptions { toolchains: Some(Toolchains::default()), ..flags.options() };
        recognise(directory, name, options).map_err(|error| CommandError::new(code::FILE, action, error.to_string()))
    };
    let mut detected = detect(&arguments.approach)?;
    if let Some(chosen) = arguments.approach.ask(&detected.settings, action)? {
        detected = detect(&chosen)?;
    }
    let checked = manifest::parse(&detected.manifest).map_err(|faults| {
        CommandError::faults(code::MANIFEST_INVALID, action, &directory.join(MANIFEST_FILE), &detected.manifest, faults)
    })?;

    if detected.manifest.lines().any(|line| line.starts_with(SERVICES_KEY)) {
        let warning = "if the application is running with a database already, delete `services`, or use the names in \
             `pm service list`: a new name is a new, empty database";
        detected.plan.push(PlanItem::notice(warning));
    }
    if detected.settings.has_database_image {
        detected.plan.push(PlanItem::notice(
            "if the application is running with a managed database already, its image starts empty: \
             `pm deploy --dry-run` shows what would change",
        ));
    }
    if checked.spec.is_observed {
        detected.plan.push(PlanItem::notice(
            "this is the plan for a new application: if it runs already, `pm deploy --dry-run` shows what would \
             change, such as `keep`, `release` and `env`",
        ));
    }
    if !detected.settings.values.is_empty() {
        detected.plan.push(PlanItem::notice(
            "the manifest does not have the values of `.env` and `env_file`: set them with `pm env import`",
        ));
    }
    if !detected.settings.missing.is_empty() {
        let names = Vec::from_iter(detected.settings.missing.iter().cloned()).join(" ");
        detected.plan.push(PlanItem::notice(format!("the compose file uses variables that are not set: {names}")));
    }

    let notices = notices_of(&detected.needs, &checked.spec.application);
    detected.plan.extend(notices);
    Ok(detected)
}

/// The notices about the needs that a manifest cannot meet.
fn notices_of(needs: &Needs, application: &ApplicationName) -> Vec<PlanItem> {
    let mut notices = Vec::new();
    let Needs {
        generated,
        required,
        may_create_database,
        hides_its_files: _,
        has_pages: _,
        has_key_variable: _,
        guessed_paths: _,
        uploads: _,
        image_databases,
    } = needs;

    notices.extend(image_databases.iter().map(|path| {
        PlanItem::notice(format!(
            "a manifest cannot keep a file of an image: after the first deployment, run `pm keep {application} {}`",
            common::text::shell_word(&path.to_string())
        ))
    }));
    if *may_create_database {
        let notice = "the project mentions SQLite, but its file was not found: list it under `keep`";
        notices.push(PlanItem::notice(notice));
    }

    let generated: Vec<_> = generated.keys().cloned().collect();
    let required: Vec<_> = required.keys().cloned().collect();
    for (names, option) in [(generated, " --generate"), (required, "")] {
        if names.is_empty() {
            continue;
        }
        let command = format!("pm env set {application} {}{option}", names.join(" "));
        notices.push(PlanItem::notice(format!(
            "a manifest has no secrets: unless the application has these, run `{command}`"
        )));
    }
    notices
}

/// Copies .gitignore to .pmignore, because git's file has no effect next to a manifest. Returns true if the file was
/// written.
fn write_pmignore(directory: &Path, manifest: &str) -> io::Result<bool> {
    let pmignore = directory.join(PMIGNORE);
    let gitignore = directory.join(".gitignore");
    if pmignore.exists() || !gitignore.exists() {
        return Ok(false);
    }

    let mut text = fs::read(gitignore)?;
    // Lines cannot be added to a file in UTF-16.
    if !common::text::is_utf_16(&text) {
        text.extend(exceptions(directory, manifest).bytes());
    }
    fs::write(pmignore, text)?;
    Ok(true)
}

/// The lines for files that are deployed without a manifest, although .gitignore lists them.
fn exceptions(directory: &Path, manifest: &str) -> String {
    let is_ignored = |path: &&Path| {
        let git_args = ["check-ignore", "--no-index", "--", &path.to_string_lossy()];
        path.file_name().is_some() && revision::git(directory, &git_args).is_some()
    };

    let mut tracked = revision::listed_files(directory, &["--cached", "--ignored", "--exclude-standard"]);
    let checked = manifest::parse(manifest);
    let images = checked.iter().flat_map(|checked| checked.spec.image_sources());
    let contexts = images.filter_map(|image| build_context(directory, image));
    tracked.extend(contexts.flat_map(|context| context.named).filter(|path| is_ignored(&path.as_path())));
    let parents: BTreeSet<&Path> = tracked.iter().flat_map(|path| path.ancestors().skip(1)).collect();

    let pattern = |path: &Path| {
        ['\\', '*', '?', '[']
            .iter()
            .fold(path.display().to_string(), |text, special| text.replace(*special, &format!("\\{special}")))
    };
    // No line can include a file of an ignored directory.
    let parents = parents.into_iter().filter(is_ignored).map(|parent| format!("!/{0}/\n/{0}/*\n", pattern(parent)));
    let files = tracked.iter().map(|path| {
        let line = format!("!/{}", pattern(path));
        if directory.join(path).is_dir() { format!("{line}\n{line}/**\n") } else { line + "\n" }
    });

    let lines: String = parents.chain(files).collect();
    format!("\n# Access rules, and files that git tracks or a Dockerfile copies.\n!*/**/.htaccess\n{lines}")
}
