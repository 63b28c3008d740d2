//! Makes a failing `a && b` stop a script, which `set -e` alone does not do.
//!
//! The list becomes `if a; then b; else FAIL; fi`, where `FAIL` is a plain command with the status of `a`. So the shell
//! still decides whether a failure counts: it does not in a condition, before `||`, or after `set +e`. No line moves.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

/// A command whose failure is an answer, as in `[ -f x ] && b`. It may have variables and a path in front.
static TEST_COMMAND: LazyLock<Regex> = LazyLock::new(|| {
    let always = r"(\[\[?|!|test|command -v|which|type|hash|cmp)\s|\(\(";
    let quiet = r"([efp]?grep|ls|diff|id)\b.*\s(-[a-zA-Z]*q|--quiet|&?> ?/dev/null)";
    Regex::new(&format!(r"^(\w+=\S* +)*(/\S*/)?({always}|{quiet})")).expect("it is valid")
});

/// A list that ends with one of these commands expects failures, as in `a && break` in a loop of attempts.
const JUMP_COMMANDS: [&str; 4] = ["break", "continue", "return", "exit"];

/// The operators, each before the shorter operators that it begins with.
const OPERATORS: &str = "&& || ;;& ;; ;& |& <<< <<- << <& >& &> >| < > ; & | ( ) \n";

/// The deepest nesting that is read. Real scripts have fewer than ten levels.
const DEPTH_MAX: usize = 64;

/// Rewrites the lists in a script for bash or sh. A script with unbalanced syntax is left for the shell to refuse.
pub(crate) fn check_and_lists(script: &str) -> String {
    let mut reader = ScriptReader { script, rest: script, ..ScriptReader::default() };
    if reader.commands_until("", 0).is_none() {
        return script.to_owned();
    }

    reader.edits.sort_by_key(|(range, _)| range.start);
    let mut checked = String::new();
    let mut copied_until = 0;
    for (range, replacement) in reader.edits {
        checked.extend([&script[copied_until..range.start], &replacement]);
        copied_until = range.end;
    }

    checked + &script[copied_until..]
}

/// The text before an `&&`.
struct Condition {
    range: Range<usize>,
    is_test: bool,
}

#[derive(Default)]
struct ScriptReader<'a> {
    script: &'a str,
    rest: &'a str,
    /// The delimiters of the here-documents that begin on the next line.
    delimiters: Vec<String>,
    /// The start of the last command.
    command: usize,
    /// True if the last command is one of the [`JUMP_COMMANDS`], and does not handle a failure.
    is_jump: bool,
    edits: Vec<(Range<usize>, String)>,
}

impl<'a> ScriptReader<'a> {
    fn position(&self) -> usize {
        self.script.len() - self.rest.len()
    }

    /// Reads commands up to a word such as `fi`, or the empty word that ends the script.
    fn commands_until(&mut self, closer: &str, depth: usize) -> Option<()> {
        let mut conditions = Vec::<Condition>::new();
        let mut start = None;
        let mut previous = "";
        let mut at_command = true;
        let mut in_pattern = closer == "esac";

        loop {
            let end = self.position();
            let (position, token) = self.next_token(depth)?;
            let is_closer = token == closer && (at_command || matches!(token, "" | ")" | "]]"));
            let is_keyword = at_command && matches!(token, "then" | "elif" | "else" | "do");
            match token {
                _ if is_closer => {
                    self.rewrite(&conditions, end, depth);
                    return Some(());
                }
                "" => return None,
                _ if in_pattern => in_pattern = token != ")",
                _ if closer == "]]" => {}
                "\n" if matches!(previous, "&&" | "||" | "|" | "|&") => continue,
                _ if is_keyword || matches!(token, "\n" | "&") || token.starts_with(';') => {
                    self.rewrite(&std::mem::take(&mut conditions), end, depth);
                    start = None;
                    in_pattern = matches!(token, ";;" | ";&" | ";;&");
                }
                "&&" => conditions.push(Condition {
                    range: start.take()?..position,
                    is_test: TEST_COMMAND.is_match(&self.script[self.command..position]),
                }),
                // Everything before `||` is one condition, whose failure is handled.
                "||" => {
                    start = conditions.first().map(|first| first.range.start).or(start);
                    conditions.clear();
                }
                _ => {
                    start.get_or_insert(position);
                    if matches!(previous, "<<" | "<<-") {
                        self.delimiters.push(token.replace(['\'', '"', '\\'], ""));
                    } else if at_command && previous != "!" {
                        self.command = position;
                        self.is_jump = JUMP_COMMANDS.contains(&token) && previous != "||";
                    }
                    let closer = closer_of(token).filter(|closer| at_command || *closer == ")");
                    if let Some(closer) = closer {
                        self.commands_until(closer, depth + 1)?;
                        previous = closer;
                        at_command = true;
                        continue;
                    }
                }
            }

            let is_name = previous == "function" || (previous.is_empty() && closer == "done");
            let is_prefix = at_command && matches!(token, "!" | "time");
            let is_separator = token != "&>" && token.starts_with(['\n', ';', '&', '|', '(', ')']);
            at_command = is_keyword || is_name || is_prefix || is_separator;
            previous = token;
        }
    }

    /// Adds the edits for a list that ends at `end`.
    fn rewrite(&mut self, conditions: &[Condition], end: usize, depth: usize) {
        // The last list determines the script's exit status, so a false test in that list must give 0.
        let is_last = depth == 0 && self.rest.trim_start().is_empty();
        for Condition { range, is_test } in conditions.iter().rev() {
            let ending = if !is_test && !self.is_jump {
                let first_line = self.script[range.clone()].lines().next();
                let name = first_line.unwrap_or_default().replace('\'', r"'\''");
                format!("; else pm__failed='{}'$(exit $?); fi ", name.trim())
            } else if *is_test && is_last {
                "; fi ".to_owned()
            } else {
                continue;
            };
            self.edits.extend([
                (range.start..range.start, " if ".to_owned()),
                (range.end..range.end + "&&".len(), "; then ".to_owned()),
                (end..end, ending),
            ]);
        }
    }

    /// Reads the next word or operator, and returns it with its position.
    fn next_token(&mut self, depth: usize) -> Option<(usize, &'a str)> {
        while self.skip(" ") || self.skip("\t") || self.skip("\\\n") {}
        if self.skip("#") {
            self.rest = self.rest.trim_start_matches(|letter| letter != '\n');
        }

        let start = self.position();
        if depth > DEPTH_MAX {
            return None;
        } else if self.rest.starts_with("((") && self.skip("(") {
            self.text_until(")", depth)?;
        } else if self.skip("<(") || self.skip(">(") {
            self.skip_substitution(depth)?;
        } else if !OPERATORS.split(' ').any(|operator| self.skip(operator)) {
            while self.rest.starts_with(|letter| !" \t\n;&|<>()".contains(letter)) {
                self.word_part("", depth)?;
            }
        }

        let token = &self.script[start..self.position()];
        if token == "\n" {
            for delimiter in std::mem::take(&mut self.delimiters) {
                let mut lines = self.rest.split_inclusive('\n');
                lines.find(|line| self.skip(line) && line.trim_matches(['\t', '\n']) == delimiter)?;
            }
        }
        Some((start, token))
    }

    /// Skips the rest of a quotation or an expansion.
    fn text_until(&mut self, closer: &str, depth: usize) -> Option<()> {
        while !self.skip(closer) {
            self.word_part(closer, depth + 1)?;
        }
        Some(())
    }

    /// Skips a character, with the quotation or expansion that it opens. `closer` ends the surrounding text.
    fn word_part(&mut self, closer: &str, depth: usize) -> Option<()> {
        match self.next_char()? {
            _ if depth > DEPTH_MAX => return None,
            '\\' => self.next_char().map(drop)?,
            _ if matches!(closer, "'" | "`") => {}
            '$' if self.rest.starts_with("((") && self.skip("(") => self.text_until(")", depth)?,
            '$' if self.skip("(") => self.skip_substitution(depth)?,
            '$' if self.skip("{") => self.text_until("}", depth)?,
            '`' => self.text_until("`", depth)?,
            _ if closer == "\"" => {}
            '"' => self.text_until("\"", depth)?,
            '$' if self.skip("'") => self.text_until("'", depth)?,
            '\'' => self.rest = self.rest.split_once('\'')?.1,
            '(' if closer == ")" => self.text_until(")", depth)?,
            _ => {}
        }
        Some(())
    }

    /// Skips commands whose output becomes an argument. Their failures do not stop the script.
    fn skip_substitution(&mut self, depth: usize) -> Option<()> {
        let edit_count = self.edits.len();
        let outer_command = self.command;
        let outer_is_jump = self.is_jump;

        self.commands_until(")", depth + 1)?;

        self.edits.truncate(edit_count);
        self.command = outer_command;
        self.is_jump = outer_is_jump;
        Some(())
    }

    fn next_char(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next()?;
        self.rest = letters.as_str();
        Some(letter)
    }

    /// Skips `prefix` if it comes next. Returns true if it did.
    fn skip(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }
}

/// The word that ends the compound command which begins with `opener`.
fn closer_of(opener: &str) -> Option<&'static str> {
    Some(match opener {
        "if" => "fi",
        "for" | "select" | "while" | "until" => "done",
        "case" => "esac",
        "{" => "}",
        "(" => ")",
        "[[" => "]]",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Whether a script succeeds, and its output.
    fn run(shell: &str, script: &str) -> (bool, String) {
        let output = Command::new(shell).args(["-ec", script]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    }

    /// D13
    #[test]
    fn failure_before_and_stops_the_script() {
        for commands in [
            "false && echo b",
            "true&&false&&echo b # it's a comment",
            "false &&\n\n echo b",
            "false \\\n && echo b; echo c",
            "ls '/absent é' 2>&1 >/dev/null | false && echo b",
            "[ -d / ] && false && echo b",
            "false && [ -d / ] && echo b",
            "true | grep -v x 2>/dev/null && echo b",
            "false && { echo b || exit 1; }",
            "false || false && echo b",
            "if true; then\nfalse && echo b\necho c\nfi",
            "for n in 1 2; do false && echo b; done",
            "case a in\n(a | if) false && echo b ;;\nesac",
            "f() { false && echo b; echo c; }; f",
            "(false && echo b; echo c)",
            "false <<END && echo b\nit's\nEND",
        ] {
            for shell in ["bash", "sh"] {
                let script = check_and_lists(&format!("echo a\n{commands}\necho next"));

                assert_eq!(run(shell, &script), (false, "a\n".to_owned()), "{shell}: {script}");
            }
        }
    }

    #[test]
    fn other_scripts_do_what_the_shell_does_without_the_check() {
        let portable = [
            "[ -f /absent ] && echo b; echo $?",
            "test -n \"$(true)\" && echo b",
            "cd / && [ -f absent ] && echo b; pwd",
            "command -v absent >/dev/null && echo b",
            "echo a | grep -q b && echo b",
            "LC_ALL=C /bin/grep -Eq b /dev/null && echo b",
            "ls /absent >/dev/null 2>&1 && echo b",
            "for try in false true false; do $try && break; echo again; done",
            "false && { echo b; exit 1; }",
            "! true && echo b",
            "{ [ -f /a ] || [ -f /b ]; } && echo b",
            "false && echo b || echo c",
            "{ false && echo b; echo c; } || echo d",
            "if false && true\nthen echo b\nelif true && true; then echo c; fi",
            "f() { false && echo b; }; while f; do :; done",
            "set +e; (exit 3) && echo b; echo $?; set -e",
            "false && echo b & wait",
            "echo 'a &&\nb' \"c && $(echo \"d && )\")\" `false && echo e` ${x:-f && g} h\\&\\& $((1 << 1 && 1))",
            "cat <<A && cat <<-'B'\nfalse && it's\nA\n\tb && c\n\tB",
            "set a b; for x do echo if $x && echo done; done",
            "true && for x in a; do\necho $x\ndone |\ncat",
        ];
        let portable = portable.into_iter().flat_map(|text| [("bash", text), ("sh", text)]);
        let only_bash = [
            "[[ -d / && ( -f /absent ) ]] && echo b",
            "((1 && 0)) && echo b",
            "function f { a=(1 2) && echo ${a[1]} $'\\' && b'; }; f",
            "cat <(echo a) &>/dev/null && cat <<<b",
            "grep -q b <(echo a) && echo b",
            "true && echo <(:) done >/dev/null",
        ];

        for (shell, commands) in portable.chain(only_bash.map(|text| ("bash", text))) {
            let (succeeded, output) = run(shell, &format!("{commands}\necho next"));
            // The failure shows that the script was understood to its end.
            let script = check_and_lists(&format!("{commands}\necho next\nfalse && :\necho too far"));

            assert!(succeeded, "{commands}");
            assert_eq!(run(shell, &script), (false, output), "{shell}: {script}");
        }
    }

    #[test]
    fn false_test_in_the_last_list_is_no_failure() {
        assert!(run("sh", &check_and_lists("[ -f /absent ] && echo b\n")).0);
        assert!(!run("sh", &check_and_lists("true && [ -f /absent ]\n")).0);
    }

    #[test]
    fn unbalanced_and_endlessly_nested_scripts_stay_as_they_are() {
        for ending in ["'", "if", &"{ ".repeat(100_000), &"\"${".repeat(100_000)] {
            let script = format!("a && b; {ending}");

            assert_eq!(check_and_lists(&script), script);
        }
    }
}
