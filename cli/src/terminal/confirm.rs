//! Asks for confirmation before something that cannot be undone.

use std::io::{self, IsTerminal as _, Write as _};

use crate::error::{CommandError, code};

/// Says what will happen, and asks the user to type `word`. If there is no terminal, or the input differs, this fails
/// and names `sure`, the command that does not ask.
pub(crate) fn ask(happens: &str, word: &str, doing: &str, sure: &str) -> Result<(), CommandError> {
    let refused = |why: String| CommandError::new(code::NOT_CONFIRMED, doing, why).next(sure);
    if !io::stdin().is_terminal() {
        let why =
            format!("cannot ask for confirmation: standard input is not a terminal. {happens}");
        return Err(refused(why));
    }
    let failed = |error: io::Error| CommandError::file(doing, &error);
    write!(io::stderr(), "{happens}\nType `{word}` to continue: ").map_err(failed)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(failed)?;
    if answer.trim() == word {
        Ok(())
    } else {
        Err(refused("the confirmation did not match".to_owned()))
    }
}
