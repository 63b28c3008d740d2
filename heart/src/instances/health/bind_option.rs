//! The options of well-known servers for the address to bind, for the message about a wrong one.

use common::application::Program;

/// A word in the launch command, and the option of that program.
const BIND_OPTIONS: [(&str, &str); 12] = [
    ("http.server", "--bind ADDRESS"),
    ("runserver", "runserver ADDRESS:%(port)d"),
    ("gunicorn", "--bind ADDRESS:%(port)d"),
    ("uvicorn", "--host ADDRESS"),
    ("hypercorn", "--bind ADDRESS:%(port)d"),
    ("flask", "--host ADDRESS"),
    ("streamlit", "--server.address ADDRESS"),
    ("vite", "--host ADDRESS"),
    ("next", "--hostname ADDRESS"),
    ("rails", "--binding ADDRESS"),
    ("puma", "--bind tcp://ADDRESS:%(port)d"),
    ("php", "-S ADDRESS:%(port)d"),
];

/// The option of the program that the command starts; none if it is unknown.
pub(super) fn of(program: &Program) -> Option<&'static str> {
    let Program::Command { launch_command } = program else {
        return None;
    };
    launch_command
        .split_ascii_whitespace()
        .map(|word| word.rsplit('/').next().unwrap_or(word))
        .find_map(|word| BIND_OPTIONS.iter().find(|(name, _)| *name == word))
        .map(|(_, option)| *option)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_server_is_recognized_behind_a_wrapper_command() {
        for (launch_command, expected) in [
            ("python3 -m http.server %(port)d", Some("--bind ADDRESS")),
            ("node_modules/.bin/vite --port %(port)d", Some("--host ADDRESS")),
            ("node server.js", None),
        ] {
            let program = Program::Command { launch_command: launch_command.to_owned() };
            assert_eq!(of(&program), expected);
        }
    }
}
