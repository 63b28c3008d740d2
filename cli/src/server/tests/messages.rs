//! Finds the texts that the product can show to a user: its strings, its scripts and recipes, and its help.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use clap::Command;
use regex::Regex;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PRODUCT_FOLDERS: [&str; 7] = ["cli", "common", "heart", "manifests", "pacemaker", "packaging", "router"];
const TEST_NAMES: [&str; 3] = ["examples", "tests", "tests.rs"];

/// The tokens of Rust that can contain a quotation mark. A group has the content of a string.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r##"(?s)//[^\n]*|'(?:\\.|[^\\'])'|\br#"(.*?)"#|\br"([^"]*)"|"((?:\\.|[^"\\])*)""##).unwrap()
});
static LINE_CONTINUATION: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\\\n\s*").unwrap());

/// A text that a user can see.
pub(super) struct Message {
    /// The file that contains the message, or the verb whose help contains it.
    pub(super) place: String,
    pub(super) text: String,
}

/// The messages in the product's files that mention `pm`.
pub(super) fn in_sources() -> Vec<Message> {
    let mut messages = Vec::new();
    for path in PRODUCT_FOLDERS.iter().flat_map(|folder| files_below(&Path::new(ROOT).join(folder))) {
        let texts_of = match path.extension().and_then(|extension| extension.to_str()) {
            Some("rs") => strings_in_rust,
            Some("js" | "py" | "sh" | "yml") => |text: &str| vec![as_one_line(text)],
            _ => continue,
        };
        let content = fs::read_to_string(&path).unwrap();
        if !content.contains("pm ") {
            continue;
        }

        let place = path.strip_prefix(ROOT).unwrap().display().to_string();
        messages.extend(texts_of(&content).into_iter().map(|text| Message { place: place.clone(), text }));
    }

    messages.retain(|message| message.text.contains("pm "));
    messages
}

/// The descriptions of a verb, of its arguments, and of the verbs below it. They come from doc comments.
pub(super) fn in_help(verb: &Command) -> Vec<Message> {
    let of_arguments = verb.get_arguments().map(|argument| argument.get_long_help().or_else(|| argument.get_help()));
    of_arguments
        .chain([verb.get_long_about().or_else(|| verb.get_about())])
        .flatten()
        .map(|text| Message { place: format!("the help of `{}`", verb.get_name()), text: text.to_string() })
        .chain(verb.get_subcommands().flat_map(in_help))
        .collect()
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if TEST_NAMES.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

/// The string literals above the tests of a file.
fn strings_in_rust(source: &str) -> Vec<String> {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    TOKEN
        .captures_iter(product)
        .filter_map(|token| match (token.get(1).or_else(|| token.get(2)), token.get(3)) {
            (Some(raw), _) => Some(raw.as_str().to_owned()),
            (None, escaped) => Some(unescape(escaped?.as_str())),
        })
        .collect()
}

fn unescape(literal: &str) -> String {
    LINE_CONTINUATION.replace_all(literal, "").replace("\\n", "\n").replace("\\\"", "\"")
}

/// Joins the lines of a file, so that a command can span two lines of a comment or of a text in YAML.
fn as_one_line(text: &str) -> String {
    Vec::from_iter(text.lines().map(|line| line.trim_start_matches([' ', '#']))).join(" ")
}

#[test]
fn strings_are_found_between_comments_and_characters() {
    let source =
        "// \"no\"\nlet quote = '\"'; f(\"a \\\"b\\\" \\\n    c\", r#\"d\"e\"#);\n#[cfg(test)]\nmod tests {\"no\"}";

    assert_eq!(strings_in_rust(source), ["a \"b\" c", "d\"e"]);
}
