//! The tool that searches and reads the manual.

use std::cmp::Reverse;

use serde_json::{Value, json};

use crate::program::Program;

/// The sections that a search returns.
const SECTIONS_MAX: usize = 5;
/// The most text of a page or a section.
const TEXT_MAX_CHARACTERS: usize = 32_000;
/// The words of a query that count.
const WORDS_MAX: usize = 20;

pub(super) fn tool() -> Value {
    json!({
        "name": "manual",
        "description": "Search the manual of Paasmaker by keywords, or read a page by its path. \
                        An empty query lists the pages.",
        "inputSchema": { "type": "object", "properties": { "query": { "type": "string" } } },
        "annotations": { "readOnlyHint": true, "openWorldHint": false },
    })
}

/// A section that was compared with a query. The fields are in the order that sorts the best section first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedSection<'a> {
    words_in_text: Reverse<usize>,
    /// The number of query words in the section's heading, plus the number in the page's path.
    words_in_title: Reverse<usize>,
    length: usize,
    path: &'a str,
    text: &'a str,
}

/// A page by its path, or else the sections that have the most of these words.
pub(super) fn look_up(query: &str) -> String {
    let query = match query.trim() {
        "" => "docs/README.md",
        query => query,
    };
    let manual = Program::current().manual;
    let name = query.trim_start_matches(['.', '/']);
    if let Some((_, text)) = manual.pages().find(|(path, _)| *path == name || path.strip_prefix("docs/") == Some(name))
    {
        return format!("{text:.TEXT_MAX_CHARACTERS$}");
    }

    let words: Vec<String> = query.split_whitespace().take(WORDS_MAX).map(str::to_lowercase).collect();
    let mut ranked: Vec<_> = manual
        .pages()
        .flat_map(|(path, text)| text.split("\n## ").map(move |section| (path, section)))
        .map(|(path, section)| {
            let lowercase = section.to_lowercase();
            let count = |text: &str| words.iter().filter(|word| text.contains(*word)).count();
            RankedSection {
                words_in_text: Reverse(count(&lowercase)),
                words_in_title: Reverse(count(path) + count(lowercase.lines().next().unwrap_or_default())),
                length: section.len(),
                path,
                text: section,
            }
        })
        .filter(|section| section.words_in_text.0 > 0)
        .collect();
    ranked.sort_unstable();

    let text: String = ranked
        .iter()
        .take(SECTIONS_MAX)
        .map(|RankedSection { path, text, .. }| format!("From {path}:\n{text}\n\n"))
        .collect();
    if text.is_empty() {
        return "The manual has none of these words.".to_owned();
    }
    format!("{text:.TEXT_MAX_CHARACTERS$}")
}
