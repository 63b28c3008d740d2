//! Compares the whole plan of every fixture with its test's file in `tests/snapshots`.
//!
//! `UPDATE_SNAPSHOTS=1` rewrites the files.

#![expect(clippy::disallowed_methods, reason = "snapshots are files")]

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs, thread};

use project::{DetectedProject, DetectionError, Source};

/// The name of every fixture's directory.
pub(crate) const NAME: &str = "My shop!";
/// The most files that a heading names.
const NAMED_MAX: usize = 8;
/// The longest line that is written in full. Longer lines are our scripts, which are easier to review in `src`.
const LINE_MAX_BYTES: usize = 600;

/// The snapshots of the fixtures that a test has used so far.
#[derive(Default)]
struct Recording {
    fixtures: usize,
    text: String,
}

thread_local! {
    /// Each test runs in a thread with its name.
    static RECORDING: RefCell<Recording> = RefCell::default();
}

/// Checks the plan or the refusal of the running test's next fixture.
pub(crate) fn check(source: &Source<'_>, result: &Result<DetectedProject, DetectionError>) {
    let plan = match result {
        Ok(project) => describe(project),
        Err(reason) => format!("refused: {reason}\n"),
    };
    let paths = Vec::from_iter(source.paths.iter().take(NAMED_MAX).map(String::as_str)).join(" ");

    RECORDING.with_borrow_mut(|recording| {
        recording.fixtures += 1;
        let heading = format!("==== {} ({:?}) {paths}", recording.fixtures, source.approach);
        recording.text.extend([heading.trim_end(), "\n", &plan]);

        compare(&recording.text, recording.fixtures);
    });
}

fn describe(project: &DetectedProject) -> String {
    let manifest = project.manifest.lines().filter(|line| !line.is_empty());
    // The fingerprint of the rules changes with every edit of the crate's source.
    let mut lines: Vec<String> = manifest.map(|line| line.replace(env!("RULES_FINGERPRINT"), "FINGERPRINT")).collect();
    lines.extend(project.plan.iter().map(|item| match item.topic {
        Some(topic) => format!("[{topic:?}] {item}"),
        None => format!("[{:?}] {item}", item.kind),
    }));
    lines.extend(fields("Needs", &project.needs));
    lines.extend(fields("Settings", &project.settings));
    lines.extend(
        project.settings.values.iter().map(|((_, name), value)| format!("[Value] {name}={:?}", value.reveal())),
    );

    for line in &mut lines {
        if line.len() > LINE_MAX_BYTES {
            let add = |sum: u32, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
            let checksum = line.bytes().fold(0, add);
            *line = format!("{line:.100}… ({} bytes, checksum {checksum:08x})", line.len());
        }
    }

    lines.join("\n") + "\n"
}

/// A line for each field that does not have its default, so that a new field changes no snapshot.
fn fields<T: Default + std::fmt::Debug>(label: &str, value: &T) -> Vec<String> {
    let describe_fields = |value: &T| {
        let mut fields: Vec<String> = Vec::new();
        for line in format!("{value:#?}").lines().filter_map(|line| line.strip_prefix("    ")) {
            if line.starts_with(char::is_alphabetic) {
                fields.push(format!("[{label}]"));
            }
            fields.last_mut().unwrap().extend([" ", line.trim()]);
        }
        fields
    };

    let mut fields = describe_fields(value);
    let defaults = describe_fields(&T::default());
    fields.retain(|field| !defaults.contains(field));
    fields
}

/// The removed and the added lines, each with its position in the old text.
fn differences(old: &str, new: &str) -> String {
    let old = Vec::from_iter(old.lines());
    let new = Vec::from_iter(new.lines());

    // The length of the longest common subsequence of lines, for each pair of suffixes of `old` and `new`.
    let mut shared = vec![vec![0_u32; new.len() + 1]; old.len() + 1];
    for (row, old_line) in old.iter().enumerate().rev() {
        for (column, new_line) in new.iter().enumerate().rev() {
            shared[row][column] = if old_line == new_line {
                shared[row + 1][column + 1] + 1
            } else {
                shared[row + 1][column].max(shared[row][column + 1])
            };
        }
    }

    let mut row = 0;
    let mut column = 0;
    let mut lines = Vec::new();
    while row < old.len() || column < new.len() {
        if old.get(row) == new.get(column) {
            row += 1;
            column += 1;
        } else if row < old.len() && shared[row + 1][column] == shared[row][column] {
            lines.push(format!("{:3} - {}\n", row + 1, old[row]));
            row += 1;
        } else {
            lines.push(format!("{row:3} + {}\n", new[column]));
            column += 1;
        }
    }

    lines.concat()
}

/// The running test's file.
fn file() -> PathBuf {
    let test = thread::current().name().unwrap().replace("::", "/");
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/snapshots/{test}.txt"))
}

/// Compares the snapshots of a test's first fixtures with its file, or rewrites the file.
fn compare(actual: &str, fixtures: usize) {
    let path = file();
    if env::var("UPDATE_SNAPSHOTS").is_ok_and(|value| value == "1") {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        return fs::write(path, actual).unwrap();
    }

    let stored = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        result => result.unwrap(),
    };

    let fixture_number = |line: &str| line.strip_prefix("==== ")?.split(' ').next()?.parse::<usize>().ok();
    let expected: String = stored
        .split_inclusive('\n')
        .take_while(|line| fixture_number(line).is_none_or(|number| number <= fixtures))
        .collect();

    assert!(
        actual == expected,
        "the plan differs from {}; if that is intended, run the test with UPDATE_SNAPSHOTS=1\n{}",
        path.display(),
        differences(&expected, actual)
    );
}

#[test]
fn differences_show_removed_added_and_moved_lines() {
    assert_eq!(differences("a\nb\nc\n", "b\nd\nc\na\n"), "  1 - a\n  2 + d\n  3 + a\n");
}
