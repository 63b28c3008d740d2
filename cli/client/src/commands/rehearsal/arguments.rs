//! The flags that all verbs have which start a rehearsal.

use clap::Args;
use common::api::rehearsals::{PATH_MAX_BYTES, RehearsalOptions, is_path};
use common::launch::{self, LaunchError};
use common::manifest::quantity;
use common::time::Span;

use crate::terminal::value::Time;

/// The things that a rehearsal tries in addition, and its limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct RehearsalArguments {
    /// A further page to request in the rehearsal, such as `/orders?year=2019`; repeat it for more.
    #[arg(long, value_name = "PATH", value_parser = parse_path)]
    path: Vec<String>,
    /// A command to run in the rehearsal's copy at the end, without a shell. The rehearsal fails if it does.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    command: Option<CommandWords>,
    /// End the rehearsal if its copy has existed this long [default: 1h].
    #[arg(long, value_name = "TIME")]
    time_limit: Option<Time>,
    /// Fail the rehearsal if a migration blocks visitors this long, such as `500ms` or `10s` [default: 1s].
    #[arg(long, value_name = "TIME", value_parser = parse_lock_limit)]
    max_lock: Option<Span>,
    /// A table or column that the migration removes, requires or empties on purpose, such as `orders.coupon`; repeat
    /// it for more.
    #[arg(long, value_name = "NAME")]
    accept: Vec<String>,
}

/// A program and its arguments. clap would take a plain list for a flag with several values.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CommandWords(Vec<String>);

impl RehearsalArguments {
    /// The options of the request.
    pub(crate) fn options(&self) -> RehearsalOptions {
        RehearsalOptions {
            paths: self.path.clone(),
            command: self.command.clone().map(|words| words.0).unwrap_or_default(),
            time_limit: self.time_limit.map(|time| time.0),
            lock_limit: self.max_lock,
            accepted: self.accept.clone(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ArgumentError {
    #[error("a path can have at most {PATH_MAX_BYTES} bytes")]
    LongPath,
    #[error("`{0}` is not a duration, such as 500ms or 10s")]
    InvalidDuration(String),
}

/// Reads a path as people write it: with or without its slash, or as the whole URL from a browser.
fn parse_path(text: &str) -> Result<String, ArgumentError> {
    let text = text.trim().split('#').next().unwrap_or_default();
    let is_url = ["http://", "https://"].iter().any(|scheme| text.to_ascii_lowercase().starts_with(scheme));
    let relative = if is_url { text.splitn(4, '/').nth(3).unwrap_or_default() } else { text.trim_start_matches('/') };

    let encode = |byte: u8| if byte.is_ascii_graphic() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    let path = format!("/{}", relative.bytes().map(encode).collect::<String>());
    if is_path(&path) { Ok(path) } else { Err(ArgumentError::LongPath) }
}

fn parse_command(text: &str) -> Result<CommandWords, LaunchError> {
    launch::words(text).map(CommandWords)
}

fn parse_lock_limit(text: &str) -> Result<Span, ArgumentError> {
    quantity::span(&text.to_ascii_lowercase())
        .filter(|limit| *limit > Span(0))
        .ok_or_else(|| ArgumentError::InvalidDuration(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_read_as_people_write_it() {
        for (text, path) in [
            ("/orders?year=2019", "/orders?year=2019"),
            ("orders/", "/orders/"),
            ("HTTPS://shop.example.com/orders/7#top", "/orders/7"),
            ("https://shop.example.com", "/"),
            ("/städte/new york", "/st%C3%A4dte/new%20york"),
        ] {
            assert_eq!(parse_path(text).unwrap(), path);
        }
        assert!(parse_path(&"a".repeat(PATH_MAX_BYTES)).is_err());
    }
}
