//! Tells code, settings, uploads and caches apart by their paths.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use common::application::keep::SQLITE_EXTENSIONS;

use super::record::SIDECAR_SUFFIXES;

/// Extensions of files that no build generates.
pub(super) const DOCUMENT_EXTENSIONS: [&str; 6] = ["pdf", "docx", "xlsx", "odt", "csv", "zip"];

/// Extensions of programs and their sources.
const CODE_EXTENSIONS: [&str; 20] = [
    "py", "rb", "php", "js", "cjs", "mjs", "jsx", "ts", "tsx", "go", "rs", "ex", "beam", "jar", "class", "dll", "so",
    "sh", "pl", "lua",
];

/// Directories that are usually meant for data.
pub(super) const DATA_DIRECTORIES: [&str; 7] = ["data", "files", "instance", "media", "storage", "upload", "uploads"];

/// Directories in which an application stores the files of its users.
const UPLOAD_DIRECTORIES: [&str; 5] = ["attachments", "avatars", "media", "upload", "uploads"];

/// Extensions of pictures and recordings.
const MEDIA_EXTENSIONS: [&str; 12] =
    ["avif", "gif", "heic", "jpeg", "jpg", "mov", "mp3", "mp4", "png", "svg", "webm", "webp"];

/// Extensions of the files in which applications store their records.
const RECORD_EXTENSIONS: [&str; 10] = ["dat", "db", "json", "jsonl", "md", "sqlite", "sqlite3", "txt", "yaml", "yml"];

/// Words besides "cache" in the names of caches, logs and sessions.
const TRANSIENT_WORDS: [&str; 16] = [
    "celerybeat",
    "clockwork",
    "compiled",
    "debug",
    "debugbar",
    "log",
    "logs",
    "nohup",
    "profiler",
    "sess",
    "session",
    "sessions",
    "temp",
    "thumbnails",
    "thumbs",
    "tmp",
];

/// Directories that applications add to their directory of uploads, for files that they can make again.
const TRANSIENT_IN_UPLOADS: [&str; 4] = ["temp", "thumbnails", "thumbs", "tmp"];

/// The fewest hexadecimal digits in a row that mark a name as a hash. MD5 has 32, and a time in nanoseconds has 19.
const HASH_MIN_DIGITS: usize = 20;

/// Directories of compiled templates whose names do not say so: those of Smarty and Laravel.
const TEMPLATE_CACHES: [&str; 2] = ["templates_c", "framework/views"];

/// Words in the names of settings, and of their directories.
const SETTINGS_WORDS: [&str; 7] =
    ["conf", "config", "configuration", "credentials", "env", "localsettings", "settings"];

/// Words in the names of the files by which an installer knows that it has run.
const INSTALLATION_WORDS: [&str; 3] = ["install", "installed", "setup"];

/// Directories into which an application's administrator installs code.
const ADD_ON_DIRECTORIES: [&str; 5] = ["addons", "extensions", "modules", "plugins", "themes"];

/// Files that mark the directory of PostgreSQL, MySQL, MongoDB or LevelDB.
const DATABASE_MARKERS: [&str; 4] = ["PG_VERSION", "ibdata1", "WiredTiger", "CURRENT"];

/// True for a file whose whole directory is a database.
pub(super) fn is_database_marker(file: &Path) -> bool {
    DATABASE_MARKERS.iter().any(|name| file.ends_with(name))
}

/// True for the name of a SQLite database, or of its journal.
pub(super) fn is_database(file: &Path) -> bool {
    let database = strip_sidecar_suffix(file);
    SQLITE_EXTENSIONS.iter().any(|extension| database.to_string_lossy().ends_with(extension))
}

pub(super) fn is_one_of(name: Option<&OsStr>, names: &[&str]) -> bool {
    name.is_some_and(|name| names.iter().any(|candidate| name.eq_ignore_ascii_case(candidate)))
}

/// The database that a journal belongs to; any other path is returned unchanged.
pub(super) fn strip_sidecar_suffix(path: &Path) -> PathBuf {
    let text = path.to_str().unwrap_or_default();
    let database = SIDECAR_SUFFIXES.iter().find_map(|suffix| text.strip_suffix(suffix));
    database.map_or_else(|| path.to_owned(), PathBuf::from)
}

pub(super) fn is_code(file: &Path) -> bool {
    is_one_of(file.extension(), &CODE_EXTENSIONS)
}

fn has_word(name: Option<&OsStr>, words: &[&str]) -> bool {
    let name = name.unwrap_or_default().to_string_lossy();
    name.split(|sign: char| !sign.is_ascii_alphabetic()).any(|word| is_one_of(Some(OsStr::new(word)), words))
}

fn has_transient_word(name: Option<&OsStr>) -> bool {
    let text = name.unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    text.contains("cache") || has_word(name, &TRANSIENT_WORDS)
}

fn directories_of(file: &Path) -> impl Iterator<Item = &Path> {
    file.ancestors().skip(1)
}

pub(super) fn is_upload_directory(directory: &Path) -> bool {
    is_one_of(directory.file_name(), &UPLOAD_DIRECTORIES)
}

pub(super) fn is_in_uploads(file: &Path) -> bool {
    directories_of(file).any(is_upload_directory)
}

pub(super) fn is_in_data_directory(file: &Path) -> bool {
    directories_of(file).any(|directory| is_one_of(directory.file_name(), &DATA_DIRECTORIES))
}

/// True for a directory of caches, logs or sessions, or for the hidden directory of a tool.
pub(super) fn is_transient_directory(directory: &Path) -> bool {
    // Users may choose the names below a directory of uploads, so only a few names count there.
    if is_in_uploads(directory) {
        let is_at_top = directory.parent().is_some_and(is_upload_directory);
        return is_at_top && is_one_of(directory.file_name(), &TRANSIENT_IN_UPLOADS);
    }

    let name = directory.file_name().unwrap_or_default();
    let is_hidden = name.as_encoded_bytes().starts_with(b".") && name != ".data";
    let has_templates = TEMPLATE_CACHES.iter().any(|cache| directory.ends_with(cache));
    is_hidden || has_templates || has_transient_word(Some(name))
}

/// True for a cache that is smaller than the pictures next to it, and so may be kept with them.
pub(super) fn is_thumbnail_directory(directory: &Path) -> bool {
    has_word(directory.file_name(), &["thumbnails", "thumbs"])
}

/// True for a cache, a log or a session.
pub(super) fn is_transient(file: &Path) -> bool {
    let has_transient_name = has_transient_word(file.file_name()) && !is_in_uploads(file) && !is_upload(file);
    has_transient_name || directories_of(file).any(is_transient_directory)
}

/// True for a file that is named after a hash, as the entries of caches are. Uploads often are too, but they have their
/// own formats, or no extension.
pub(super) fn may_be_cache_entry(file: &Path) -> bool {
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    let has_hash = name.split(|sign: char| !sign.is_ascii_hexdigit()).any(|digits| digits.len() >= HASH_MIN_DIGITS);
    has_hash && file.extension().is_some() && !is_upload(file) && !is_in_uploads(file)
}

/// True for a picture, a recording or a document.
pub(super) fn is_upload(file: &Path) -> bool {
    is_one_of(file.extension(), &MEDIA_EXTENSIONS) || is_one_of(file.extension(), &DOCUMENT_EXTENSIONS)
}

pub(super) fn has_records(file: &Path) -> bool {
    is_one_of(file.extension(), &RECORD_EXTENSIONS)
}

pub(super) fn is_settings(file: &Path) -> bool {
    let directory = file.parent().and_then(Path::file_name);
    has_word(file.file_name(), &SETTINGS_WORDS) || is_one_of(directory, &SETTINGS_WORDS)
}

/// True for a file such as `install.lock`. Without it, the installer would be public again.
pub(super) fn is_installation_marker(file: &Path) -> bool {
    let has_marker_format = file.extension().is_none() || is_one_of(file.extension(), &["done", "flag", "lock"]);
    has_marker_format && has_word(file.file_name(), &INSTALLATION_WORDS)
}

/// The directory of the plugin or theme that a file belongs to.
pub(super) fn add_on_of(file: &Path) -> Option<&Path> {
    let is_add_on = |directory: &&Path| is_one_of(directory.parent().and_then(Path::file_name), &ADD_ON_DIRECTORIES);
    directories_of(file).filter(is_add_on).last()
}
