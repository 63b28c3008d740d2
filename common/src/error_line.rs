//! Finds the line in a program's last output that says what went wrong.

/// The most characters of an error line. The whole output is shown below it.
const LINE_MAX_CHARACTERS: usize = 300;

/// Words that mark a line as an error, in lower case.
const ERROR_WORDS: [&str; 9] =
    ["error", "fatal", "panic", "not found", "no such", "denied", "refused", "cannot", "could not"];

/// The beginnings of lines that follow the error, and only repeat that there was one.
const EPILOGUES: [&str; 9] =
    ["at ", "File \"", "from ", "make: ***", "Node.js v", "npm ERR!", "npm error", "gunicorn.errors.", "paasmaker: "];

/// The first error of a compiler in an output, or else its last exception, or else its last line with a word such as
/// "error".
pub fn error_line(output: &str) -> Option<String> {
    let mut lines = output.lines().map(str::trim).filter(|line| !EPILOGUES.iter().any(|start| line.starts_with(start)));
    let line = output
        .lines()
        .find_map(compiler_error)
        .or_else(|| lines.clone().rfind(|line| is_exception(line)))
        .or_else(|| lines.rfind(|line| has_error_word(line)))?;

    Some(line.chars().take(LINE_MAX_CHARACTERS).collect())
}

/// True if a line of a log reports an error. This is stricter than [`error_line`], because the program may be healthy.
pub fn is_error(line: &str) -> bool {
    const ERROR_LEVELS: [&str; 5] = ["ERROR", "FATAL", "CRITICAL", "Traceback", "panicked"];
    const ERROR_LABELS: [&str; 5] = ["error:", "fatal:", "panic:", "[error]", "level=error"];
    is_exception(line)
        || line.split([' ', '\t', ':', '=', '"', '[', ']', '.']).any(|word| ERROR_LEVELS.contains(&word))
        || line.split(' ').any(|word| ERROR_LABELS.contains(&word))
        || line.contains(r#""level":"error""#)
}

/// The text of a line such as `a.c:2:10: fatal error: …`, without the prefix that npm adds.
fn compiler_error(line: &str) -> Option<&str> {
    let (start, _) = line.split_once(" error: ")?;
    let place = start.trim_end_matches(" fatal").rsplit(' ').next()?;
    let (file, position) = place.split_once(':')?;
    let is_source = file.contains('.') && position.matches(':').count() == 2;
    is_source.then(|| line.trim_start_matches("npm error").trim())
}

/// True for `KeyError: 'A'`, `Error [CODE]: …` and `django.core.exceptions.ImproperlyConfigured: …`.
fn is_exception(line: &str) -> bool {
    let first_word = line.split_whitespace().next().unwrap_or_default();
    let name = first_word.trim_end_matches(':');
    line.contains(": ") && (name.ends_with("Error") || name.ends_with("Exception") || name.contains(".exceptions."))
}

fn has_error_word(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    ERROR_WORDS.iter().any(|word| line.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// C6
    #[test]
    fn line_that_only_mentions_an_error_is_not_one() {
        for (line, expected) in [
            ("KeyError: 'A'", true),
            ("[12:30:01] [ERROR] Worker failed to boot.", true),
            ("ERROR:root:no mail", true),
            ("production.ERROR: no mail", true),
            ("PHP Fatal error: no mail", true),
            ("time=1 level=error msg=slow", true),
            (r#"{"level":"error","msg":"slow"}"#, true),
            (r#"{"level":"info","error":null}"#, false),
            ("GET /error 404 Not Found", false),
            ("compiled with 0 errors", false),
            ("ON_ERROR_STOP=1", false),
        ] {
            assert_eq!(is_error(line), expected, "{line}");
        }
    }

    #[test]
    fn error_is_found_before_stack_frames_and_epilogues() {
        for (output, expected) in [
            (
                "throw new Error('boom')\n^\n\nError: boom\n    at onError (/app/a.js:1)\n\nNode.js v20.1.0\n\
                 npm error code 1",
                "Error: boom",
            ),
            (
                "  File \"a.py\", line 1\nKeyError: 'KEY'\n[ERROR] Worker failed to boot.\n\
                 gunicorn.errors.HaltServer: <3>",
                "KeyError: 'KEY'",
            ),
            (
                "npm error ../a.c:2:10: fatal error: uv.h: No such file\nnpm error gyp ERR! not ok",
                "../a.c:2:10: fatal error: uv.h: No such file",
            ),
            ("a.cc:7:1: error: no `Foo`\ngyp ERR! stack Error: `make` failed", "a.cc:7:1: error: no `Foo`"),
            ("12:30:01: error: slow\nKeyError: 'A'", "KeyError: 'A'"),
            ("starting\nsh: 1: serve: not found\npaasmaker: could not go on", "sh: 1: serve: not found"),
        ] {
            assert_eq!(error_line(output).as_deref(), Some(expected));
        }
        assert_eq!(error_line("listening on port 80\n"), None);
    }
}
