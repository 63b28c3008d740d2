//! Asks for confirmation before something that cannot be undone.

use std::io::{self, IsTerminal as _, Write as _};

use crate::error::{CommandError, CommandResult, code};

/// Says what will happen, and asks the user to type `expected`. If there is no terminal, or the input differs, this
/// fails and names `yes_command`, the command that does not ask.
pub fn ask(warning: &str, expected: &str, action: &str, yes_command: &str) -> CommandResult {
    let refused = |reason: String| CommandError::new(code::NOT_CONFIRMED, action, reason).next(yes_command);
    if !io::stdin().is_terminal() {
        let reason = format!("cannot ask for confirmation: standard input is not a terminal. {warning}");
        return Err(refused(reason));
    }

    let failed = |error: io::Error| CommandError::file(action, &error);
    write!(io::stderr(), "{warning}\nType `{expected}` to continue: ").map_err(failed)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(failed)?;
    if answer.trim() == expected { Ok(()) } else { Err(refused("the confirmation did not match".to_owned())) }
}

/// Asks a question on the terminal whose usual answer is yes.
pub(crate) fn offer(question: &str) -> io::Result<bool> {
    write!(io::stderr(), "{question} [Y/n] ")?;
    let mut answer = String::new();
    let has_answer = io::stdin().read_line(&mut answer)? > 0;
    Ok(has_answer && matches!(answer.trim().to_lowercase().as_str(), "" | "y" | "yes"))
}
