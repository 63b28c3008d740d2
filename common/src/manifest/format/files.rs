//! The keys `files` and `downloads`, which add files to the package before its build commands run, and `templates`.

use super::super::rule::{self, Rule, require};
use super::super::shape::{Key, List, Pairs, Shape, Table};

/// The most downloads: a program for each architecture, and its plugins.
const DOWNLOADS_MAX: usize = 32;

pub(super) static FILES: Pairs = Pairs {
    name: |path| {
        if is_inside_package(path) && !path.ends_with('/') {
            Ok(())
        } else {
            Err("is not the path of a file in the package")
        }
    },
    value: &rule::VARIABLE,
};

pub(super) static TEMPLATES: Pairs = Pairs {
    name: |path| {
        (FILES.name)(path.strip_prefix("/tmp/").unwrap_or(path))
            .or(Err("is not the path of a file in the package or below /tmp"))
    },
    value: &rule::VARIABLE,
};

pub(super) static DOWNLOADS: List = List::new(Shape::Map(&DOWNLOAD), 0..=DOWNLOADS_MAX);

static DOWNLOAD: Table = Table(&[
    Key::required("url", "The address of the file.", Shape::Text(&URL)),
    Key::required("sha256", "Its checksum. The build fails if the file has another.", Shape::Text(&CHECKSUM)),
    Key::required(
        "to",
        "Its path in the package. If that ends with a slash, a tar archive is unpacked there.",
        Shape::Text(&PATH),
    ),
    Key::optional("architecture", "Only nodes with this processor download it.", Shape::Text(&ARCHITECTURE)),
]);

static URL: Rule = Rule::new("an address that begins with https:// or http://", |text| {
    let is_http = text.starts_with("https://") || text.starts_with("http://");
    require(is_http && !text.contains(char::is_whitespace))
});

static CHECKSUM: Rule = Rule {
    expected: "a SHA-256 checksum of 64 hexadecimal digits",
    check: |text| require(text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())),
    pattern: Some("^[0-9A-Fa-f]{64}$"),
};

static PATH: Rule = Rule::new("a path in the package, without `..`", |text| require(is_inside_package(text)));

static ARCHITECTURE: Rule = Rule {
    expected: "x86_64 or aarch64",
    check: |text| require(["x86_64", "aarch64"].contains(&text)),
    pattern: Some("^(x86_64|aarch64)$"),
};

fn is_inside_package(path: &str) -> bool {
    !path.is_empty()
        && !path.starts_with('/')
        && !path.contains(char::is_control)
        && path.split('/').all(|name| name != "..")
}
