//! Splits a launch command into the arguments to execute, without a shell.
//!
//! The port is inserted after splitting, so that it cannot change how the command is split. The manifest check and the
//! heart use the same function, so every accepted command can be started.

pub mod shell;

use std::str::Chars;

/// The most words of a launch command: far more than people write, and far fewer than `execve` accepts.
pub const ARGUMENTS_MAX: usize = 1024;

/// The placeholder for the port that the process must listen on.
pub const PORT_PLACEHOLDER: &str = "%(port)d";

/// Why a launch command cannot be executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LaunchError {
    /// A quotation mark is not closed.
    #[error("the quotation opened by {quote} is never closed")]
    OpenQuote {
        /// The quotation mark.
        quote: char,
    },
    /// The command ends with a backslash.
    #[error("the command ends in a backslash, which must be followed by the character it quotes")]
    TrailingBackslash,
    /// There are no words, or the first one is empty.
    #[error("the command names no program")]
    NoProgram,
    /// There are more than [`ARGUMENTS_MAX`] words.
    #[error("the command has more than {ARGUMENTS_MAX} words")]
    TooManyWords,
    /// A percent sign that is not part of `%(port)d` or `%%`.
    #[error("`{found}` is neither `%(port)d`, which stands for the port, nor `%%`, which stands for a percent sign")]
    LonePercent {
        /// The percent sign and the text after it, shortened.
        found: String,
    },
    /// The command uses the port, but has none.
    #[error("`%(port)d` is used, but standalone types and the commands of crons have no port")]
    NoPort,
}

/// Splits `launch_command` into words like a POSIX shell, then replaces `%(port)d` and `%%`.
///
/// There are no other shell features: `$`, `*`, `;`, `&`, `|`, `<`, `>`, `#`, and backquotes are ordinary characters.
/// `port` is `None` for a standalone type.
///
/// # Errors
/// The first fault in the command.
pub fn arguments(launch_command: &str, port: Option<u16>) -> Result<Vec<String>, LaunchError> {
    words(launch_command)?.iter().map(|word| substitute_port(word, port)).collect()
}

/// Splits a command that a user entered into words like a POSIX shell, without replacing anything.
///
/// # Errors
/// The first fault in the command.
pub fn words(command: &str) -> Result<Vec<String>, LaunchError> {
    let words = split(command)?;
    if words.len() > ARGUMENTS_MAX {
        return Err(LaunchError::TooManyWords);
    }
    if words.first().is_none_or(String::is_empty) {
        return Err(LaunchError::NoProgram);
    }
    Ok(words)
}

/// Quotes `text` as a single word for a shell, without any special meaning.
pub fn quoted(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_./=:@+".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Splits a command into words. We do not use the `shlex` crate, because it silently drops everything after a `#`.
pub(crate) fn split(command: &str) -> Result<Vec<String>, LaunchError> {
    let words = tokenize(command)?;
    Ok(words.iter().map(|word| word.masked(|_| true)).collect())
}

/// A word of a command, with how each character was written.
#[derive(Debug, Default)]
pub(crate) struct Word(Vec<(char, Quoting)>);

/// How a character was written, which determines how a shell interprets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quoting {
    /// Without quotation marks.
    Bare,
    /// In double quotation marks, where a shell still replaces variables.
    Double,
    /// In single quotation marks or after a backslash, where it has no special meaning.
    Literal,
}

impl Word {
    fn push(&mut self, character: char, quoting: Quoting) {
        self.0.push((character, quoting));
    }

    /// The word, with all unwanted characters replaced by NUL.
    pub(crate) fn masked(&self, is_wanted: impl Fn(Quoting) -> bool) -> String {
        self.0.iter().map(|(character, quoting)| if is_wanted(*quoting) { *character } else { '\0' }).collect()
    }
}

/// Splits a command into words, and keeps how each character was written.
pub(crate) fn tokenize(command: &str) -> Result<Vec<Word>, LaunchError> {
    let mut words = Vec::new();
    let mut word: Option<Word> = None;
    let mut characters = command.chars();

    while let Some(character) = characters.next() {
        match character {
            ' ' | '\t' | '\n' => words.extend(word.take()),
            '\'' => single_quoted(&mut characters, word.get_or_insert_default())?,
            '"' => double_quoted(&mut characters, word.get_or_insert_default())?,
            '\\' => match characters.next() {
                Some('\n') => {}
                Some(quoted) => word.get_or_insert_default().push(quoted, Quoting::Literal),
                None => return Err(LaunchError::TrailingBackslash),
            },
            plain => word.get_or_insert_default().push(plain, Quoting::Bare),
        }
    }

    words.extend(word);
    Ok(words)
}

fn single_quoted(characters: &mut Chars<'_>, word: &mut Word) -> Result<(), LaunchError> {
    for character in characters {
        if character == '\'' {
            return Ok(());
        }
        word.push(character, Quoting::Literal);
    }
    Err(LaunchError::OpenQuote { quote: '\'' })
}

fn double_quoted(characters: &mut Chars<'_>, word: &mut Word) -> Result<(), LaunchError> {
    while let Some(character) = characters.next() {
        match character {
            '"' => return Ok(()),
            '\\' => match characters.next() {
                Some(quoted @ ('$' | '`' | '"' | '\\')) => word.push(quoted, Quoting::Literal),
                Some('\n') => {}
                Some(plain) => {
                    word.push('\\', Quoting::Literal);
                    word.push(plain, Quoting::Literal);
                }
                None => break,
            },
            plain => word.push(plain, Quoting::Double),
        }
    }
    Err(LaunchError::OpenQuote { quote: '"' })
}

fn substitute_port(word: &str, port: Option<u16>) -> Result<String, LaunchError> {
    let mut result = String::with_capacity(word.len());
    let mut rest = word;
    while let Some((before, from_percent)) = rest.find('%').and_then(|index| rest.split_at_checked(index)) {
        result.push_str(before);
        if let Some(after) = from_percent.strip_prefix("%%") {
            result.push('%');
            rest = after;
        } else if let Some(after) = from_percent.strip_prefix(PORT_PLACEHOLDER) {
            result.push_str(&port.ok_or(LaunchError::NoPort)?.to_string());
            rest = after;
        } else {
            let found = from_percent.chars().take(PORT_PLACEHOLDER.len()).collect();
            return Err(LaunchError::LonePercent { found });
        }
    }

    result.push_str(rest);
    Ok(result)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(command: &str, expected: &[&str]) {
        assert_eq!(arguments(command, Some(20_000)).unwrap(), expected, "{command}");
    }

    #[test]
    fn words_are_split_as_a_shell_splits_them() {
        check("a  b\tc\nd", &["a", "b", "c", "d"]);
        check(r#"a 'b  c' "d \" \$ \x" e\ f """#, &["a", "b  c", r#"d " $ \x"#, "e f", ""]);
        check("py'th'on \"a\"'b'", &["python", "ab"]);
        check("a\\\nb", &["ab"]);
    }

    #[test]
    fn other_shell_syntax_is_not_interpreted() {
        check(
            "echo $(id) `id` $HOME * a;b c&&d >e #f -x é",
            &["echo", "$(id)", "`id`", "$HOME", "*", "a;b", "c&&d", ">e", "#f", "-x", "é"],
        );
    }

    #[test]
    fn port_and_percent_signs_are_replaced_inside_words() {
        check(
            "app --port=%(port)d 100%% %%(port)d '%(port)d:%(port)d'",
            &["app", "--port=20000", "100%", "%(port)d", "20000:20000"],
        );
    }

    #[test]
    fn command_that_cannot_be_executed_is_refused() {
        let error_of = |command, port| arguments(command, port).unwrap_err();

        assert_eq!(error_of("", Some(1)), LaunchError::NoProgram);
        assert_eq!(error_of(" \n ", Some(1)), LaunchError::NoProgram);
        assert_eq!(error_of("'' a", Some(1)), LaunchError::NoProgram);
        assert_eq!(error_of("a 'b", Some(1)), LaunchError::OpenQuote { quote: '\'' });
        assert_eq!(error_of("a \"b\\", Some(1)), LaunchError::OpenQuote { quote: '"' });
        assert_eq!(error_of("a \\", Some(1)), LaunchError::TrailingBackslash);
        assert_eq!(error_of("a %(port)d", None), LaunchError::NoPort);
        assert_eq!(error_of("a 5% b", Some(1)), LaunchError::LonePercent { found: "%".to_owned() });
        assert_eq!(error_of("a %(prot)d/b", Some(1)), LaunchError::LonePercent { found: "%(prot)d".to_owned() });
        assert_eq!(error_of(&"a ".repeat(ARGUMENTS_MAX + 1), Some(1)), LaunchError::TooManyWords);
    }

    proptest! {
        #[test]
        fn splitting_agrees_with_the_shlex_crate(command in "[a-c '\"\\\\$\t]{0,40}") {
            let ours = split(&command).ok();

            prop_assert_eq!(ours, shlex::split(&command));
        }

        #[test]
        fn arguments_never_panic(command in any::<String>(), port in any::<Option<u16>>()) {
            // This must only return without a panic.
            drop(arguments(&command, port));
        }

        #[test]
        fn quoted_words_arrive_byte_exact(words in prop::collection::vec("[^%\0]{1,20}", 1..6)) {
            let command = shlex::try_join(words.iter().map(String::as_str)).unwrap();

            prop_assert_eq!(arguments(&command, None).unwrap(), words);
        }
    }
}
