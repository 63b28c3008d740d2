//! Changes the build's copy of a Python file. The project's own file stays as it is.
//!
//! Unlike a wrapper, this also reaches the settings that the file derives from a value, and leaves the last word to
//! settings that are loaded later.

use common::launch::quoted;
use common::manifest::runtime;
use regex::Regex;

use crate::draft::{Command, Draft};

/// A program that takes a path, a pattern and a replacement. It works on bytes, so the file's encoding does not matter.
const PROGRAM: &str = "import re, sys; path, old, new = sys.argv[1:]; \
     text = re.sub(old.encode(), new.encode(), open(path, \"rb\").read()); open(path, \"wb\").write(text)";

/// A substitution in one file.
pub(super) struct Rewrite<'a> {
    pub(super) path: &'a str,
    /// A pattern that means the same to Python.
    pub(super) pattern: &'a Regex,
    /// The new text, with `\1` for the first group.
    pub(super) replacement: &'a str,
    /// A comment for the command.
    pub(super) purpose: &'a str,
}

/// True if the build is ours and has Python. An image is built from the project's files as they are.
pub(super) fn is_possible(draft: &Draft) -> bool {
    !draft.is_image() && draft.language.as_ref().is_some_and(|language| language.plugin == runtime::PYTHON)
}

impl Rewrite<'_> {
    /// Puts the substitution before the other build commands, which may load the file or install it.
    pub(super) fn add_to(&self, draft: &mut Draft) {
        let program = format!("{PROGRAM}  # {}", self.purpose);
        let arguments = [program.as_str(), self.path, self.pattern.as_str(), self.replacement].map(quoted);
        draft.prepare.insert(0, Command::script(format!("python -c {}", arguments.join(" ")), self.path, ""));
    }
}
