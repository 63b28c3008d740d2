//! Paths in a container image.

/// The longest path in an image. With the name of a type, it must fit into the name of a directory.
pub(super) const PATH_MAX_BYTES: usize = 180;

/// Normalizes a path in an image; none for the root, and for a path that is relative, too long or has `..`.
pub fn absolute_path(text: &str) -> Option<String> {
    let names: Vec<&str> = text.strip_prefix('/')?.split('/').filter(|name| !["", "."].contains(name)).collect();
    let is_plain = text.len() <= PATH_MAX_BYTES && !text.contains(char::is_control) && !names.contains(&"..");
    (is_plain && !names.is_empty()).then(|| format!("/{}", names.join("/")))
}
