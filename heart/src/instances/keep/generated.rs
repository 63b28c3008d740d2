//! Recognizes the files that programs can make again: caches, build output, and the system of an image.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use super::names::{DATA_DIRECTORIES, DOCUMENT_EXTENSIONS, is_database, is_one_of};
use crate::machine::directories::WorkDirectory;

/// Caches: directories whose files programs can make again.
const CACHE_DIRECTORIES: [&str; 15] = [
    "__pycache__",
    "node_modules",
    "cache",
    "caches",
    ".bundle",
    ".composer",
    ".gunicorn",
    ".next",
    ".npm",
    ".nuxt",
    ".pki",
    ".svelte-kit",
    ".turbo",
    ".vite",
    ".venv",
];

/// Extensions of files that programs can make again.
const DISPOSABLE_FILES: [&str; 6] = ["pyc", "log", "pid", "lock", "tmp", "cache"];

/// Indexes of static files that frameworks write at each start.
const GENERATED_INDEXES: [&str; 4] =
    ["staticfiles.json", "webpack-stats.json", "mix-manifest.json", "cache_manifest.json"];

/// Directories that compilers, bundlers and Django's `collectstatic` fill.
const BUILD_OUTPUT: [&str; 11] = [
    "_build",
    "_site",
    "admin/css",
    "admin/img",
    "admin/js",
    "build",
    "collected-static",
    "dist",
    "static/rest_framework",
    "staticfiles",
    ".output",
];

/// Extensions of the files that compilers and bundlers generate.
const GENERATED_FILES: [&str; 7] = ["js", "cjs", "mjs", "ts", "css", "map", "tsbuildinfo"];

/// Directories of an image that belong to its system.
const SYSTEM_DIRECTORIES: [&str; 19] = [
    "bin",
    "dev",
    "etc",
    "lib",
    "run",
    "sbin",
    "tmp",
    "usr/bin",
    "usr/lib",
    "usr/local/bin",
    "usr/local/etc",
    "usr/local/lib",
    "usr/sbin",
    "var/lib/apt",
    "var/lib/dpkg",
    "var/lock",
    "var/log",
    "var/run",
    "var/tmp",
];

/// True for a directory of an image's system, or one whose files programs can make again.
pub(super) fn is_disposable(directory: &WorkDirectory, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_ascii_lowercase();
    let is_hidden_cache = name.as_bytes().starts_with(b".") && name.as_bytes().ends_with(b"cache");
    let is_system_directory = || directory.has_image() && is_one_of(Some(path.as_os_str()), &SYSTEM_DIRECTORIES);
    is_one_of(path.file_name(), &CACHE_DIRECTORIES) || is_hidden_cache || is_system_directory()
}

pub(super) fn is_build_output(directory: &Path) -> bool {
    BUILD_OUTPUT.iter().any(|name| directory.ends_with(name))
}

/// True for a file that a program can make again. Some store uploads or a database next to their compiled code.
pub(super) fn is_generated(file: &Path) -> bool {
    let is_below = |names: &[&str]| file.iter().any(|name| is_one_of(Some(name), names));
    let is_disposable_file = is_one_of(file.extension(), &DISPOSABLE_FILES) || is_one_of(file.file_name(), &["pid"]);
    let is_rotated_log = is_one_of(file.with_extension("").extension(), &["log"]);
    if is_disposable_file || is_rotated_log || is_one_of(file.file_name(), &GENERATED_INDEXES) {
        return true;
    }

    // A user's changes to a translation are in the `.po` file next to it.
    let is_compiled_translation = is_one_of(file.extension(), &["mo"]) && is_below(&["lc_messages"]);
    if is_compiled_translation {
        return true;
    }

    let is_code = is_one_of(file.extension(), &GENERATED_FILES);
    if file.ancestors().any(is_build_output) && !is_one_of(file.extension(), &DOCUMENT_EXTENSIONS) {
        let is_data = is_database(file) || is_below(&["data", "files", "upload", "uploads"]);
        return is_code || !is_data;
    }

    is_code && !is_below(&DATA_DIRECTORIES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_caches_are_not_data() {
        let root = tempfile::tempdir().unwrap();
        let directory = WorkDirectory::at(root.path().to_owned());

        for path in [".cache", "static/.webassets-cache", ".Mypy_Cache"] {
            assert!(is_disposable(&directory, Path::new(path)), "{path}");
        }
        for path in ["geocache", ".data"] {
            assert!(!is_disposable(&directory, Path::new(path)), "{path}");
        }
    }

    #[test]
    fn translations_that_are_compiled_at_each_start_are_not_data() {
        assert!(is_generated(Path::new("app/translations/es/LC_MESSAGES/messages.mo")));

        for file in ["app/translations/es/LC_MESSAGES/messages.po", "uploads/engine.mo"] {
            assert!(!is_generated(Path::new(file)), "{file}");
        }
    }

    #[test]
    fn build_output_is_not_data_but_uploads_next_to_it_are() {
        for file in [
            "dist/files/files.module.js",
            "staticfiles/logo.png",
            "static/staticfiles.json",
            "collected-static/css/styles.css.gz",
            "static/admin/img/search.svg",
            "public/bundle.css",
        ] {
            assert!(is_generated(Path::new(file)), "{file}");
        }
        for file in ["dist/uploads/a.jpg", "dist/a.db-wal", "uploads/a.js", "db.json", "public/assets/avatars/1.jpg"] {
            assert!(!is_generated(Path::new(file)), "{file}");
        }
    }
}
