//! The tool that searches and reads the manual.

use common::manual::Section;
use serde_json::{Value, json};

use crate::program::Program;

/// The sections that a search returns.
const SECTIONS_MAX: usize = 5;
/// The most text of a page or a section.
const TEXT_MAX_CHARACTERS: usize = 32_000;

pub(super) fn tool() -> Value {
    json!({
        "name": "manual",
        "description": "Search the manual of Paasmaker by keywords, or read a page by its path. \
                        An empty query lists the pages.",
        "inputSchema": { "type": "object", "properties": { "query": { "type": "string" } } },
        "annotations": { "readOnlyHint": true, "openWorldHint": false },
    })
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

    let sections = manual.search(query).into_iter().take(SECTIONS_MAX);
    let text: String = sections.map(|Section { path, text }| format!("From {path}:\n{text}\n\n")).collect();
    if text.is_empty() {
        return "The manual has none of these words.".to_owned();
    }
    format!("{text:.TEXT_MAX_CHARACTERS$}")
}
