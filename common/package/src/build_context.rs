//! Finds the files of a source that a Dockerfile names, and the files that its build would see.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::rules::{Rules, Verdict};

/// The directory from which a Dockerfile is built. Paths are relative to the source.
#[derive(Debug)]
pub struct BuildContext {
    source: PathBuf,
    directory: PathBuf,
    dockerignore: Rules,
    /// The Dockerfile, its ignore file, and the paths that it names.
    pub named: BTreeSet<PathBuf>,
}

impl BuildContext {
    /// Finds the `patterns` of a Dockerfile's `COPY` and `ADD` in `directory`. The build reports what is missing.
    pub fn read(source: &Path, directory: &str, dockerfile: &str, patterns: &[String]) -> Self {
        let mut ignore_file = clean(&format!("{dockerfile}.dockerignore"));
        if !source.join(&ignore_file).exists() {
            ignore_file = clean(directory).join(".dockerignore");
        }
        // The ignore file is optional. If it exists and cannot be read, packing it fails, and names it.
        let bytes = fs::read(source.join(&ignore_file)).unwrap_or_default();
        // Docker accepts any bytes, so a comment in another encoding must not cancel the patterns.
        let text = common::text::decode_lossy(&bytes);

        let mut context = Self {
            source: source.canonicalize().unwrap_or_else(|_| source.to_owned()),
            directory: clean(directory),
            dockerignore: rules(&clean(directory), &to_gitignore(&text)),
            named: BTreeSet::new(),
        };

        let paths: Vec<PathBuf> =
            patterns.iter().flat_map(|pattern| context.expand(pattern)).filter(|path| context.contains(path)).collect();
        for path in paths.into_iter().chain([clean(dockerfile), ignore_file]) {
            // Docker follows the links in a named path.
            if let Ok(target) = source.join(&path).canonicalize()
                && let Ok(target) = target.strip_prefix(&context.source)
            {
                context.named.extend([path, target.to_owned()]);
            }
        }

        context
    }

    /// True if a path is in the directory, and `.dockerignore` does not exclude it.
    pub fn contains(&self, path: &Path) -> bool {
        let is_directory = self.source.join(path).is_dir();
        let is_excluded = self.dockerignore.verdict(path, is_directory) == Verdict::Ignored;
        path == self.directory || (path.starts_with(&self.directory) && !is_excluded)
    }

    /// The existing paths that match a pattern.
    fn expand(&self, pattern: &str) -> Vec<PathBuf> {
        let has_wildcard = pattern.contains(['*', '?']);
        let mut pattern = clean(pattern);
        // `*.json` and `.env*` would bring in the secrets at the top of a project.
        if has_wildcard && pattern.iter().count() == 1 {
            return Vec::new();
        }

        // `src/*` names only `src`, so that it does not bring in `src/.env`.
        while ["*", "**", "*.*", ".*"].iter().any(|wildcard| pattern.ends_with(wildcard)) {
            pattern.pop();
        }

        let mut paths = vec![self.directory.clone()];
        for name in &pattern {
            for parent in std::mem::take(&mut paths) {
                let glob = rules(&parent, &format!("/{}", name.display()));
                let children = self
                    .source
                    .join(&parent)
                    .read_dir()
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|entry| parent.join(entry.file_name()));
                paths.extend(children.filter(|path| glob.verdict(path, false) == Verdict::Ignored));
            }
        }

        paths
    }
}

/// Makes a path relative, and resolves `.` and `..`. As in Docker, `..` stops at the top.
fn clean(path: &str) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for name in path.split('/') {
        if name == ".." {
            cleaned.pop();
        } else if !matches!(name, "" | ".") {
            cleaned.push(name);
        }
    }
    cleaned
}

/// Compiles the valid patterns.
fn rules(directory: &Path, patterns: &str) -> Rules {
    let mut rules = Rules::default();
    // The build reports invalid patterns.
    rules.add(directory, patterns.as_bytes()).ok();
    rules
}

/// Translates a `.dockerignore`, whose patterns start at the top, and whose exceptions reach into excluded directories.
fn to_gitignore(dockerignore: &str) -> String {
    let mut lines = Vec::new();
    for line in dockerignore.lines().map(str::trim) {
        let (sign, pattern) = line.split_at(usize::from(line.starts_with('!')));
        let pattern = clean(pattern.trim());
        let mut paths = pattern.ancestors().filter(|path| path.parent().is_some());
        lines.extend(paths.next().map(|path| format!("{sign}/{0}\n{sign}/{0}/**", path.display())));
        if sign == "!" {
            lines.extend(paths.map(|parent| format!("!/{}/", parent.display())));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::{Contents, Exemptions};

    const IGNORED: [&str; 6] = [".env", "dist/.env", "dist/page", "src/.env", "target/a.jar", "target/b.txt"];

    /// A source with these files, and with the ignored files in `web`.
    fn source(files: &[(&str, &str)]) -> tempfile::TempDir {
        let source = tempfile::tempdir().unwrap();
        let empty_files = IGNORED.map(|path| (path, ""));
        for (path, text) in empty_files.iter().chain(files) {
            let path = source.path().join("web").join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        fs::write(source.path().join(".gitignore"), ".env\ndist\ntarget/\n*ocker*").unwrap();
        source
    }

    fn list(source: &Path, pattern: &str) -> Contents {
        let context = BuildContext::read(source, "./web", "web/Dockerfile", &[pattern.to_owned()]);
        let exemptions = Exemptions { named: context.named, ..Exemptions::default() };
        Contents::from_project(source, &exemptions).unwrap()
    }

    fn packed(contents: &Contents) -> String {
        IGNORED.into_iter().filter(|path| contents.has(&Path::new("web").join(path))).collect::<Vec<_>>().join(" ")
    }

    /// D8
    #[test]
    fn ignored_files_are_packed_only_if_they_are_named() {
        let source = source(&[]);
        symlink("dist/page", source.path().join("web/link")).unwrap();

        for (pattern, expected) in [
            (".", ""),
            ("*", ""),
            (".env*", ""),
            ("src", ""),
            ("src/*", ""),
            ("<<dist", ""),
            ("https://example.com/dist", ""),
            ("../web/dist", ""),
            ("./dist/", "dist/.env dist/page"),
            ("/dist/*", "dist/.env dist/page"),
            ("target/*.jar", "target/a.jar"),
            (".env", ".env"),
            ("link", "dist/page"),
        ] {
            assert_eq!(packed(&list(source.path(), pattern)), expected, "{pattern}");
        }
    }

    #[test]
    fn named_directory_is_packed_if_all_its_entries_are_ignored() {
        let source = source(&[("src/.gitignore", "*")]);

        assert_eq!(packed(&list(source.path(), "src")), "src/.env");
    }

    /// D8
    #[test]
    fn pmignore_applies_to_named_paths_and_is_not_reported() {
        let source = source(&[(".pmignore", ".env")]);

        let contents = list(source.path(), "dist");

        assert_eq!(packed(&contents), "dist/page");
        assert_eq!(contents.hidden_by_gitignore(), [PathBuf::from("web/target")]);
    }

    /// D8
    #[test]
    fn ignored_dockerfile_and_dockerignore_are_packed_and_apply() {
        let source = source(&[("Dockerfile", ""), (".dockerignore", "*\n\n!./target/*.jar\n")]);

        let contents = list(source.path(), ".env");

        assert!(contents.has(Path::new("web/Dockerfile")));
        assert!(contents.has(Path::new("web/.dockerignore")));
        assert_eq!(packed(&contents), "");
        assert!(list(source.path(), "target").has(Path::new("web/target/a.jar")));
    }

    /// E4
    #[test]
    fn dockerignore_in_latin_1_or_with_a_byte_order_mark_still_applies() {
        let source = source(&[]);

        for bytes in [&b"# Schl\xfcssel\r\n.env\r\n"[..], b"\xef\xbb\xbf.env\n"] {
            fs::write(source.path().join("web/.dockerignore"), bytes).unwrap();
            assert_eq!(packed(&list(source.path(), ".env")), "", "{bytes:?}");
        }
    }
}
