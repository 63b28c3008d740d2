//! The program for a further command of a project, which runs in the project's image if it has one.

use common::launch::quoted;

use super::{Draft, Keys, Program};

/// The parameters of the project's image, if it is built as one.
pub(crate) fn image_of(draft: &Draft) -> Option<Keys> {
    draft.processes.iter().find_map(|process| match &process.program {
        Program::Image(keys) => Some(keys.clone()),
        Program::Shell(_) | Program::Files(_) | Program::Pages(_) => None,
    })
}

/// The program for a declared command. An image gets a shell only if the command needs one.
pub(crate) fn program(image: Option<&Keys>, command: &str) -> Program {
    let Some(mut keys) = image.cloned() else {
        return Program::Shell(command.to_owned());
    };

    let command = if command.contains(['$', '&', ';', '|', '>', '*', '\n']) {
        format!("sh -c {}", quoted(command))
    } else {
        command.to_owned()
    };
    keys.insert("launch_command", command.replace('%', "%%").into());
    Program::Image(keys)
}

/// Lets a simple command replace the shell, so that it receives signals directly.
pub(crate) fn with_exec(command: &str) -> String {
    let first = command.split_whitespace().next().unwrap_or_default();
    let is_simple =
        !first.contains('=') && !["exec", "cd", "."].contains(&first) && !command.contains([';', '&', '|', '\n']);
    let exec = if is_simple { "exec " } else { "" };
    format!("{exec}{command}")
}
