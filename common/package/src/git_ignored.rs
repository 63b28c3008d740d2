//! Finds large files that are deployed although git ignores them. This is only a hint, because users also deploy what
//! they built.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use super::contents::{Contents, Entry, EntryKind, GITIGNORE};
use super::rules::{Rules, Verdict};

/// Smaller files are not worth a hint …
const LARGE_BYTES: u64 = 10_000_000;

/// … unless there are this many, because each file takes time, whatever its size.
const MANY_FILES: u64 = 1_000;

/// A file, or a directory in which git would track nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitIgnored {
    /// The entry's path in the deployed directory.
    pub path: PathBuf,
    /// The number of files in it; 1 for a file.
    pub files: u64,
    /// The size of these files.
    pub bytes: u64,
    /// The pattern for a top-level `.pmignore` that excludes exactly this path.
    pub pattern: String,
}

/// A number of files, their size, and whether git would track any of them.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    files: u64,
    bytes: u64,
    is_tracked: bool,
}

impl Contents {
    /// Large files and directories that git ignores, which users often deploy by accident. The largest come first.
    pub fn git_ignored(&self) -> Vec<GitIgnored> {
        find(&self.directory, &self.entries)
    }
}

/// Finds the largest directories and files of `entries` that git ignores, in descending order.
fn find(directory: &Path, entries: &[Entry]) -> Vec<GitIgnored> {
    let Ok(top) = fs::canonicalize(directory) else {
        return Vec::new();
    };
    let Some(rules) = ancestor_rules(&top) else {
        // Git ignores the whole directory, so the user deployed it on purpose.
        return Vec::new();
    };

    let mut search = Search { top: &top, rules, hints: Vec::new() };
    search.visit_directory(entries, Path::new(""), false);
    search.hints.sort_by_key(|hint| std::cmp::Reverse(hint.bytes));
    search.hints
}

/// The rules of the repository above `top`; `None` if they ignore `top` itself.
fn ancestor_rules(top: &Path) -> Option<Rules> {
    let mut rules = Rules::default();
    let is_repository = |directory: &&Path| directory.join(".git").exists();
    let Some(repository) = top.ancestors().find(is_repository) else {
        return Some(rules);
    };

    let mut ancestors: Vec<&Path> = top.ancestors().take_while(|directory| *directory != repository).collect();
    ancestors.reverse();
    let mut parent = repository;
    for directory in ancestors {
        add_gitignore(&mut rules, parent);
        if rules.verdict(directory, true) == Verdict::Ignored {
            return None;
        }
        parent = directory;
    }

    Some(rules)
}

fn add_gitignore(rules: &mut Rules, directory: &Path) {
    // Git's own files are not ours to criticize, so skip invalid lines.
    if let Ok(content) = fs::read(directory.join(GITIGNORE)) {
        rules.add(directory, &content).ok();
    }
}

struct Search<'a> {
    top: &'a Path,
    rules: Rules,
    hints: Vec<GitIgnored>,
}

impl Search<'_> {
    fn visit_directory(&mut self, entries: &[Entry], relative: &Path, is_ignored: bool) -> Totals {
        let depth = self.rules.depth();
        if entries.iter().any(|entry| entry.name == GITIGNORE) {
            add_gitignore(&mut self.rules, &self.top.join(relative));
        }

        let mut sum = Totals::default();
        for entry in entries {
            let totals = self.visit_entry(entry, &relative.join(&entry.name), is_ignored);
            sum.files += totals.files;
            sum.bytes += totals.bytes;
            sum.is_tracked |= totals.is_tracked;
        }

        self.rules.leave(depth);
        sum
    }

    fn visit_entry(&mut self, entry: &Entry, relative: &Path, is_ignored: bool) -> Totals {
        let is_directory = matches!(entry.kind, EntryKind::Directory { .. });
        let is_ignored = is_ignored || self.rules.verdict(&self.top.join(relative), is_directory) == Verdict::Ignored;

        let earlier_hints = self.hints.len();
        let mut sum = match &entry.kind {
            EntryKind::Directory { entries, .. } => self.visit_directory(entries, relative, is_ignored),
            EntryKind::File { size, .. } => Totals { files: 1, bytes: *size, is_tracked: !is_ignored },
            EntryKind::Link { .. } => Totals { files: 1, bytes: 0, is_tracked: !is_ignored },
        };

        // `.pmignore` explicitly includes the entry.
        sum.is_tracked |= entry.is_included;
        if entry.is_included {
            self.hints.truncate(earlier_hints);
        } else if !sum.is_tracked && (sum.bytes > LARGE_BYTES || sum.files > MANY_FILES) {
            self.hints.truncate(earlier_hints);
            self.hints.push(GitIgnored {
                path: relative.to_owned(),
                files: sum.files,
                bytes: sum.bytes,
                pattern: pattern(relative, is_directory),
            });
        }

        sum
    }
}

/// The pattern that matches exactly this path.
fn pattern(relative: &Path, is_directory: bool) -> String {
    let mut pattern = String::from("/");
    for character in String::from_utf8_lossy(relative.as_os_str().as_bytes()).chars() {
        if matches!(character, '*' | '?' | '[' | '\\') {
            pattern.push('\\');
        }
        pattern.push(character);
    }

    if is_directory {
        pattern.push('/');
    } else if pattern.ends_with(' ') {
        pattern.insert(pattern.len() - 1, '\\');
    }
    pattern
}
