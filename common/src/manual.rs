//! The manual inside the program, which the console and `pm mcp` serve.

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
