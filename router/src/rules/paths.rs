//! Paths that are routed to another instance type.

/// True if a path has `..` in any spelling that a server might resolve, and so could leave its prefix.
pub(crate) fn has_traversal(path: &str) -> bool {
    let path = path.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/").replace("%5c", "/");
    // Tomcat ignores what follows a semicolon.
    path.split(['/', '\\', ';']).any(|name| name == "..")
}

/// A path and its query without `prefix`, and otherwise byte for byte.
pub(crate) fn strip(target: &[u8], prefix: &str) -> Vec<u8> {
    let rest = target.strip_prefix(prefix.as_bytes()).unwrap_or(target);
    [b"/", rest.strip_prefix(b"/").unwrap_or(rest)].concat()
}
