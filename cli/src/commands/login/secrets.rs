//! Reads passwords, invitations and tokens from the terminal, without echo, or from standard input. They are never
//! arguments.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use common::secret::Secret;
use common::settings::VALUE_MAX_BYTES;

use crate::error::{CommandError, code};

/// The longest line that is read; ours have 64 characters.
const LINE_MAX_BYTES: u64 = 4096;

/// Prompts for secrets.
#[derive(Debug)]
pub(crate) struct Secrets {
    /// Completes "could not …".
    doing: String,
}

impl Secrets {
    pub(crate) fn new(doing: &str) -> Self {
        Self {
            doing: doing.to_owned(),
        }
    }

    /// Reads one secret.
    pub(crate) fn ask(&mut self, what: &str) -> Result<Secret, CommandError> {
        if io::stdin().is_terminal() {
            let typed = rpassword::prompt_password(format!("{what}: "));
            let typed = typed.map_err(|error| CommandError::file(&self.doing, &error))?;
            if typed.is_empty() {
                let why = format!("nothing was typed for `{what}`");
                return Err(CommandError::new(code::FAILED, &self.doing, why));
            }
            return Ok(Secret::new(typed));
        }
        let line = self.line()?;
        if line.is_empty() {
            let why = format!("standard input has no line for `{what}`");
            return Err(CommandError::new(code::FAILED, &self.doing, why));
        }
        Ok(Secret::new(line))
    }

    /// Reads a secret that may have several lines, such as a key: all of standard input, unless it is a terminal.
    pub(crate) fn whole(&mut self, what: &str) -> Result<Secret, CommandError> {
        if io::stdin().is_terminal() {
            return self.ask(what);
        }
        let mut text = String::new();
        let limit = u64::try_from(VALUE_MAX_BYTES).unwrap_or(u64::MAX);
        let mut input = io::stdin().lock().take(limit.saturating_add(2));
        let read = input.read_to_string(&mut text);
        read.map_err(|error| CommandError::file(&self.doing, &error))?;
        let text = text.strip_suffix('\n').unwrap_or(&text);
        let text = text.strip_suffix('\r').unwrap_or(text);
        if text.is_empty() || text.len() > VALUE_MAX_BYTES {
            let why = match text.is_empty() {
                true => {
                    format!("the value of `{what}` is read from standard input, which is empty")
                }
                false => format!("the value of `{what}` has more than {VALUE_MAX_BYTES} bytes"),
            };
            return Err(CommandError::new(code::FAILED, &self.doing, why));
        }
        Ok(Secret::new(text.to_owned()))
    }

    /// Reads a new password, twice if it is typed, because it is not visible.
    pub(crate) fn choose(&mut self, what: &str) -> Result<Secret, CommandError> {
        let first = self.ask(what)?;
        if io::stdin().is_terminal() && self.ask("Repeat it")? != first {
            let why = "the two passwords are different";
            return Err(CommandError::new(code::NOT_LOGGED_IN, &self.doing, why));
        }
        Ok(first)
    }

    /// Reads a name, with echo.
    pub(super) fn name(&mut self, what: &str) -> Result<String, CommandError> {
        if io::stdin().is_terminal() {
            let asked = write!(io::stderr(), "{what}: ");
            asked.map_err(|error| CommandError::file(&self.doing, &error))?;
        }
        self.line()
    }

    /// Reads a token: all of standard input.
    pub(super) fn token(&mut self) -> Result<String, CommandError> {
        let mut text = String::new();
        io::stdin()
            .lock()
            .take(LINE_MAX_BYTES)
            .read_to_string(&mut text)
            .map_err(|error| CommandError::file(&self.doing, &error))?;
        let token = text.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(CommandError::new(
                code::NOT_LOGGED_IN,
                &self.doing,
                "standard input has no token: expected one line of printable characters",
            ));
        }
        Ok(token.to_owned())
    }

    fn line(&self) -> Result<String, CommandError> {
        let mut line = String::new();
        let stdin = io::stdin();
        let mut limited = stdin.lock().take(LINE_MAX_BYTES);
        let read = limited.read_line(&mut line);
        read.map_err(|error| CommandError::file(&self.doing, &error))?;
        if u64::try_from(line.len()).is_ok_and(|length| length >= LINE_MAX_BYTES) {
            let why = format!("a line of standard input has more than {LINE_MAX_BYTES} bytes");
            return Err(CommandError::new(code::FAILED, &self.doing, why));
        }
        // Any line ending is accepted.
        Ok(line.trim_end_matches(['\r', '\n']).to_owned())
    }
}
