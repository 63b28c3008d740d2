//! Converts the commands of a `Dockerfile`.

/// Commands that install packages of the system, which builds cannot change.
const SYSTEM_COMMANDS: [&str; 8] = ["apt-get", "apt", "apk", "yum", "dnf", "adduser", "useradd", "addgroup"];
/// Commands that clean up after an installation, or manage users that do not exist here.
const AFTER_INSTALL_COMMANDS: [&str; 4] = ["rm -rf /var/lib/apt", "chown", "groupadd", "docker-php-ext-install"];

/// A `RUN` command without the parts that change the system.
pub(super) struct TranslatedRun {
    /// None if nothing with an effect is left.
    pub(super) command: Option<String>,
    /// True if no part was removed.
    pub(super) is_complete: bool,
}

pub(super) fn translate_run(command: &str) -> TranslatedRun {
    // Skip options for the builder, such as a cache, which builds have anyway.
    let command = command.split_whitespace().skip_while(|word| word.starts_with("--")).collect::<Vec<_>>().join(" ");
    let parts: Vec<&str> =
        command.split("&&").flat_map(|part| part.split(';')).map(str::trim).filter(|part| !part.is_empty()).collect();

    let is_portable = |part: &&str| {
        let first = part.split_whitespace().next().unwrap_or_default();
        !SYSTEM_COMMANDS.contains(&first) && !AFTER_INSTALL_COMMANDS.iter().any(|after| part.starts_with(after))
    };
    let portable: Vec<&str> = parts.iter().copied().filter(is_portable).collect();
    if portable.len() == parts.len() {
        return TranslatedRun { command: Some(command), is_complete: true };
    }

    // Options of the shell have no effect without a command.
    let has_effect = portable.iter().any(|part| !part.starts_with("set "));
    TranslatedRun { command: has_effect.then(|| portable.join(" && ")), is_complete: false }
}

/// A command in which `$PORT` has replaced its own port.
pub(crate) struct PortCommand {
    pub(crate) text: String,
    /// True if the command names a port at all.
    pub(crate) has_port: bool,
}

/// Makes a command listen on the platform's port instead of its own.
pub(crate) fn with_port(command: &str, port: &str) -> PortCommand {
    let mut text = String::new();
    let mut rest = command;
    let mut has_port = command.contains("$PORT") || command.contains("${PORT");
    let is_number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());

    while is_number && let Some(start) = rest.find(port) {
        let (before, after) = rest.split_at(start);
        let after = after.strip_prefix(port).unwrap_or_default();
        let is_delimited = before.ends_with([':', '=', ' '])
            && !after.starts_with(|next: char| next.is_ascii_alphanumeric() || next == '.');
        text.push_str(before);
        text.push_str(if is_delimited { "$PORT" } else { port });
        has_port |= is_delimited;
        rest = after;
    }

    PortCommand { text: text + rest, has_port }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::dockerfile::shell;

    #[test]
    fn system_package_commands_are_dropped() {
        let npm = || Some("npm ci".to_owned());
        let translate = |text: &str| {
            let run = translate_run(text);
            (run.command, run.is_complete)
        };

        assert_eq!(translate("apt-get update && apt-get install -y x"), (None, false));
        assert_eq!(translate("apk add x && npm ci"), (npm(), false));
        assert_eq!(translate("set -e; apt-get install x"), (None, false));
        assert_eq!(shell(r#"["npm", "a b"]"#), "npm 'a b'");
        assert_eq!(translate("--mount=type=cache npm ci"), (npm(), true));
    }

    #[test]
    fn hardcoded_port_is_replaced_with_the_port_variable() {
        let with = |text: &str, port: &str| {
            let command = with_port(text, port);
            (command.text, command.has_port)
        };

        assert_eq!(with("gunicorn -b 0.0.0.0:80 a:b", "80"), ("gunicorn -b 0.0.0.0:$PORT a:b".to_owned(), true));
        assert_eq!(with("x -p 8000 --t 80001", "8000"), ("x -p $PORT --t 80001".to_owned(), true));
        assert_eq!(with("a 80", ""), ("a 80".to_owned(), false));
        assert_eq!(with("node server.js", "80"), ("node server.js".to_owned(), false));
    }
}
