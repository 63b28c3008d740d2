//! Recognizes the installers that answer `/` themselves, without a redirect.
//!
//! Only tags count, so an installed site stays open even if its text describes or quotes an installer.

/// The name of an element, and a part of its attributes.
type TagPattern = (&'static str, &'static str);

/// The tags of each installer. A page must have all of them.
const INSTALLERS: [&[TagPattern]; 5] = [
    // Gitea and Forgejo.
    &[("div", r#"class="page-content install"#), ("input", r#"name="db_type""#)],
    // Nextcloud with a form in HTML, and with a form that a script renders.
    &[("input", r#"name="install""#), ("input", r#"name="adminlogin""#)],
    &[("script", "/dist/core-install.js"), ("input", r#"id="initial-state-core-config""#)],
    // Matomo.
    &[("link", "index.php?module=Installation&")],
    // MediaWiki without its `LocalSettings.php`.
    &[("img", r#"alt="The MediaWiki logo""#), ("a", r#"mw-config/index.php""#)],
];

/// True if this HTML is the first page of a known installer.
pub(super) fn is_installer(html: &[u8]) -> bool {
    let html = String::from_utf8_lossy(html);
    let tags: Vec<(&str, &str)> =
        html.split('<').skip(1).filter_map(|rest| rest.split_once('>')?.0.split_once(char::is_whitespace)).collect();

    let has_tag = |&(element, part): &TagPattern| {
        tags.iter().any(|&(name, attributes)| name == element && attributes.contains(part))
    };
    INSTALLERS.iter().any(|patterns| patterns.iter().all(has_tag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installer_is_recognized_by_its_tags_but_not_where_it_is_quoted() {
        for html in [
            r#"<div role="main" class="page-content install"><input type="hidden" name="db_type">"#,
            r#"<input type="hidden" name="install"><input type="text" name="adminlogin">"#,
            r#"<script src="/dist/core-install.js?v=1"></script><input id="initial-state-core-config">"#,
            r#"<link rel="stylesheet" href="index.php?module=Installation&amp;action=getBaseCss"/>"#,
            r#"<img alt="The MediaWiki logo" /><a href="/mw-config/index.php">Begin</a>"#,
        ] {
            let quoted = format!("<pre class=\"html\">{}</pre>", html.replace('<', "&lt;"));

            assert!(is_installer(html.as_bytes()), "{html}");
            assert!(!is_installer(quoted.as_bytes()), "{html}");
        }
    }

    #[test]
    fn installed_site_with_similar_tags_is_not_an_installer() {
        for html in [
            r#"<title>Installation</title><a href="/install.php">Install</a>"#,
            r#"<input name="db_type"><input type="password" name="db_password">"#,
            r#"<script src="/dist/core-login.js"></script><input id="initial-state-core-config">"#,
            r#"<a href="/mw-config/index.php">How to upgrade a wiki</a>"#,
        ] {
            assert!(!is_installer(html.as_bytes()), "{html}");
        }
    }
}
