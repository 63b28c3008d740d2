//! The files in which a project declares its commands, variables, databases and disks for another platform.
//!
//! Each platform has a file here, and a line in `PLATFORMS`. Its declarations apply to images and to the builds of
//! languages alike.

pub(crate) mod fly;
mod kamal;
mod nixpacks;
mod railway;
mod render;
pub(crate) mod review;

use std::path::Path;

use common::application::image::absolute_path;
use common::pattern::{capture, pattern};
use serde_json::{Value, json};

use crate::containers::compose::{self, DataVolume};
use crate::containers::docker;
use crate::draft::programs::image_of;
use crate::draft::{Command, DISK_DIRECTORY, Draft};
use crate::formats::document::Declaration;
use crate::platforms::reader::{self, Reader};
use crate::source::Source;

/// The files in order of precedence, each with its reader.
const PLATFORMS: [(&str, Reader); 4] = [
    (fly::FILE, fly::add),
    (render::FILE, render::add),
    ("railway.json", railway::add),
    ("railway.toml", railway::add),
];
/// The directories in which these platforms put a project's code.
const CODE_DIRECTORIES: [&str; 2] = ["/opt/render/project/src/", "/app/"];

/// Adds the first file of `PLATFORMS` that the project has, or else Kamal's file, and then `nixpacks.toml`.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    for (file, read) in PLATFORMS {
        if source.has(file) {
            draft.platform_file = Some(file);
            let earlier_variables = draft.env.clone();
            reader::apply(source, file, read, draft);

            let mut declared = draft.env.clone();
            declared.retain(|name, value| earlier_variables.get(name) != Some(&*value));
            draft.platform_variables = declared.into_keys().collect();
            break;
        }
    }

    if draft.platform_file.is_none() {
        kamal::add(source, draft);
    }
    if !draft.is_image() {
        reader::apply(source, nixpacks::FILE, nixpacks::add, draft);
    }
}

/// Adds the variables, databases and disks of a platform's file. The commands of the Procfile stay.
pub(crate) fn add_to_procfile(source: &Source<'_>, draft: &mut Draft) {
    let mut processes = draft.processes.clone();
    let release_commands = draft.release_commands.clone();
    add(source, draft);

    let mut replaced_places = Vec::new();
    for declared in std::mem::take(&mut draft.processes) {
        if let Some(process) = processes.iter_mut().find(|process| process.name == declared.name) {
            process.env.extend(declared.env);
            process.keys = declared.keys;
            process.crons = declared.crons;
        }
        replaced_places.push(declared.reason);
    }
    draft.processes = processes;

    if !release_commands.is_empty() {
        let declared = std::mem::replace(&mut draft.release_commands, release_commands);
        replaced_places.extend(declared.into_iter().map(|command| command.reason));
    }

    replaced_places.retain(|place| !place.starts_with("Procfile"));
    for place in replaced_places {
        draft.notice(format!("{place}: the Procfile replaces this command"));
    }
}

/// Counts the key that names a Dockerfile as used if that file is built.
fn accept_dockerfile(parent: &Declaration, key: &str, draft: &Draft) -> Option<()> {
    let build = image_of(draft)?.remove("build")?;
    let built_dockerfile = build.get("dockerfile").and_then(Value::as_str);
    let is_built = |path: &str| path.trim_start_matches(['.', '/']) == built_dockerfile.unwrap_or("Dockerfile");
    parent.read(key, |path| is_built(path).then_some(()))
}

/// The key and value that give an instance type a health check at `path`, if that is absolute.
fn health(path: &str) -> Option<(&'static str, Value)> {
    path.starts_with('/').then(|| ("health", json!({ "path": path })))
}

/// Keeps the files of a disk. Without an image, a disk outside of the project moves into the project, and the
/// variables that name the disk follow.
fn add_disk(path: &str, reason: &str, draft: &mut Draft) {
    let Some(path) = absolute_path(path) else {
        return draft
            .warn(format!("{reason}: the disk at `{path:.80}` is left out, because that is not an absolute path"));
    };

    draft.disks.push(path.clone());
    if draft.is_image() {
        return draft.explain(reason, format!("the application stores data in `{path}`"));
    }

    if let Some(inside) = CODE_DIRECTORIES.iter().find_map(|directory| path.strip_prefix(directory)) {
        draft.keep(&format!("{inside}/"), reason);
        return move_variables(&path, inside, draft);
    }

    draft.keep(DISK_DIRECTORY, reason);
    move_variables(&path, DISK_DIRECTORY, draft);
    draft.notice(format!(
        "{reason}: the disk is in `{DISK_DIRECTORY}` of the application's directory, not in {path}: \
         variables follow it, but paths in the code do not"
    ));
}

/// Keeps the files of the volumes in a compose file and a Dockerfile, if the project is not built as an image. As for an
/// image, the disks of a platform's file take precedence.
pub(crate) fn add_compose_volumes(source: &Source<'_>, draft: &mut Draft) {
    let overriding_file = draft.platform_file.filter(|_| !draft.disks.is_empty());
    let code_prefix = docker::code_directory(source).map(|directory| format!("{directory}/"));

    let mut volumes = compose::data_volumes(&draft.name, source);
    for volume in compose::dockerfile_volumes(source) {
        match volumes.iter_mut().find(|other| other.path == volume.path) {
            Some(other) => other.variables.extend(volume.variables),
            None => volumes.push(volume),
        }
    }

    for DataVolume { path, reason, variables } in volumes {
        if draft.disks.contains(&path) {
            continue;
        }
        if let Some(file) = overriding_file {
            draft.notice(format!("{reason}: the volume at {path} is left out, because {file} declares the disks"));
            continue;
        }

        for (name, value) in variables {
            if !draft.has_variable(&name) {
                draft.set(&name, value);
            }
        }
        let process_values = draft.processes.iter().flat_map(|process| process.env.values());
        let has_variable = draft.env.values().chain(process_values).any(|value| compose::is_below(value, &path));

        let directory = match code_prefix.as_deref().and_then(|prefix| path.strip_prefix(prefix)) {
            Some(inside) => inside.to_owned(),
            None if has_variable => format!("{DISK_DIRECTORY}{path}"),
            None => {
                draft.outside_volumes.push((path, reason));
                continue;
            }
        };
        draft.explain(&reason, format!("the volume at {path} becomes `{directory}`"));
        draft.keep(&format!("{directory}/"), &reason);
        move_variables(&path, &directory, draft);
        draft.disks.push(path);
    }
}

/// Warns about the volumes outside of the project, unless a variable of the code has moved their data since.
pub(crate) fn warn_about_outside_volumes(draft: &mut Draft) {
    for (path, reason) in std::mem::take(&mut draft.outside_volumes) {
        let directory = format!("{DISK_DIRECTORY}{path}");
        if draft.keep.iter().any(|(kept, _)| kept.path() == Path::new(&directory)) {
            continue;
        }

        let is_partly_kept = draft.keep.iter().any(|(kept, _)| kept.path().starts_with(&directory));
        let subject = if is_partly_kept { "the rest of the volume" } else { "the volume" };
        draft.warn(format!(
            "{reason}: {subject} at {path} is left out, because it is outside of the project and no variable is known \
             to move it: let the program write below its own directory, and run `pm keep APP PATH`"
        ));
    }
}

/// Replaces the path of a disk with a directory of the package, in all variables.
fn move_variables(disk: &str, directory: &str, draft: &mut Draft) {
    let home = draft.home.as_deref().unwrap_or("/app");
    let process_values = draft.processes.iter_mut().flat_map(|process| process.env.values_mut());
    for value in draft.env.values_mut().chain(process_values) {
        if let Some((before, after)) = value.split_once(disk)
            && pattern!(r"^([\w+]+:/*)?$").is_match(before)
            && (after.is_empty() || after.starts_with('/'))
        {
            *value = format!("{before}{home}/{directory}{after}");
        }
    }
}

/// Adds a build command. Steps that install packages are left out, because our build does that already. Migrations
/// become release commands.
fn add_build(source: &Source<'_>, command: &str, reason: &str, draft: &mut Draft) {
    let builtin_step = pattern!(
        r"^(npm (ci|install|i)|yarn( install)?|pnpm (i|install)|bun install|(python3? -m )?pip3? install (-r \S+|(-U|--upgrade) pip|\.)|poetry install|uv sync|bundle install|corepack .*|python3? manage\.py collectstatic)( --?[\w=-]+)*$"
    );
    let migration = pattern!(r"\s(db:)?migrate(\s|:|$)|db:prepare|db (push|upgrade)");

    // Steps can only be taken apart if none depends on the shell's state.
    let is_plain = !pattern!(r#"['"|(]|\b(cd|export|if|for)\b"#).is_match(command);
    let steps: Vec<&str> = if is_plain { pattern!(r"&&|;|\n").split(command).collect() } else { vec![command] };

    for step in steps.into_iter().map(str::trim).filter(|step| !step.is_empty() && !builtin_step.is_match(step)) {
        let script = capture(pattern!(r"^(?:(?:ba)?sh )?(?:\./)?([\w/.-]+\.sh)$"), step);
        let script_text = script.and_then(|file| source.text(file));
        let command = script.map_or_else(|| step.to_owned(), |file| format!("bash {file}"));

        // Several services often have the same build.
        if draft.declared_build.iter().chain(&draft.release_commands).any(|earlier| earlier.text == command) {
            continue;
        }

        let script_migrates = script_text.is_some_and(|text| migration.is_match(&text));
        let compound_step_migrates = !is_plain && migration.is_match(step);
        if script_migrates || compound_step_migrates {
            draft.notice(format!("{reason}: `{step}` is left out, because a build must not migrate the database"));
        } else if migration.is_match(step) {
            draft.release_commands.push(Command::new(step, reason));
        } else {
            draft.declared_build.push(Command::new(command, reason));
        }
    }
}
