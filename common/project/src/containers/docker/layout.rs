//! Translates the paths of an image to those of the package.

use common::launch::quoted;

use crate::draft::Draft;
use crate::evidence::dockerfile::FILE;
use crate::formats::dockerfile::Instruction;

/// Directories that can contain the package. Others belong to the node.
const ALLOWED_ROOTS: [&str; 5] = ["/app", "/home/", "/srv/", "/opt/", "/code"];

/// The directory of the package in the image and here, and the working directory for commands.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) image_root: String,
    pub(super) sandbox_root: String,
    /// The directory in the image.
    current: String,
}

impl Layout {
    pub(super) fn of(instructions: &[Instruction], draft: &mut Draft) -> Self {
        let mut layout = Self { image_root: String::new(), sandbox_root: String::new(), current: "/".to_owned() };
        let mut project_destination = None;
        for Instruction { name, rest, .. } in instructions {
            let mut words = rest.split_whitespace().filter(|word| !word.starts_with("--"));
            if name == "WORKDIR" {
                layout.change_dir(rest);
            } else if ["COPY", "ADD"].contains(&name.as_str())
                && words.next().is_some_and(|from| [".", "./"].contains(&from))
            {
                project_destination = project_destination.or_else(|| Some(layout.resolve(words.next_back()?)));
            }
        }

        let image_root = project_destination.unwrap_or_else(|| layout.current.clone());
        let is_allowed = ALLOWED_ROOTS.iter().any(|root| image_root.starts_with(root));
        let sandbox_root = if is_allowed { image_root.clone() } else { "/app".to_owned() };
        if !is_allowed {
            draft.notice(format!("{FILE}: the package is in /app here, not in {image_root}"));
        }

        draft.home = Some(sandbox_root.clone());
        Self { current: image_root.clone(), image_root, sandbox_root }
    }

    /// A path in the image, without a trailing slash.
    pub(super) fn resolve(&self, path: &str) -> String {
        let full_path = if path.starts_with('/') { path.to_owned() } else { format!("{}/{path}", self.current) };
        full_path.split('/').filter(|part| !["", "."].contains(part)).map(|part| format!("/{part}")).collect()
    }

    /// The path of a source file here.
    pub(super) fn package_path(&self, file: &str) -> String {
        format!("{}/{file}", self.sandbox_root)
    }

    pub(super) fn change_dir(&mut self, path: &str) {
        self.current = self.resolve(path);
    }

    /// Replaces the image's paths in `text` with the sandbox's paths. Only whole paths are replaced: `/src` does not
    /// match in `lib/src`.
    pub(super) fn rewrite_paths(&self, text: &str) -> String {
        if self.image_root == self.sandbox_root || self.image_root.len() < 2 {
            return text.to_owned();
        }

        let is_part = |character: char| character.is_ascii_alphanumeric() || "_-.".contains(character);
        let mut rewritten = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once(&self.image_root) {
            rewritten.push_str(before);
            let is_delimited =
                !before.ends_with(|character| is_part(character) || character == '/') && !after.starts_with(is_part);
            rewritten.push_str(if is_delimited { &self.sandbox_root } else { &self.image_root });
            rest = after;
        }
        rewritten + rest
    }

    /// The current working directory, unless it is the package's directory.
    pub(super) fn working_dir(&self) -> Option<String> {
        (self.current != self.image_root).then(|| self.rewrite_paths(&self.current))
    }

    /// A command that runs in its working directory.
    pub(super) fn in_working_dir(&self, command: &str) -> String {
        match self.working_dir() {
            Some(directory) => format!("(cd {} && {command})", quoted(&directory)),
            None => command.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_path_prefixes_are_rewritten() {
        let layout =
            Layout { image_root: "/src".to_owned(), sandbox_root: "/app".to_owned(), current: "/src/web".to_owned() };

        assert_eq!(layout.rewrite_paths("/src/a lib/src/b /srcs :/src"), "/app/a lib/src/b /srcs :/app");
        assert_eq!(layout.in_working_dir("x"), "(cd /app/web && x)");
        assert_eq!(layout.resolve("./a/"), "/src/web/a");
    }
}
