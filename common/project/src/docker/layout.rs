//! Translates the paths of an image to those of the package.

use common::launch::quoted;

use super::super::draft::Draft;
use super::{FILE, Instruction};

/// Directories that can contain the package. Others belong to the node.
const PLACES: [&str; 5] = ["/app", "/home/", "/srv/", "/opt/", "/code"];

/// The directory of the package in the image and here, and the working directory for commands.
#[derive(Debug)]
pub(super) struct Layout {
    there: String,
    pub(super) here: String,
    /// The directory in the image.
    current: String,
}

impl Layout {
    pub(super) fn of(instructions: &[Instruction], draft: &mut Draft) -> Self {
        let mut layout = Self {
            there: String::new(),
            here: String::new(),
            current: "/".to_owned(),
        };
        let mut whole = None;
        for Instruction { name, rest, .. } in instructions {
            let mut words = rest
                .split_whitespace()
                .filter(|word| !word.starts_with("--"));
            if name == "WORKDIR" {
                layout.go_to(rest);
            } else if ["COPY", "ADD"].contains(&name.as_str())
                && words.next().is_some_and(|from| [".", "./"].contains(&from))
            {
                whole = whole.or_else(|| Some(layout.resolve(words.next_back()?)));
            }
        }
        let there = whole.unwrap_or_else(|| layout.current.clone());
        let is_possible = PLACES.iter().any(|possible| there.starts_with(possible));
        let here = if is_possible {
            there.clone()
        } else {
            "/app".to_owned()
        };
        if !is_possible {
            draft.notice(format!(
                "{FILE}: the package is in /app here, not in {there}"
            ));
        }
        draft.home = Some(here.clone());
        Self {
            current: there.clone(),
            there,
            here,
        }
    }

    /// A path in the image, without a trailing slash.
    pub(super) fn resolve(&self, path: &str) -> String {
        let whole = match path.starts_with('/') {
            true => path.to_owned(),
            false => format!("{}/{path}", self.current),
        };
        let parts = whole.split('/').filter(|part| !["", "."].contains(part));
        parts.map(|part| format!("/{part}")).collect()
    }

    /// The path of a source file here.
    pub(super) fn package_path(&self, file: &str) -> String {
        format!("{}/{file}", self.here)
    }

    pub(super) fn go_to(&mut self, path: &str) {
        self.current = self.resolve(path);
    }

    /// Replaces the image's paths in a text with those used here. Only whole paths are replaced: `/src` is not part of
    /// `lib/src`.
    pub(super) fn moved(&self, text: &str) -> String {
        if self.there == self.here || self.there.len() < 2 {
            return text.to_owned();
        }
        let is_part = |one: char| one.is_ascii_alphanumeric() || "_-.".contains(one);
        let mut moved = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once(&self.there) {
            moved.push_str(before);
            let is_whole =
                !before.ends_with(|one| is_part(one) || one == '/') && !after.starts_with(is_part);
            moved.push_str(if is_whole { &self.here } else { &self.there });
            rest = after;
        }
        moved + rest
    }

    /// The current working directory, unless it is that of the package.
    pub(super) fn place(&self) -> Option<String> {
        (self.current != self.there).then(|| self.moved(&self.current))
    }

    /// A command that runs in its working directory.
    pub(super) fn inside(&self, command: &str) -> String {
        match self.place() {
            Some(place) => format!("(cd {} && {command})", quoted(&place)),
            None => command.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_paths_are_moved() {
        let layout = Layout {
            there: "/src".to_owned(),
            here: "/app".to_owned(),
            current: "/src/web".to_owned(),
        };

        assert_eq!(
            layout.moved("/src/a lib/src/b /srcs :/src"),
            "/app/a lib/src/b /srcs :/app"
        );
        assert_eq!(layout.inside("x"), "(cd /app/web && x)");
        assert_eq!(layout.resolve("./a/"), "/src/web/a");
    }
}
