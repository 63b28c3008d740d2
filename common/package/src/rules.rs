//! Evaluates files in gitignore's syntax: the files in a path's own directory, and in the directories above.

use std::path::{Path, PathBuf};

use common::text::decode_lossy;
use ignore::Match;
use ignore::gitignore::{Gitignore, GitignoreBuilder};

/// The files of one name that apply to a directory, the outermost first.
#[derive(Debug, Default)]
pub(super) struct Rules {
    files: Vec<File>,
}

#[derive(Debug)]
struct File {
    directory: PathBuf,
    patterns: Gitignore,
}

/// What the patterns say about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No pattern matches.
    NoMatch,
    /// The path is ignored.
    Ignored,
    /// A pattern with `!` includes the path.
    Included,
}

/// An invalid line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    /// The line number, from 1.
    pub(super) line: usize,
    /// Completes "line 3 …".
    pub(super) reason: &'static str,
}

impl Rules {
    /// Adds the file of `directory`. Invalid lines are skipped.
    ///
    /// # Errors
    /// The first invalid line.
    pub(super) fn add(&mut self, directory: &Path, content: &[u8]) -> Result<(), Fault> {
        let mut builder = GitignoreBuilder::new("");
        let mut first_fault = None;
        for (index, line) in decode_lossy(content).lines().enumerate() {
            let reason = if line.contains(char::REPLACEMENT_CHARACTER) {
                "is not UTF-8 text"
            } else if builder.add_line(None, &escape_braces(line)).is_err() {
                "is not a valid gitignore pattern"
            } else {
                continue;
            };
            first_fault.get_or_insert(Fault { line: index + 1, reason });
        }

        let patterns = builder.build().unwrap_or_else(|_| {
            first_fault.get_or_insert(Fault { line: 1, reason: "starts a file with too many patterns" });
            Gitignore::empty()
        });
        self.files.push(File { directory: directory.to_owned(), patterns });

        first_fault.map_or(Ok(()), Err)
    }

    /// How many files apply.
    pub(super) fn depth(&self) -> usize {
        self.files.len()
    }

    /// Leaves a directory: from now on, only the outermost `depth` files apply.
    pub(super) fn leave(&mut self, depth: usize) {
        self.files.truncate(depth);
    }

    /// The verdict of the innermost file with a matching pattern. Files in an ignored directory are ignored too, which
    /// the caller must handle.
    pub(super) fn verdict(&self, path: &Path, is_directory: bool) -> Verdict {
        for file in self.files.iter().rev() {
            let Ok(relative) = path.strip_prefix(&file.directory) else {
                continue;
            };
            match file.patterns.matched(relative, is_directory) {
                Match::None => {}
                Match::Ignore(_) => return Verdict::Ignored,
                Match::Whitelist(_) => return Verdict::Included,
            }
        }
        Verdict::NoMatch
    }
}

/// Escapes braces, because the library supports `{a,b}`, but git does not.
fn escape_braces(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    let mut is_escaped = false;
    for character in line.chars() {
        if matches!(character, '{' | '}') && !is_escaped {
            escaped.push('\\');
        }
        is_escaped = character == '\\' && !is_escaped;
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(content: &[u8], path: &str) -> Verdict {
        let mut rules = Rules::default();
        rules.add(Path::new("/top"), content).unwrap();
        let is_directory = path.ends_with('/');
        rules.verdict(Path::new("/top").join(path.trim_end_matches('/')).as_path(), is_directory)
    }

    /// The expectations are the output of `git check-ignore --no-index`.
    #[test]
    fn patterns_match_as_in_gitignore() {
        use Verdict::{Ignored, Included, NoMatch};
        for (content, path, expected) in [
            ("node_modules", "a/node_modules/", Ignored),
            ("node_modules/", "node_modules", NoMatch),
            ("/dist/", "dist/", Ignored),
            ("/dist/", "a/dist/", NoMatch),
            ("a/b", "c/a/b", NoMatch),
            ("**/b", "c/a/b", Ignored),
            ("a/**", "a/b/c", Ignored),
            ("*.log\n!kept.log", "a/kept.log", Included),
            ("*.log\n!kept.log", "other.log", Ignored),
            ("# a comment\n\n", "# a comment", NoMatch),
            ("\\#name", "#name", Ignored),
            ("\\!name", "!name", Ignored),
            ("name   ", "name", Ignored),
            ("name\\ ", "name ", Ignored),
            ("a b", "a b", Ignored),
            ("{{project}}", "{{project}}/", Ignored),
            ("{a,b}", "a", NoMatch),
            ("[ab].txt", "b.txt", Ignored),
            ("[!ab].txt", "b.txt", NoMatch),
            ("a?c", "abc", Ignored),
            ("a*c", "a/c", NoMatch),
        ] {
            assert_eq!(verdict(content.as_bytes(), path), expected, "{content:?} and {path:?}");
        }
    }

    #[test]
    fn ignore_files_are_read_whichever_editor_saved_them() {
        let utf16: Vec<u8> = "\u{feff}größe/\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in ["größe/\r\nother\r\n".as_bytes(), "\u{feff}größe/\n".as_bytes(), "größe/  ".as_bytes(), &utf16]
        {
            assert_eq!(verdict(content, "größe/"), Verdict::Ignored, "{content:?}");
        }
    }

    #[test]
    fn invalid_pattern_is_reported_and_the_others_still_apply() {
        for (content, line) in [(&b"a\n[z-a]\n"[..], 2), (b"a\n\ndist\\\n", 3), (b"a\ngr\xf6\xdfe\n", 2)] {
            let mut rules = Rules::default();
            let fault = rules.add(Path::new("/top"), content).unwrap_err();
            assert_eq!(fault.line, line);
            assert_eq!(rules.verdict(Path::new("/top/a"), false), Verdict::Ignored);
        }
    }

    #[test]
    fn innermost_ignore_file_takes_precedence_within_its_directory() {
        let mut rules = Rules::default();
        rules.add(Path::new("/top"), b"*.log").unwrap();
        let depth = rules.depth();
        rules.add(Path::new("/top/a"), b"!*.log\n/b").unwrap();

        assert_eq!(rules.verdict(Path::new("/top/a/x.log"), false), Verdict::Included);
        assert_eq!(rules.verdict(Path::new("/top/a/b"), false), Verdict::Ignored);

        rules.leave(depth);
        assert_eq!(rules.verdict(Path::new("/top/c/x.log"), false), Verdict::Ignored);
    }
}
