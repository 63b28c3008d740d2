//! `supervisord.conf`: the programs that dotCloud ran in addition to its own.

use common::launch::quoted;
use common::version_checks::INSTANCE_TYPES_MAX;

use crate::draft::programs::with_exec;
use crate::draft::{Draft, Process, Program, StopSettings};
use crate::formats::ini::{self, IniFile};

/// The default number of seconds until a program is killed.
const DEFAULT_STOP_SECONDS: u32 = 10;

/// The programs in a file, as instance types.
pub(crate) fn read(file: &str, text: &str, draft: &mut Draft) -> Vec<Process> {
    let IniFile { entries, invalid_lines } = ini::read(text);
    for line in invalid_lines {
        draft.notice(format!("{file}:{line} is not a line such as `command = …`, and is left out"));
    }

    let mut processes: Vec<Process> = Vec::new();
    for entry in &entries {
        let Some(program) = entry.section.strip_prefix("program:") else {
            continue;
        };
        if !entry.name.eq_ignore_ascii_case("command") {
            continue;
        }

        let option = |name: &str| {
            entries.iter().find(|option| option.is(&entry.section, name)).map(|option| option.value.as_str())
        };

        // Percent signs are doubled, as in launch commands.
        let command = entry.value.replace("%%", "%");
        let command = match option("directory") {
            Some(directory) => format!("cd {} && {}", quoted(directory), with_exec(&command)),
            None => command,
        };

        let reason = format!("{file}:{}", entry.line);
        let mut process = Process::new(program, Program::Shell(command), &reason);
        process.quantity = match option("autostart") {
            Some(value) if value.eq_ignore_ascii_case("false") => Some(0),
            _ => option("numprocs").and_then(|number| number.parse().ok()),
        };

        let signal = option("stopsignal");
        let seconds = option("stopwaitsecs").and_then(|number| number.parse().ok());
        if signal.is_some() || seconds.is_some() {
            let signal = signal.unwrap_or("TERM").to_ascii_uppercase();
            process.stop = Some(StopSettings { signal, grace_seconds: seconds.unwrap_or(DEFAULT_STOP_SECONDS) });
        }

        let environment = option("environment").unwrap_or_default();
        process.env.extend(variables(environment));
        processes.push(process);
        // This many processes are enough for `Draft::add_process` to refuse the project.
        if processes.len() > INSTANCE_TYPES_MAX {
            break;
        }
    }
    processes
}

/// Parses a list of variables such as `A="b,c", C=d`.
fn variables(text: &str) -> Vec<(String, String)> {
    let mut is_quoted = false;
    let pairs = text.split(|character: char| {
        is_quoted ^= character == '"';
        !is_quoted && [',', '\n'].contains(&character)
    });
    pairs
        .filter_map(|pair| {
            let (name, value) = pair.split_once('=')?;
            let value = value.trim().trim_matches(['"', '\'']);
            Some((name.trim().to_owned(), value.to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_comma_is_not_a_separator() {
        let text = |text: &str| text.to_owned();
        let expected = [(text("A"), text("b,c")), (text("D"), text("e"))];

        assert_eq!(variables("A=\"b,c\" , D=e"), expected);
    }
}
