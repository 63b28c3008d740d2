//! The `Dockerfile` that is built, and what it says about the image: its command, variables, directory and volumes.

pub(crate) mod choice;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use common::application::image::absolute_path;
use common::pattern::{capture, pattern};

use crate::formats::dockerfile::{Instruction, Variables, read, shell, variables};
use crate::formats::document::Declaration;
use crate::source::Source;

pub(crate) const FILE: &str = "Dockerfile";

/// The path of the file to build as an image: the chosen file, the file that another platform names, or `Dockerfile`.
pub(crate) fn built_file(source: &Source<'_>) -> String {
    chosen_file(source).unwrap_or_else(|| FILE.to_owned())
}

/// The Dockerfile that the flag names, or else another platform's file, or else the application's release.
fn chosen_file(source: &Source<'_>) -> Option<String> {
    let flag = source.dockerfile.filter(|path| !path.is_empty());
    let named = flag.map(str::to_owned).or_else(|| declared_file(source));
    named.or_else(|| source.existing.dockerfile.clone())
}

/// The Dockerfile that another platform's file names.
pub(crate) fn declared_file(source: &Source<'_>) -> Option<String> {
    let key = pattern!(r#"(?i)\bdockerfile(?:path)?"?\s*[=:]\s*["']?(?:\./|/)?([\w./-]+)"#);
    let first_named = |file| {
        let text = source.text(file)?;
        // With another context, the Dockerfile belongs to a part of the project.
        if pattern!(r"rootDir|dockerContext: *\S*\w").is_match(&text) {
            return None;
        }
        capture(key, &text).map(str::to_owned)
    };
    let named_for_production = |file| {
        let root = Declaration::open(source, file).ok()?;
        let specific = root.text("environments.production.build.dockerfilePath");
        let path = specific.or_else(|| root.text("build.dockerfilePath"))?;
        Some(path.trim_start_matches("./").trim_start_matches('/').to_owned())
    };

    let named = ["fly.toml", "render.yaml"].into_iter().find_map(first_named);
    named
        .or_else(|| ["railway.json", "railway.toml"].into_iter().find_map(named_for_production))
        .filter(|path| source.has(path))
}

/// The text of the built file up to the end of the stage to build; empty if there is none.
pub(crate) fn built_text(source: &Source<'_>) -> String {
    let file = built_file(source);
    let next_stage =
        choice::stages(source, &file).into_iter().skip_while(|stage| Some(stage.name.as_str()) != source.stage).nth(1);
    let next_line = next_stage.map_or(usize::MAX, |stage| stage.line);

    let text = (source.read)(&file).unwrap_or_default();
    String::from_iter(text.split_inclusive('\n').take(next_line.saturating_sub(1)))
}

/// The instructions of a Dockerfile's last stage.
fn last_stage(text: &str) -> Vec<Instruction> {
    let mut instructions = read(text);
    let start = instructions.iter().rposition(|step| step.name == "FROM");
    instructions.split_off(start.unwrap_or_default())
}

/// True if the file's command is a server for development.
pub(crate) fn is_for_development(source: &Source<'_>) -> bool {
    start_command(&last_stage(&built_text(source))).is_some_and(|command| is_development_server(&command.rest))
}

/// True for a command that starts a server for development.
pub(crate) fn is_development_server(command: &str) -> bool {
    let servers = pattern!(r"runserver|flask .*run\b|--reload|nodemon|(npm|yarn|pnpm|bun) (run )?(start:)?dev\b");
    servers.is_match(command)
}

/// The directory in which the image's command starts; none if the file does not say.
pub(crate) fn working_directory(source: &Source<'_>) -> Option<String> {
    let steps = inherited_arguments(&built_text(source), None, "WORKDIR");
    let path = PathBuf::from_iter(steps.iter().map(|step| step.trim().trim_matches('"')));
    absolute_path(Path::new("/").join(path).to_str()?)
}

/// The arguments of the instruction with this name that counts for the image, such as its `CMD`.
pub(crate) fn last_arguments(source: &Source<'_>, name: &str) -> Option<String> {
    inherited_arguments(&built_text(source), None, name).pop()
}

/// The values of the variables that the image's last stage sets.
pub(crate) fn environment(source: &Source<'_>) -> Vec<String> {
    named_environment(source).into_iter().map(|(_, value)| value).collect()
}

/// True if the Dockerfile puts files into a directory of the image. A volume would hide those of later images.
pub(crate) fn copies_into(source: &Source<'_>, directory: &str) -> bool {
    let text = built_text(source);
    let copies = ["COPY", "ADD"].into_iter().flat_map(|name| inherited_arguments(&text, None, name));

    copies
        .filter_map(|arguments| Some(arguments.split_whitespace().next_back()?.trim_matches(['"', ']']).to_owned()))
        .any(|destination| Path::new(&destination).starts_with(directory))
}

/// The value that the image's last stage gives a variable.
pub(crate) fn variable(source: &Source<'_>, name: &str) -> Option<String> {
    named_environment(source).into_iter().rfind(|(other, _)| other == name).map(|(_, value)| value)
}

/// The variables that the image's last stage sets, with their values.
pub(crate) fn named_environment(source: &Source<'_>) -> Vec<(String, String)> {
    last_stage(&built_text(source))
        .iter()
        .filter(|instruction| instruction.name == "ENV")
        .flat_map(|instruction| variables(&instruction.rest))
        .collect()
}

/// The arguments of each instruction called `name` in a stage, by default the last, and in the stages that it starts
/// from.
fn inherited_arguments(text: &str, target: Option<&str>, name: &str) -> Vec<String> {
    let mut known_variables = Variables::default();
    let mut stages = BTreeMap::<String, Vec<String>>::new();
    let mut stage = String::new();

    for instruction in read(text) {
        let rest = known_variables.expand(&instruction.rest);
        match instruction.name.as_str() {
            "ARG" | "ENV" => known_variables.values.extend(variables(&rest)),
            "FROM" if target.is_some_and(|target| target.eq_ignore_ascii_case(&stage)) => break,
            "FROM" => {
                let mut words =
                    rest.split_whitespace().map(str::to_ascii_lowercase).filter(|word| !word.starts_with("--"));
                let base = words.next().and_then(|base| stages.get(&base)).cloned();
                stage = words.nth(1).unwrap_or_default();
                stages.insert(stage.clone(), base.unwrap_or_default());
            }
            other if other == name => stages.entry(stage.clone()).or_default().push(rest),
            _ => {}
        }
    }

    stages.remove(&stage).unwrap_or_default()
}

/// The command: the entry point, followed by its default arguments.
pub(crate) fn start_command(instructions: &[Instruction]) -> Option<Instruction> {
    let find = |name: &str| instructions.iter().rev().find(|instruction| instruction.name == name);
    let entry = find("ENTRYPOINT");
    let command = find("CMD");
    let text: Vec<String> =
        [entry, command].into_iter().flatten().map(|instruction| shell(&instruction.rest)).collect();
    let origin = command.or(entry)?;
    Some(Instruction { rest: text.join(" "), ..origin.clone() })
}

/// The volumes of a stage of a `Dockerfile`, by default the last, including those of the stages that it starts from.
pub(crate) fn volumes(text: &str, target: Option<&str>) -> Vec<String> {
    let lists = inherited_arguments(text, target, "VOLUME").join(" ");
    let mut paths = Vec::from_iter(lists.split([' ', '\t', ',', '[', ']', '"', '\'']).filter_map(absolute_path));
    paths.retain(|path| !common::application::image::is_disposable(path));
    paths.sort();
    paths.dedup();
    paths
}
