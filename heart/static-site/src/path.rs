//! Decodes and checks the path of a request.

use common::text::join_or;
use common::url_path::{decode, encode};

/// The only name with a leading dot that is served: RFC 8615 reserves it for public files.
const WELL_KNOWN: &str = ".well-known";

/// The longest accepted path; the file system's own limit is 4,096.
const PATH_MAX_BYTES: usize = 2048;

/// The decoded path of a request: names below the root, none of them hidden.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RequestPath {
    /// Names without slashes; empty for the root.
    pub(super) names: Vec<String>,
    /// True if the path ends with a slash, so it refers to a directory.
    pub(super) is_directory: bool,
}

impl RequestPath {
    /// Parses the path of a request; `None` if it is never served.
    pub(super) fn parse(raw: &str) -> Option<Self> {
        if raw.len() > PATH_MAX_BYTES || !raw.starts_with('/') {
            return None;
        }

        let mut names = Vec::new();
        for part in raw.split('/').filter(|part| !part.is_empty()) {
            let name = decode(part)?;
            let is_hidden = name.starts_with('.') && name != WELL_KNOWN;
            if is_hidden || name.is_empty() || name.contains(['/', '\0']) {
                return None;
            }
            names.push(name);
        }
        Some(Self { is_directory: raw.ends_with('/'), names })
    }

    /// The names joined, relative to the root.
    pub(super) fn relative(&self) -> String {
        join_or(&self.names, "/", ".")
    }

    /// The URL path of this directory for a `Location` header.
    ///
    /// This is built from the names, not from the client's text, because `//host/` would lead to another server.
    pub(super) fn directory_location(&self) -> String {
        let mut location = String::from("/");
        for name in &self.names {
            location.push_str(&encode(name));
            location.push('/');
        }
        location
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_decoded_once() {
        let path = RequestPath::parse("/a%20b//c/").unwrap();
        assert_eq!(path.names, ["a b", "c"]);
        assert!(path.is_directory);
        assert_eq!(RequestPath::parse("/%2541").unwrap().names, ["%41"]);
    }

    #[test]
    fn path_traversal_and_hidden_files_are_refused() {
        for raw in [
            "/..",
            "/../x",
            "/a/../../x",
            "/%2e%2e/x",
            "/%2E./x",
            "/a%2f..%2fb",
            "/.git/config",
            "/a/.env",
            "/a%00b",
            "/%",
            "/%zz",
            "/%ff",
            "relative",
            "*",
            "/./a",
        ] {
            assert_eq!(RequestPath::parse(raw), None, "{raw}");
        }
        assert!(RequestPath::parse("/.well-known/security.txt").is_some());
    }

    #[test]
    fn a_redirect_stays_on_the_host() {
        let path = RequestPath::parse("//evil.example").unwrap();
        assert_eq!(path.directory_location(), "/evil.example/");
        let path = RequestPath::parse("/a%0d%0ab%20c").unwrap();
        assert_eq!(path.directory_location(), "/a%0D%0Ab%20c/");
    }
}
