//! `Dockerfile`s that begin with the official image of a language. They are translated, and run on the system of the
//! nodes. Others are built as images (`built_image`).

mod command;
mod copy;
mod installation;
mod layout;

use common::launch::quoted;
use common::manifest::runtime;
use common::pattern::pattern;

use crate::draft::programs::with_exec;
use crate::draft::{Draft, Language, Process, Program};
use crate::evidence::dockerfile::{FILE, is_for_development, start_command, working_directory};
use crate::formats::dockerfile::{COPIED_MAX_BYTES, Instruction, Variables, parse_variables, read, shell, variables};
use crate::languages::version::{significant_part, toolchain};
use crate::source::Source;

pub(crate) use command::with_port;
use command::{PortCommand, TranslatedRun, translate_run};
use layout::Layout;

/// Official images, each with its runtime and how many numbers of a version matter.
const OFFICIAL_IMAGES: [(&str, &str, usize); 9] = [
    ("python", runtime::PYTHON, 2),
    ("node", runtime::NODE, 1),
    ("ruby", runtime::RUBY, 2),
    ("php", runtime::PHP, 2),
    ("golang", runtime::GO, 2),
    ("openjdk", runtime::JAVA, 1),
    ("eclipse-temurin", runtime::JAVA, 1),
    ("amazoncorretto", runtime::JAVA, 1),
    ("composer", runtime::PHP, 2),
];
/// The port for an application that does not name one.
pub(crate) const DEFAULT_PORT: &str = "80";
/// Creates the virtual environment for Python packages.
const CREATE_VENV_COMMAND: &str = "python -m venv .venv";

/// Adds the content of a `Dockerfile`. Returns false if there is none, or if it cannot be carried over, which is
/// reported.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(text) = source.text(FILE) else {
        return false;
    };

    let instructions = read(&text);
    let mut known_variables = Variables::default();
    let preamble = instructions.iter().take_while(|instruction| instruction.name != "FROM");
    for argument in preamble.filter(|instruction| instruction.name == "ARG") {
        known_variables.values.extend(variables(&argument.rest));
    }

    let bases: Vec<&Instruction> = instructions.iter().filter(|instruction| instruction.name == "FROM").collect();
    let language = match bases.as_slice() {
        [base] => language(&known_variables.expand(&base.rest), base.line),
        _ => None,
    };
    let program = start_command(&instructions);
    let (Some(language), Some(program)) = (language, program) else {
        let line = bases.last().map_or(1, |base| base.line);
        let reason = if bases.len() > 1 {
            "it has several stages"
        } else {
            "it must begin with the official image of a language and end with a command"
        };
        draft
            .notice(format!("{FILE}:{line} is not carried over: {reason}; the project's other files are used instead"));
        return false;
    };

    let mut layout = Layout::of(&instructions, draft);
    known_variables.values.insert("HOME".to_owned(), layout.sandbox_root.clone());
    known_variables.values.insert("PATH".to_owned(), "/usr/local/bin:/usr/bin:/bin".to_owned());
    if language.plugin == runtime::NODE {
        add_yarn(&instructions, source, draft);
    }
    draft.language = Some(language);
    draft.is_translated = true;

    for instruction in &instructions {
        translate(instruction, &mut layout, &mut known_variables, source, draft);
        if known_variables.is_past_limit() {
            draft.refuse(format!(
                "{FILE}:{}: references to variables make the file larger than {} MiB",
                instruction.line,
                COPIED_MAX_BYTES >> 20
            ));
            return true;
        }
    }

    let port = exposed_port(&instructions).map(|port| known_variables.expand(port));
    let PortCommand { text, has_port } =
        with_port(&layout.rewrite_paths(&program.rest), port.as_deref().unwrap_or(DEFAULT_PORT));
    let reason = format!("{FILE}:{}", program.line);
    let fixed_port =
        if !has_port && source.may_fix_port() { port.and_then(|port| port.trim().parse::<u16>().ok()) } else { None };

    let text = match layout.working_dir() {
        Some(location) => format!("cd {} && {}", quoted(&location), with_exec(&text)),
        None => text,
    };
    draft.serve(Program::Shell(text), &reason);
    if let Some(port) = fixed_port
        && let Some(process) = draft.processes.last_mut()
    {
        process.keys.insert("port", port.into());
    }
    true
}

/// The official images of Node.js include Yarn 1, so Dockerfiles use it without installing it.
fn add_yarn(instructions: &[Instruction], source: &Source<'_>, draft: &mut Draft) {
    let runs_yarn = |instruction: &Instruction| {
        ["RUN", "CMD", "ENTRYPOINT"].contains(&instruction.name.as_str())
            && pattern!(r#"(^|[\s"(;&|])yarn($|[\s");&|])"#).is_match(&instruction.rest)
    };
    if instructions.iter().any(runs_yarn) {
        toolchain::add(source, draft, "yarn", Some(("1".to_owned(), FILE)), FILE);
    }
}

/// True if the file can be carried over completely, and runs a server for production.
pub(crate) fn is_portable(source: &Source<'_>) -> bool {
    let mut draft = Draft::new("");
    let is_outside =
        |process: &Process| matches!(&process.program, Program::Shell(command) if command.starts_with('/'));
    add(source, &mut draft)
        && draft.is_translated
        && !draft.processes.iter().any(is_outside)
        && !is_for_development(source)
}

/// The directory of the project's files in the image; none if the file does not say.
pub(crate) fn code_directory(source: &Source<'_>) -> Option<String> {
    let instructions = read(&source.text(FILE).unwrap_or_default());
    let stage = instructions.rsplit(|instruction| instruction.name == "FROM").next().unwrap_or_default();
    let root = Layout::of(stage, &mut Draft::default()).image_root;

    // The layout knows neither variables nor earlier stages.
    let is_known = root.len() > 1 && !root.contains('$');
    if is_known { Some(root) } else { working_directory(source) }
}

/// The port of the last `EXPOSE`.
fn exposed_port(instructions: &[Instruction]) -> Option<&str> {
    let exposed = instructions.iter().rfind(|step| step.name == "EXPOSE")?;
    exposed.rest.split('/').next()
}

/// Adds only the command of the last stage, for a project that is built from its language's files.
pub(crate) fn add_command(source: &Source<'_>, draft: &mut Draft) {
    let instructions = read(&source.text(FILE).unwrap_or_default());
    let stage = instructions.rsplit(|instruction| instruction.name == "FROM").next();
    if let Some(command) = stage.and_then(start_command) {
        let program = command.rest.split_whitespace().next().unwrap_or_default();
        if program.starts_with('/')
            && !["/bin/", "/usr/bin/", "/app/"].iter().any(|directory| program.starts_with(directory))
        {
            draft.refuse(format!(
                "{FILE}:{}: `{program}` exists only in the image: write a Procfile with a line such as `web: COMMAND`",
                command.line
            ));
        }

        let port = exposed_port(&instructions);
        let text = with_port(&command.rest, port.unwrap_or(DEFAULT_PORT)).text;
        draft.serve(Program::Shell(text), &format!("{FILE}:{}", command.line));
    }
}

/// Carries over an instruction, or reports why not.
fn translate(
    instruction: &Instruction,
    layout: &mut Layout,
    known_variables: &mut Variables,
    source: &Source<'_>,
    draft: &mut Draft,
) {
    let Instruction { name, rest, .. } = instruction;
    let reason = format!("{FILE}:{}", instruction.line);
    match name.as_str() {
        _ if instruction.has_here_document => {
            draft.is_translated = false;
            draft.notice(format!("{reason} has a here-document, which only the build of an image can use"));
        }
        "ARG" | "ENV" => {
            let parsed = parse_variables(rest);
            if let Err(error) = &parsed {
                draft.notice(format!("{reason}: the variables of this `{name}` are not carried over: {error}"));
            }
            for (variable, value) in parsed.unwrap_or_default() {
                let value = layout.rewrite_paths(&known_variables.expand(&value));
                if name == "ENV" {
                    draft.set(&variable, value.clone());
                }
                known_variables.values.insert(variable, value);
            }
        }
        "WORKDIR" => layout.change_dir(&known_variables.expand(rest)),
        "RUN" => add_run(rest, layout, source, draft, &reason),
        "COPY" | "ADD" => copy::add(rest, layout, source, draft, &reason),
        // `declarations` keeps the files of volumes.
        "VOLUME" => draft.is_translated = false,
        "HEALTHCHECK" => draft.notice(format!("{reason}: write `health: {{path: …}}` in the manifest")),
        _ => {}
    }
}

/// Carries over the command of a `RUN`.
fn add_run(rest: &str, layout: &Layout, source: &Source<'_>, draft: &mut Draft, reason: &str) {
    let text = layout.rewrite_paths(&shell(rest));
    let TranslatedRun { command, is_complete } = translate_run(&text);
    let command = command.map(|command| layout.in_working_dir(&command));
    // An earlier command could change what is installed.
    let is_first = is_complete && draft.prepare.is_empty();
    if is_first && command.as_ref().is_some_and(|command| installation::add_reusable(source, draft, command, reason)) {
        return;
    }

    let is_python = draft.language.as_ref().is_some_and(|language| language.plugin == runtime::PYTHON);
    let has_environment = draft.prepare.iter().any(|command| command.text.contains(CREATE_VENV_COMMAND));
    if is_python && text.contains("pip") && !has_environment {
        draft.prepare(CREATE_VENV_COMMAND, reason);
    }

    if !is_complete {
        draft.is_translated = false;
        draft.notice(format!(
            "{reason} changes the system (`{}`), but programs use the system of the nodes: install it there",
            rest.chars().take(80).collect::<String>()
        ));
    }
    if let Some(command) = command {
        draft.prepare(command, reason);
    }
}

fn language(image: &str, line: usize) -> Option<Language> {
    let image = image.split_whitespace().find(|word| !word.starts_with("--"))?;
    let image = image.split('@').next()?;
    let (name, tag) = image.split_once(':').unwrap_or((image, ""));
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    let name = name.strip_prefix("library/").unwrap_or(name);
    let (_, plugin, numbers) = OFFICIAL_IMAGES.iter().find(|(official, _, _)| *official == name)?;

    // `alpine3.18` is the system's version, not the language's.
    let is_version = tag.starts_with(|first: char| first.is_ascii_digit());
    let version = if is_version { significant_part(tag, *numbers) } else { None };
    let version = version.unwrap_or_else(|| runtime::LATEST.to_owned());
    Some(Language::new(plugin, version, &format!("{FILE}:{line}")))
}
