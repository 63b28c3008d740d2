//! Reads passwords, invitations and tokens from the terminal, without echo, or from standard input. They are never
//! arguments.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::os::fd::AsFd as _;

use common::secret::Secret;
use common::settings::VALUE_MAX_BYTES;
use nix::poll::{PollFd, PollFlags, poll};

use crate::error::{CommandError, CommandResult, code};

/// The longest line that is read; our own secrets have 64 characters.
const LINE_MAX_BYTES: u64 = 4096;
/// The longest wait for input that is not expected. CI and `ssh` leave a pipe open without ever writing to it.
const UNEXPECTED_INPUT_WAIT_MS: u16 = 2_000;

/// Prompts for secrets.
#[derive(Debug)]
pub struct Secrets {
    /// Completes "could not …".
    action: String,
}

impl Secrets {
    /// Prepares the prompts for an action, which errors name.
    pub fn new(action: &str) -> Self {
        Self { action: action.to_owned() }
    }

    /// Reads one secret.
    pub fn ask(&mut self, label: &str) -> CommandResult<Secret> {
        if io::stdin().is_terminal() {
            let input = rpassword::prompt_password(format!("{label}: "))
                .map_err(|error| CommandError::file(&self.action, &error))?;
            if input.is_empty() {
                let reason = format!("nothing was typed for `{label}`");
                return Err(CommandError::failed(&self.action, reason));
            }
            return Ok(Secret::new(input));
        }

        let line = self.read_input_line()?;
        if line.is_empty() {
            let reason = format!("standard input has no line for `{label}`");
            return Err(CommandError::failed(&self.action, reason));
        }
        Ok(Secret::new(line))
    }

    /// Reads an optional secret: the rest of standard input, without empty lines.
    pub(crate) fn read_last_line(&mut self, label: &str) -> CommandResult<Option<Secret>> {
        let mut text = String::new();
        let length = io::stdin()
            .lock()
            .take(LINE_MAX_BYTES)
            .read_to_string(&mut text)
            .map_err(|error| CommandError::file(&self.action, &error))?;

        let line = text.trim_matches(['\r', '\n']);
        if line.contains('\n') || length as u64 >= LINE_MAX_BYTES {
            let reason = format!("standard input has more than one short line for `{label}`");
            return Err(CommandError::failed(&self.action, reason));
        }
        Ok((!line.is_empty()).then(|| Secret::new(line.to_owned())))
    }

    /// True if text is piped in. It stays unread, because it may be the rest of the calling script.
    pub(crate) fn has_piped_input(&self) -> CommandResult<bool> {
        let input = io::stdin();
        if input.is_terminal() {
            return Ok(false);
        }

        poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], UNEXPECTED_INPUT_WAIT_MS)
            .map_err(|error| CommandError::file(&self.action, &io::Error::from(error)))?;
        // Devices such as `/dev/null` refuse this question, and have no text.
        Ok(rustix::io::ioctl_fionread(&input).is_ok_and(|bytes| bytes > 0))
    }

    /// Reads a secret that may have several lines, such as a key: all of standard input, unless it is a terminal.
    pub(crate) fn read_multiline(&mut self, label: &str) -> CommandResult<Secret> {
        if io::stdin().is_terminal() {
            return self.ask(label);
        }

        let mut text = String::new();
        let limit = u64::try_from(VALUE_MAX_BYTES).unwrap_or(u64::MAX);
        io::stdin()
            .lock()
            .take(limit.saturating_add(2))
            .read_to_string(&mut text)
            .map_err(|error| CommandError::file(&self.action, &error))?;

        let text = without_line_ending(&text);
        if text.is_empty() || text.len() > VALUE_MAX_BYTES {
            let reason = if text.is_empty() {
                format!("the value of `{label}` is read from standard input, which is empty")
            } else {
                format!("the value of `{label}` has more than {VALUE_MAX_BYTES} bytes")
            };
            return Err(CommandError::failed(&self.action, reason));
        }
        Ok(Secret::new(text.to_owned()))
    }

    /// Reads a new password. A typed password is not visible, so the user must enter it twice.
    pub(crate) fn ask_new(&mut self, label: &str) -> CommandResult<Secret> {
        let first = self.ask(label)?;
        self.confirm(first)
    }

    /// Reads a new password from the terminal, twice. None if the user types nothing.
    pub(crate) fn ask_new_if_any(&mut self, label: &str) -> CommandResult<Option<Secret>> {
        let input = rpassword::prompt_password(format!("{label}: "))
            .map_err(|error| CommandError::file(&self.action, &error))?;
        if input.is_empty() {
            return Ok(None);
        }
        self.confirm(Secret::new(input)).map(Some)
    }

    fn confirm(&mut self, first: Secret) -> CommandResult<Secret> {
        if io::stdin().is_terminal() && self.ask("Repeat it")? != first {
            let reason = "the two passwords are different";
            return Err(CommandError::new(code::NOT_LOGGED_IN, &self.action, reason));
        }
        Ok(first)
    }

    /// Reads a name, with echo.
    pub(super) fn name(&mut self, label: &str) -> CommandResult<String> {
        if io::stdin().is_terminal() {
            write!(io::stderr(), "{label}: ").map_err(|error| CommandError::file(&self.action, &error))?;
        }
        self.read_input_line()
    }

    /// Reads a token: all of standard input.
    pub(super) fn read_token(&mut self) -> CommandResult<String> {
        let mut text = String::new();
        io::stdin()
            .lock()
            .take(LINE_MAX_BYTES)
            .read_to_string(&mut text)
            .map_err(|error| CommandError::file(&self.action, &error))?;

        let token = text.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(CommandError::new(
                code::NOT_LOGGED_IN,
                &self.action,
                "standard input has no token: expected one line of printable characters",
            ));
        }
        Ok(token.to_owned())
    }

    fn read_input_line(&self) -> CommandResult<String> {
        let mut line = String::new();
        io::stdin()
            .lock()
            .take(LINE_MAX_BYTES)
            .read_line(&mut line)
            .map_err(|error| CommandError::file(&self.action, &error))?;

        if u64::try_from(line.len()).is_ok_and(|length| length >= LINE_MAX_BYTES) {
            let reason = format!("a line of standard input has more than {LINE_MAX_BYTES} bytes");
            return Err(CommandError::failed(&self.action, reason));
        }
        // Any line ending is accepted.
        Ok(line.trim_end_matches(['\r', '\n']).to_owned())
    }
}

/// Removes the line ending of a single line. A multi-line string is unchanged, because OpenSSH rejects a key without
/// its trailing newline.
fn without_line_ending(text: &str) -> &str {
    let line = text.strip_suffix('\n').unwrap_or(text);
    if line.contains('\n') {
        return text;
    }
    line.strip_suffix('\r').unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_keeps_its_last_line_break_and_a_single_line_does_not() {
        let texts = ["word\n", "word\r\n", "word", "one\ntwo\n", "one\ntwo"];

        assert_eq!(texts.map(without_line_ending), ["word", "word", "word", "one\ntwo\n", "one\ntwo"]);
    }
}
