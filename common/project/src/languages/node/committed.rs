//! Finds the result of a JavaScript build that is committed to the project's repository.

use common::pattern::pattern;

use super::FILE;
use crate::source::Source;

/// The directories that bundlers write to by default.
const DEFAULT_OUTPUTS: [&str; 3] = ["dist", "build", "out"];
/// The files by which a directory with any name is known to be a bundler's result.
const ENTRY_FILES: [&str; 3] = ["index.html", "manifest.json", ".vite/manifest.json"];

/// The committed file or directory that the build in `directory` writes, relative to the project.
pub(super) fn committed_result(source: &Source<'_>, directory: &str) -> Option<String> {
    let settings = pattern!(r"^(vite|vue|webpack)\.config\.\w+$");
    let prefix = format!("{directory}/");
    let files =
        source.find(|path| path.strip_prefix(&prefix).is_some_and(|name| name == FILE || settings.is_match(name)));
    let text: String = files.filter_map(|path| source.text(path)).collect();

    let output = pattern!(
        r#"(?:\b(?:outDir|outputDir|output: *\{\s*path): *(?:[\w.]+\((?:__dirname, *)?)?['"]| (?:-o|--output|--out(?i:dir|file))[ =])([\w.][\w./-]*)"#
    );
    let mut outputs: Vec<&str> = output.captures_iter(&text).filter_map(|named| Some(named.get(1)?.as_str())).collect();
    if outputs.is_empty() {
        outputs.extend(DEFAULT_OUTPUTS);
    }

    outputs.into_iter().filter_map(|output| resolve(directory, output)).find(|path| is_committed(source, path))
}

/// The path in the project; none if it is outside, or if it contains the build's own sources.
fn resolve(directory: &str, relative: &str) -> Option<String> {
    let mut names = Vec::from_iter(directory.split('/'));
    for name in relative.split('/').filter(|name| !["", "."].contains(name)) {
        if name == ".." {
            names.pop()?;
        } else {
            names.push(name);
        }
    }

    let path = names.join("/");
    let has_sources = path.is_empty() || format!("{directory}/").starts_with(&format!("{path}/"));
    (!has_sources).then_some(path)
}

/// True if git tracks a result at this path. A directory such as `build` or `static` may hold only sources.
fn is_committed(source: &Source<'_>, path: &str) -> bool {
    let asset = pattern!(r"\.(css|m?js)$");
    if asset.is_match(path) {
        return (source.is_tracked)(path);
    }

    let prefix = format!("{path}/");
    let is_only_for_results = pattern!(r"(^|/)(dist|bundles)(/|$)").is_match(path);
    let first_asset = source.find(|file| file.starts_with(&prefix) && asset.is_match(file)).next();
    if is_only_for_results && first_asset.is_some_and(|file| (source.is_tracked)(file)) {
        return true;
    }

    ENTRY_FILES.iter().any(|name| (source.is_tracked)(&format!("{prefix}{name}")))
}
