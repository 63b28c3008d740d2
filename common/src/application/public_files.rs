//! The files that a site publishes on purpose (`public_files`), by the paths of their URLs.

/// The key in a manifest, and of `pm set`.
pub const KEY: &str = "public_files";

/// The most paths of one instance type. Each is an argument of its web server.
pub const PATHS_MAX: usize = 64;

/// The stored form of a path: it begins with a slash, and ends with one only if it is the root.
pub fn normalize(path: &str) -> String {
    format!("/{}", path.trim_start_matches("./").trim_matches('/'))
}

/// True if the file at `path` is served although it has secrets or data. A directory does not count, because it would
/// also publish the dump that is saved there next year.
pub fn has_file(public_files: &[String], path: &str) -> bool {
    public_files.iter().any(|public| public == path)
}
