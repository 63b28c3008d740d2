//! Reads small files of an instance, for the decisions that their names do not settle.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use common::pattern::pattern;
use rustix::fs::OFlags;

use crate::sandbox::open_below;

/// The most bytes of a file that are read. Settings and `.gitignore` files are much smaller.
pub(super) const READ_MAX_BYTES: u64 = 64 << 10;

/// The beginning of a file below `root`; none if it cannot be read. This follows no link, and waits for no pipe.
pub(super) fn read_start(root: &Path, file: &Path) -> Option<Vec<u8>> {
    let root = File::open(root).ok()?;
    let file = open_below(&root, file, OFlags::NONBLOCK).ok()?;

    let mut content = Vec::new();
    file.take(READ_MAX_BYTES).read_to_end(&mut content).ok()?;
    Some(content)
}

/// True for an `index.php` that only keeps visitors from listing its directory.
pub(super) fn is_guard(root: &Path, file: &Path) -> bool {
    if !file.ends_with("index.php") {
        return false;
    }
    read_start(root, file).is_some_and(|content| only_refuses(&String::from_utf8_lossy(&content)))
}

/// True for an `index.html` whose few words only keep visitors from listing its directory. Applications write one into
/// each directory that they create.
pub(super) fn is_placeholder_page(root: &Path, file: &Path) -> bool {
    if !file.ends_with("index.htm") && !file.ends_with("index.html") {
        return false;
    }
    let refusal = pattern!(r"(?i)^\s*(not allowed|(403 )?forbidden|access denied)[.!]?\s*$");
    read_start(root, file).is_some_and(|content| refusal.is_match(&String::from_utf8_lossy(&content)))
}

/// True if a page has no PHP statements, except those that send headers or end the request.
fn only_refuses(page: &str) -> bool {
    let comment = pattern!(r"(?s)/\*.*?\*/|(//|#)[^\n]*");
    let refusal = pattern!(r"(?i)^\s*($|(header|http_response_code|exit|die)\b)");

    page.split("<?").skip(1).all(|block| {
        let code = block.split("?>").next().unwrap_or_default();
        let code = comment.replace_all(code.trim_start_matches("php"), "");
        code.split(';').all(|statement| refusal.is_match(statement))
    })
}

/// True for a PHP file in which an application stores a record: it begins with an array, or exits before its text.
pub(super) fn is_record_in_php(root: &Path, file: &Path) -> bool {
    let record = pattern!(r"(?i)^\s*<\?php\s+((return|\$\w+\s*=)\s*(array\s*\(|\[)|(exit|die)\b)");
    read_start(root, file).is_some_and(|content| record.is_match(&String::from_utf8_lossy(&content)))
}

/// True for code that asks for its own path. A kept file is a link, so such code would get another answer.
pub(super) fn uses_own_path(root: &Path, file: &Path) -> bool {
    read_start(root, file).is_some_and(|content| asks_for_own_path(&String::from_utf8_lossy(&content)))
}

fn asks_for_own_path(code: &str) -> bool {
    // WordPress defines this constant before it reads `wp-config.php`, so the file's own definition never runs.
    let code = pattern!(r"define\(\s*'ABSPATH',[^;]*;").replace_all(code, "");
    // A kept file has the same name as its link.
    let code = pattern!(r"(?i)\bbasename\s*\(\s*__file__\s*[,)]").replace_all(&code, "");
    pattern!(r"(?i)__dir__|__file__|__dirname|import\.meta").is_match(&code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_wordpress_do_not_ask_for_their_own_path() {
        let wordpress = "if (!defined('ABSPATH')) { define( 'ABSPATH', __DIR__ . '/' ); }";

        assert!(!asks_for_own_path(wordpress));
        assert!(asks_for_own_path(&format!("{wordpress} require __DIR__ . '/salts.php';")));
    }

    #[test]
    fn code_that_only_asks_for_its_name_does_not_ask_for_its_path() {
        assert!(!asks_for_own_path("if (basename($script) == basename( __FILE__ )) die();"));
        assert!(asks_for_own_path("$site = basename(dirname(__FILE__));"));
        assert!(asks_for_own_path("$site = basename(__DIR__);"));
    }

    #[test]
    fn page_that_does_anything_but_refuse_is_not_a_guard() {
        for (page, expected) in [
            ("", true),
            ("<?php // Silence is golden.", true),
            ("<h1>Forbidden</h1>", true),
            ("\u{feff}<?php\r\n/* A license;\r\n */\r\nheader('Location: ../');\r\nexit;\r\n?>", true),
            ("<?php require '../app.php';", false),
            ("<?php header('X: 1'); echo list_files();", false),
            ("<p><?= $name ?></p>", false),
        ] {
            assert_eq!(only_refuses(page), expected, "{page}");
        }
    }
}
