//! Finds shell syntax in launch commands, which run without a shell.
//!
//! Such a command is executed anyway, because the characters may be meant literally. The manifest check tells the user
//! what to write instead.

use super::{Quoting, Word, tokenize};
use crate::text::is_alphanumeric_or;

/// A part of a command that a shell would have interpreted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellSyntax {
    /// The word, or the relevant part of it.
    pub found: String,
    /// What a shell would have done.
    pub effect: Effect,
}

/// What a shell does with a word, or what the user probably expects it to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Inserts the port: `$PORT`.
    Port,
    /// Inserts another variable.
    Variable,
    /// Inserts the output of a command: `$(…)` and backquotes.
    Output,
    /// Sets a variable for the program that follows.
    Assignment,
    /// Interprets operators and built-in commands: `&&`, `|`, `;`, `>`, `cd`.
    Operator,
    /// Replaces the shell with a program: `exec`.
    Replacement,
    /// Inserts the home directory: `~/`.
    Home,
    /// Inserts the names of matching files: `*.jar`.
    Files,
    /// Nothing: a curly quotation mark does not quote.
    CurlyQuote,
    /// Nothing: a no-break space does not separate words.
    NoBreakSpace,
    /// Nothing: options begin with hyphens, not with dashes.
    Dash,
}

/// Characters that are operators at the beginning of a word.
const OPERATORS: [char; 5] = ['|', '&', ';', '<', '>'];
/// Commands that only a shell has. No program has such a name.
const BUILT_IN: [&str; 9] = ["cd", "export", "source", ".", "set", "ulimit", "umask", "if", "for"];
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "zsh", "ksh"];
const PORT_VARIABLES: [&str; 2] = ["PORT", "PM_PORT"];

/// The shell syntax in a command: each effect once, in the order of the words.
pub fn find_shell_syntax(launch_command: &str) -> Vec<ShellSyntax> {
    // A command that cannot be split is reported separately.
    let words = tokenize(launch_command).unwrap_or_default();

    let mut syntaxes: Vec<ShellSyntax> = Vec::new();
    let mut has_shell = false;
    let mut is_script = false;

    for (index, word) in words.iter().enumerate() {
        let text = word.masked(|_| true);
        // The script in `sh -c '…'` is interpreted by the shell that the command starts.
        if !is_script
            && let Some(syntax) = first_syntax_in(word, index == 0)
            && !syntaxes.iter().any(|earlier| earlier.effect == syntax.effect)
        {
            syntaxes.push(syntax);
        }

        is_script = has_shell && text.starts_with('-') && text.ends_with('c');
        has_shell |= text.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name));
    }

    syntaxes
}

/// The first shell syntax in a word.
fn first_syntax_in(word: &Word, is_first: bool) -> Option<ShellSyntax> {
    let bare = word.masked(|quoting| quoting == Quoting::Bare);
    // Shells replace variables in double quotation marks too.
    let expandable = word.masked(|quoting| quoting != Quoting::Literal);

    if let Some(effect) = effect_of_whole_word(&bare, &expandable, is_first) {
        return Some(ShellSyntax { found: word.masked(|_| true), effect });
    }

    let name = first_variable(&expandable)?;
    let is_port = PORT_VARIABLES.contains(&name.as_str());
    let effect = if is_port { Effect::Port } else { Effect::Variable };
    Some(ShellSyntax { found: format!("${name}"), effect })
}

/// What a shell would do with a word, apart from replacing its variables.
fn effect_of_whole_word(bare: &str, expandable: &str, is_first: bool) -> Option<Effect> {
    if let Some(effect) = typographic(bare) {
        return Some(effect);
    }
    if is_first && let Some(effect) = in_program_position(bare) {
        return Some(effect);
    }

    if is_operator(bare) {
        Some(Effect::Operator)
    } else if expandable.contains("$(") || expandable.contains('`') {
        Some(Effect::Output)
    } else if bare.starts_with("~/") {
        Some(Effect::Home)
    } else if is_pattern(bare) {
        Some(Effect::Files)
    } else {
        None
    }
}

/// Characters that word processors and web pages use instead of quotation marks, spaces and hyphens.
fn typographic(bare: &str) -> Option<Effect> {
    if bare.contains(['“', '”', '„', '‘', '’', '«', '»']) {
        Some(Effect::CurlyQuote)
    } else if bare.contains(['\u{a0}', '\u{2007}', '\u{202f}']) {
        Some(Effect::NoBreakSpace)
    } else if bare.starts_with(['–', '—', '−']) {
        Some(Effect::Dash)
    } else {
        None
    }
}

/// Shell syntax in the position of the program's name.
fn in_program_position(bare: &str) -> Option<Effect> {
    let is_assignment = bare.split_once('=').is_some_and(|(name, _)| is_name(name));
    if is_assignment {
        Some(Effect::Assignment)
    } else if bare == "exec" {
        Some(Effect::Replacement)
    } else {
        BUILT_IN.contains(&bare).then_some(Effect::Operator)
    }
}

/// True for words such as `&&`, `2>&1`, `>log` and `src;`. Inside a word, `;` and `&` are often part of a URL.
fn is_operator(bare: &str) -> bool {
    let word = bare.trim_start_matches(|character: char| character.is_ascii_digit());
    word.starts_with(OPERATORS) || word.ends_with([';', '&'])
}

/// True for `*.jar`, but not for `--allow-ips=*`: no file has such a name, so a shell leaves it unchanged.
fn is_pattern(bare: &str) -> bool {
    bare.contains('*') && !bare.starts_with('-')
}

/// The name of the first variable that a shell would replace.
fn first_variable(expandable: &str) -> Option<String> {
    expandable.split('$').skip(1).find_map(|after| {
        let after = after.strip_prefix('{').unwrap_or(after);
        let name: String =
            after.chars().take_while(|character| character.is_ascii_alphanumeric() || *character == '_').collect();
        is_name(&name).then_some(name)
    })
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.starts_with(|character: char| character.is_ascii_digit()) && is_alphanumeric_or(text, "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_syntax_is_detected() {
        for (command, expected) in [
            ("python3 app.py > log.txt", &[(">", Effect::Operator)][..]),
            ("python3 app.py 2>&1", &[("2>&1", Effect::Operator)]),
            ("cd src && python3 app.py", &[("cd", Effect::Operator)]),
            ("npm run build && npm start", &[("&&", Effect::Operator)]),
            ("app; other", &[("app;", Effect::Operator)]),
            ("app | tee log", &[("|", Effect::Operator)]),
            ("exec app", &[("exec", Effect::Replacement)]),
            ("A=5000 python3 app.py", &[("A=5000", Effect::Assignment)]),
            ("app --port=$PORT", &[("$PORT", Effect::Port)]),
            ("app \"--port=${PORT:-80}\" $PM_PORT", &[("$PORT", Effect::Port)]),
            ("app $HOME/x -p $PORT", &[("$HOME", Effect::Variable), ("$PORT", Effect::Port)]),
            ("app \"$(nproc)\"", &[("$(nproc)", Effect::Output)]),
            ("app `nproc`", &[("`nproc`", Effect::Output)]),
            ("~/bin/app", &[("~/bin/app", Effect::Home)]),
            ("java -jar target/*.jar", &[("target/*.jar", Effect::Files)]),
            ("app “a b”", &[("“a", Effect::CurlyQuote)]),
            ("app\u{a0}-x", &[("app\u{a0}-x", Effect::NoBreakSpace)]),
            ("app –port 1", &[("–port", Effect::Dash)]),
            ("app -c site.py -b :$PORT", &[("$PORT", Effect::Port)]),
            ("publish -p ${PORT}", &[("$PORT", Effect::Port)]),
            ("bash run.sh $PORT", &[("$PORT", Effect::Port)]),
        ] {
            let syntaxes = find_shell_syntax(command);
            let actual: Vec<_> = syntaxes.iter().map(|syntax| (syntax.found.as_str(), syntax.effect)).collect();
            assert_eq!(actual, expected, "{command}");
        }
    }

    #[test]
    fn literal_text_is_not_mistaken_for_shell_syntax() {
        for command in [
            "sh -c 'cd src && exec ./app > log'",
            "/usr/bin/env bash -lc \"exec app --port=$PORT\"",
            "python3 -u app.py --name=a --port=%(port)d",
            "app 'a > b' x=1 50%% '$PORT' \\$PORT \"\\$PORT\" '~/x' '*'",
            "uvicorn app:app --forwarded-allow-ips=*",
            "app http://example.com/?a=1&b=2 Server=a;Port=1 ^a$ $ $1",
            "app '“a”' \"l’été\"",
            "app 'b",
        ] {
            assert_eq!(find_shell_syntax(command), [], "{command}");
        }
    }
}
