//! Names the `.htaccess` files of subdirectories that send requests to a PHP script, which the PHP server does not do.

use std::collections::BTreeSet;

use common::pattern::pattern;

use super::NAMED_MAX;
use crate::draft::Draft;
use crate::languages::static_site::SITES;
use crate::source::Source;

pub(super) fn name_nested(source: &Source<'_>, draft: &mut Draft) {
    let rewrite = pattern!(r"(?im)^[ \t]*RewriteRule[ \t]+\S+[ \t]+(\S*\.php)");
    let scripts = source.find(|path| path.ends_with(".php") && !path.starts_with("vendor/"));
    let directories: BTreeSet<&str> = scripts.filter_map(|path| Some(path.rsplit_once('/')?.0)).collect();

    let mut files = Vec::new();
    for directory in directories {
        let file = format!("{directory}/.htaccess");
        let Some(text) = (source.read)(&file) else { continue };

        // The `index.php` of a document root gets the requests for missing files anyway.
        let may_be_root = ["public", "public_html", "web", "webroot", "www", "htdocs", "html"].contains(&directory);
        let is_followed = |script: &str| script == "/index.php" || (may_be_root && script.ends_with("index.php"));
        if rewrite.captures_iter(&text).filter_map(|rule| rule.get(1)).any(|script| !is_followed(script.as_str())) {
            files.push(file);
        }
    }

    if files.is_empty() {
        return;
    }
    let rest = if files.len() > NAMED_MAX { " and other files" } else { "" };
    files.truncate(NAMED_MAX);
    draft.warn(format!("the rewrites to PHP scripts in {}{rest} are not followed: {SITES}", files.join(", ")));
}
