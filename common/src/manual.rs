//! The manual inside the program, which the console and `pm mcp` serve.

use std::cmp::Reverse;

/// The words of a query that count.
const WORDS_MAX: usize = 20;

/// A section of a page, or the text before its first section.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Section {
    /// The path of the page.
    pub path: &'static str,
    /// The Markdown, beginning with the heading. Only the title of a page keeps its `#`.
    pub text: &'static str,
}

/// A section that was compared with a query. The fields are in the order that sorts the best section first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedSection {
    words_in_text: Reverse<usize>,
    /// The number of query words in the section's heading, plus the number in the page's path.
    words_in_title: Reverse<usize>,
    length: usize,
    section: Section,
}

/// The path in the repository and the contents of each file of the manual.
#[derive(Clone, Copy, Default)]
pub struct Manual(pub &'static [(&'static str, &'static [u8])]);

impl Manual {
    /// The paths and contents of the pages for users, with the README first.
    pub fn pages(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let is_for_users = |path: &str| path.ends_with(".md") && !path.starts_with("docs/development/");
        let mut pages: Vec<_> = self
            .0
            .iter()
            .filter(move |(path, _)| is_for_users(path))
            .filter_map(|(path, bytes)| Some((*path, str::from_utf8(bytes).ok()?)))
            .collect();
        pages.sort_unstable();
        pages.into_iter()
    }

    /// The sections that have any of these words. Those with the most come first.
    pub fn search(self, query: &str) -> Vec<Section> {
        let words: Vec<String> = query.split_whitespace().take(WORDS_MAX).map(str::to_lowercase).collect();
        let count = |text: &str| words.iter().filter(|word| text.contains(*word)).count();

        let mut ranked: Vec<_> = self
            .pages()
            .flat_map(|(path, page)| page.split("\n## ").map(move |text| Section { path, text }))
            .map(|section| {
                let lowercase = section.text.to_lowercase();
                let heading = lowercase.lines().next().unwrap_or_default();
                RankedSection {
                    words_in_text: Reverse(count(&lowercase)),
                    words_in_title: Reverse(count(section.path).saturating_add(count(heading))),
                    length: section.text.len(),
                    section,
                }
            })
            .filter(|ranked| ranked.words_in_text.0 > 0)
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|ranked| ranked.section).collect()
    }

    /// All pages for users as one text, for language models.
    pub fn text(self) -> String {
        self.pages().map(|(path, text)| format!("{text}\n(End of {path})\n\n")).collect()
    }

    /// The contents of a page or an image.
    pub fn file(self, path: &str) -> Option<&'static [u8]> {
        self.0.iter().find(|(file_path, _)| *file_path == path).map(|(_, bytes)| *bytes)
    }
}

crate::debug_fields!(Manual);
