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
        "description": "Search the manual of Paasmaker by keywords, or read a page by its path. An empty query lists the pages.",
        "inputSchema": { "type": "object", "properties": { "query": { "type": "string" } } },
        "annotations": { "readOnlyHint": true, "openWorldHint": false },
    })
}

/// A page by its path, or else the sections that have the most of these words.
pub(super) fn look_up(query: &str) -> String {
    let query = Some(query.trim()).filter(|query| !query.is_empty()).unwrap_or("docs/README.md");
    let manual = Program::current().manual;
    let name = query.trim_start_matches(['.', '/']);
    if let Some((_, text)) = manual.pages().find(|(path, _)| *path == name || path.strip_prefix("docs/") == Some(name))
    {
        return format!("{text:.TEXT_MAX_CHARACTERS$}");
    }
    let words: Vec<String> = query.split_whitespace().take(WORDS_MAX).map(str::to_lowercase).collect();
    let sections = manual.pages().flat_map(|(path, text)| text.split("\n## ").map(move |section| (path, section)));
    let scored = sections.map(|(path, section)| {
        let lower = section.to_lowercase();
        let count = |text: &str| words.iter().filter(|word| text.contains(*word)).count();
        let in_title = count(path) + count(lower.lines().next().unwrap_or_default());
        ((Reverse((count(&lower), in_title)), section.len()), path, section)
    });
    let mut found: Vec<_> = scored.filter(|((Reverse((count, _)), _), ..)| *count > 0).collect();
    found.sort_unstable();
    let best = found.iter().take(SECTIONS_MAX);
    let text: String = best.map(|(_, path, section)| format!("From {path}:\n{section}\n\n")).collect();
    if text.is_empty() {
        return "The manual has none of these words.".to_owned();
    }
    format!("{text:.TEXT_MAX_CHARACTERS$}")
}
