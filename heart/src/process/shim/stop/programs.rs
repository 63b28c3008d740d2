//! Recognizes shells, package managers and similar programs by their command lines.

/// What a program is for, as far as that matters for a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProgramKind {
    /// Runs the commands of a script, one after the other.
    Shell,
    /// Only starts another program. It handles the stop signal, but passes it to the wrong processes or does not wait.
    Launcher,
    /// Does no work, and only keeps a script waiting.
    Idle,
    /// Any other program.
    Other,
}

const SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "zsh", "ksh", "mksh"];

const IDLE_PROGRAMS: [&str; 2] = ["sleep", "tail"];

/// `bundle exec`, `poetry run` and `pipenv run` are not listed, because they replace themselves with their command.
const LAUNCHERS: [&str; 15] = [
    "npm",
    "npx",
    "pnpm",
    "yarn",
    "uv",
    "uvx",
    "make",
    "timeout",
    "su",
    "runuser",
    "tini",
    "tini-static",
    "docker-init",
    "catatonit",
    "dumb-init",
];

/// The launchers that appear as a script of `node`.
const NODE_LAUNCHERS: [&str; 8] = ["npm", "npm-cli", "npx", "pnpm", "yarn", "corepack", "cross-env", "tsx"];

/// The real name of `tsx`, which pnpm and Yarn start. It kills a program that is too busy to confirm a signal at once.
const TSX_SCRIPT: &str = "tsx/dist/cli.mjs";

impl ProgramKind {
    /// The kind of a program with this command line, whose words end with null characters.
    pub(super) fn of(command_line: &str) -> Self {
        // A program that has set its title has spaces between the words.
        let words: Vec<&str> = command_line.split(['\0', ' ']).filter(|word| !word.is_empty()).collect();
        let Some((path, arguments)) = words.split_first() else { return Self::Other };
        // The name of a login shell begins with a hyphen.
        let name = file_name(path).trim_start_matches('-');

        if SHELLS.contains(&name) {
            Self::Shell
        } else if IDLE_PROGRAMS.contains(&name) {
            Self::Idle
        } else if is_launcher(name, arguments) {
            Self::Launcher
        } else {
            Self::Other
        }
    }
}

fn is_launcher(name: &str, arguments: &[&str]) -> bool {
    match (name, arguments) {
        ("node", ["--run", ..]) | ("deno", ["task", ..]) => true,
        ("node", [script, ..]) => NODE_LAUNCHERS.contains(&script_name(script)) || script.ends_with(TSX_SCRIPT),
        ("php", [script, ..]) => script_name(script) == "composer",
        // Bun runs files itself, and the scripts of `package.json` in a shell.
        ("bun", ["run", target, ..] | [target, ..]) => !target.contains(['.', '/']) && !target.starts_with('-'),
        // It was told to send another signal to its program.
        ("dumb-init", _) if arguments.iter().any(|word| *word == "-r" || word.starts_with("--rewrite")) => false,
        _ => LAUNCHERS.contains(&name),
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// The name of a script without its version and extension: `yarn` for `releases/yarn-4.1.0.cjs`.
fn script_name(path: &str) -> &str {
    let name = file_name(path);
    let stem = name.split_once('.').map_or(name, |(stem, _)| stem);
    stem.trim_end_matches(|character: char| character.is_ascii_digit() || character == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_recognized_by_their_command_lines() {
        for (command_line, kind) in [
            ("/bin/sh\0-c\0node worker.js\0", ProgramKind::Shell),
            ("-bash\0", ProgramKind::Shell),
            ("sleep\x0060\0", ProgramKind::Idle),
            ("npm start\0\0\0\0", ProgramKind::Launcher),
            ("node\0/usr/local/bin/yarn\0start\0", ProgramKind::Launcher),
            ("/usr/bin/node\0.yarn/releases/yarn-4.1.0.cjs\0start\0", ProgramKind::Launcher),
            ("node\0/opt/pnpm/bin/pnpm.cjs\0start\0", ProgramKind::Launcher),
            ("node\0/app/node_modules/.bin/tsx\0worker.ts\0", ProgramKind::Launcher),
            ("node\0/app/node_modules/.bin/../tsx/dist/cli.mjs\0worker.ts\0", ProgramKind::Launcher),
            ("node\0--require\0/app/node_modules/tsx/dist/preflight.cjs\0worker.ts\0", ProgramKind::Other),
            ("node\0dist/cli.mjs\0", ProgramKind::Other),
            ("php\0/usr/bin/composer.phar\0run\0queue\0", ProgramKind::Launcher),
            ("uv\0run\0celery\0worker\0", ProgramKind::Launcher),
            ("bun\0run\0start\0", ProgramKind::Launcher),
            ("/sbin/tini\0--\0npm\0start\0", ProgramKind::Launcher),
            ("dumb-init\0celery\0", ProgramKind::Launcher),
            ("dumb-init\0--rewrite\x0015:3\0nginx\0", ProgramKind::Other),
            ("bun\0run\0worker.ts\0", ProgramKind::Other),
            ("node\0make.js\0", ProgramKind::Other),
            ("ruby\0/usr/bin/bundle\0exec\0sidekiq\0", ProgramKind::Other),
            ("php-fpm: master process (/etc/php-fpm.conf)\0", ProgramKind::Other),
            ("", ProgramKind::Other),
        ] {
            assert_eq!(ProgramKind::of(command_line), kind, "{command_line:?}");
        }
    }
}
