//! Start commands as people write them, with `$PORT`.

/// The placeholder for the port in a start command, which runs without a shell.
const PORT_PLACEHOLDER: &str = "%(port)d";

/// A start command as a person writes it, in the form that the cluster takes.
pub(crate) fn stored_command(command: &str) -> String {
    let command = command.replace("${PORT}", PORT_PLACEHOLDER);
    let mut parts = command.split("$PORT");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, rest| {
        let is_other_name = rest.starts_with(|next: char| next.is_ascii_alphanumeric() || next == '_');
        text + if is_other_name { "$PORT" } else { PORT_PLACEHOLDER } + rest
    })
}

/// A stored start command as a person writes it: the reverse of [`stored_command`].
pub(crate) fn displayed_command(stored: &str) -> String {
    stored.replace(PORT_PLACEHOLDER, "$PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_port_itself_is_replaced_in_a_command() {
        assert_eq!(stored_command("a :$PORT ${PORT} $PORTAL"), "a :%(port)d %(port)d $PORTAL");
    }
}
