//! `_redirects` and `_headers`, the files with a site's redirects, headers and passwords. Many sites have them,
//! because Netlify and Cloudflare Pages read them too.
//!
//! ```text
//! /old/*      /new/:splat   301        /assets/*
//! /*          /index.html   200          Cache-Control: max-age=31536000, immutable
//! ```

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::rules::redirect::Redirect;
use common::url_path::PathPattern;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, EXPIRES};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

/// These files are never served.
pub(super) const FILES: [&str; 2] = [REDIRECTS, HEADERS];
pub(super) const REDIRECTS: &str = "_redirects";
pub(super) const HEADERS: &str = "_headers";
/// The name of lines with passwords.
const LOGIN: &str = "basic-auth";
/// The limit for redirects, and for blocks of headers. Every request checks all of them.
const RULES_MAX: usize = 2000;

/// The rules of a site.
#[derive(Debug, Default)]
pub(super) struct Rules {
    redirects: Vec<Redirect>,
    headers: Vec<(PathPattern, Block)>,
}

/// What to do with a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RuleOutcome {
    /// Redirect the client.
    Redirect(StatusCode, String),
    /// Answer with this file.
    File(StatusCode, String),
}

impl Rules {
    /// Parses both files. Invalid lines are logged.
    pub(super) fn read(redirects: &str, headers: &str) -> Self {
        let mut rules = Self::default();
        for (number, line) in (1..).zip(redirects.lines()) {
            match Redirect::parse(line) {
                Ok(None) => {}
                Ok(Some(redirect)) if rules.redirects.len() < RULES_MAX => {
                    rules.redirects.push(redirect);
                }
                Ok(_) => log(REDIRECTS, number, "exceeds the allowed number of redirects"),
                Err(reason) => log(REDIRECTS, number, reason),
            }
        }

        rules.read_headers(headers);
        rules
    }

    fn read_headers(&mut self, text: &str) {
        // Passwords before the first path apply to all files.
        self.headers.push((PathPattern::of("/*"), Block::default()));
        for (number, line) in (1..).zip(text.lines()) {
            let text = line.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }

            if let Some(BlockStart { path, is_for_this_host }) = block_start(line) {
                let applies_headers = is_for_this_host && self.headers.len() <= RULES_MAX;
                if !applies_headers {
                    log(HEADERS, number, "is for another host, or exceeds the allowed number of paths");
                }
                let block = Block { applies_headers, ..Block::default() };
                self.headers.push((PathPattern::of(path), block));
            } else if let Some((_, block)) = self.headers.last_mut()
                && !block.add(text)
            {
                let reason = "is not a header such as `Cache-Control: no-cache`";
                log(HEADERS, number, reason);
            }
        }

        self.headers.retain(|(_, block)| block.logins.is_some() || !block.headers.is_empty());
    }

    /// True if anything needs a password.
    pub(super) fn has_logins(&self) -> bool {
        self.headers.iter().any(|(_, block)| block.logins.is_some())
    }

    /// True if the path needs no password, or if the request has a valid password.
    pub(super) fn authorizes(&self, names: &[String], headers: &HeaderMap) -> bool {
        let credentials = headers
            .get(AUTHORIZATION)
            .and_then(|value| value.to_str().ok())
            .and_then(|value| value.strip_prefix("Basic "));
        let is_given = |login: &String| {
            credentials.is_some_and(|given| verify_slices_are_equal(given.as_bytes(), login.as_bytes()).is_ok())
        };

        self.headers
            .iter()
            .filter(|(path, _)| path.find(names).is_some())
            .filter_map(|(_, block)| block.logins.as_ref())
            .all(|logins| logins.iter().any(is_given))
    }

    /// The redirect for a path. `has_file` says whether there is a file at this path.
    pub(super) fn outcome(&self, names: &[String], has_file: bool) -> Option<RuleOutcome> {
        self.redirects.iter().find_map(|redirect| {
            if has_file && !redirect.is_forced {
                return None;
            }
            let to = redirect.target(names)?;
            let status = StatusCode::from_u16(redirect.status).ok()?;
            Some(if redirect.is_redirect() { RuleOutcome::Redirect(status, to) } else { RuleOutcome::File(status, to) })
        })
    }

    /// Adds the headers for a file. This uses the path of the file, not of the request: if an asset is missing, a
    /// single-page application's main page may be the response, and must not be cached for a year under the asset's
    /// name.
    pub(super) fn add_headers(&self, file: &str, headers: &mut HeaderMap) {
        let page = file.strip_suffix(".html").unwrap_or(file);
        let directory = page.strip_suffix("index").filter(|parent| parent.is_empty() || parent.ends_with('/'));
        let urls = [file, page, directory.unwrap_or(file)]
            .map(|url| url.split_terminator('/').map(str::to_owned).collect::<Vec<_>>());
        let blocks = self.headers.iter().filter(|(path, _)| urls.iter().any(|names| path.find(names).is_some()));

        let mut added = HeaderMap::new();
        for (_, block) in blocks {
            for (name, value) in &block.headers {
                added.append(name.clone(), value.clone());
            }
        }
        // The site's headers replace ours, but not each other.
        headers.extend(added);
    }

    /// Adds the headers for the URL of a request, whichever file or script has answered it. Headers that describe a
    /// certain file, or let it be cached, are left out, because the response may be another file than the URL names.
    pub(super) fn add_headers_of_url(&self, names: &[String], headers: &mut HeaderMap) {
        let blocks = self.headers.iter().filter(|(path, _)| path.find(names).is_some());
        for (name, value) in blocks.flat_map(|(_, block)| &block.headers) {
            let allows_caching = name == CACHE_CONTROL
                && value.to_str().is_ok_and(|text| text.contains("age=") || text.contains("immutable"));
            let describes_file = allows_caching || [CONTENT_TYPE, CONTENT_ENCODING, EXPIRES].contains(name);
            if !describes_file && headers.get_all(name).iter().all(|existing| existing != value) {
                headers.append(name.clone(), value.clone());
            }
        }
    }
}

/// The headers and passwords for a path.
#[derive(Debug, Default)]
struct Block {
    /// False if only the passwords apply, because protected files must not become public.
    applies_headers: bool,
    headers: HeaderMap,
    /// The accepted logins, encoded as in requests; none if no password is needed.
    logins: Option<Vec<String>>,
}

impl Block {
    /// Adds a line. Returns false if it is invalid.
    fn add(&mut self, line: &str) -> bool {
        if is_login(line) {
            // If the line contains no valid login, all access is denied, because the files are meant to be protected.
            let credentials = line.split_once(':').map_or("", |(_, credentials)| credentials);
            let credentials = credentials.split_whitespace().filter(|login| login.contains(':'));
            let logins = self.logins.get_or_insert_default();
            let earlier_count = logins.len();
            logins.extend(credentials.map(|login| STANDARD.encode(login)));
            return logins.len() > earlier_count;
        }

        let Some((name, value)) = header(line) else { return false };
        if self.applies_headers {
            self.headers.append(name, value);
        }
        true
    }
}

fn is_login(line: &str) -> bool {
    line.get(..LOGIN.len()).is_some_and(|name| name.eq_ignore_ascii_case(LOGIN))
}

/// The first line of a block.
struct BlockStart<'a> {
    path: &'a str,
    /// False if the line is a whole URL, which other platforms accept too.
    is_for_this_host: bool,
}

/// Parses a line that begins a block; none for any other line.
fn block_start(line: &str) -> Option<BlockStart<'_>> {
    let text = line.trim();
    let is_scheme = |scheme: &str| scheme.chars().all(|character| character.is_ascii_alphabetic());
    if let Some((scheme, address)) = text.split_once("://")
        && is_scheme(scheme)
    {
        let path = address.find('/').and_then(|start| address.get(start..));
        return Some(BlockStart { path: path.unwrap_or("/*"), is_for_this_host: false });
    }

    let is_indented = line.starts_with([' ', '\t']);
    let is_path_without_slash = !is_indented && !text.contains(':') && !is_login(text);
    let is_path = text.starts_with('/') || is_path_without_slash;
    is_path.then_some(BlockStart { path: text, is_for_this_host: true })
}

fn log(file: &str, number: usize, reason: &str) {
    super::log(&format!("paasmaker: ignored {file}:{number}: it {reason}"));
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    let name = HeaderName::from_bytes(name.trim().as_bytes()).ok()?;
    // The server itself controls how the response is transferred.
    let is_reserved = ["content-length", "transfer-encoding", "connection"].contains(&name.as_str());
    let value = HeaderValue::from_str(value.trim()).ok()?;
    (!is_reserved).then_some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(rules: &str, path: &str, has_file: bool) -> Option<RuleOutcome> {
        let names: Vec<String> = path.split('/').skip(1).map(str::to_owned).collect();
        Rules::read(rules, "").outcome(&names, has_file)
    }

    #[test]
    fn first_matching_rule_wins() {
        let rules = "# ours\n/old /new\n/blog/:year/:slug /:slug-:year 302\n/a/* https://a.example/:splat 308\n\
                     /secret /404.html 404!\n/* /index.html 200\n/never /there\n/x /y 999\n/z /y 301 Country=de\n";
        let redirect = |code, to: &str| {
            let status = StatusCode::from_u16(code).unwrap();
            Some(RuleOutcome::Redirect(status, to.to_owned()))
        };
        let file = |code, path: &str| {
            let status = StatusCode::from_u16(code).unwrap();
            Some(RuleOutcome::File(status, path.to_owned()))
        };

        assert_eq!(outcome(rules, "/old", false), redirect(301, "/new"));
        assert_eq!(outcome(rules, "/old", true), None);
        assert_eq!(outcome(rules, "/blog/2024/hi", false), redirect(302, "/hi-2024"));
        assert_eq!(outcome(rules, "/a/b c/d", false), redirect(308, "https://a.example/b%20c/d"));
        assert_eq!(outcome("/shop/ /shop", "/shop", false), None);
        let fragment = redirect(302, "/help#prices");
        assert_eq!(outcome("/faq /help#prices 302 # why", "/faq", false), fragment);
        assert_eq!(outcome(rules, "/secret", true), file(404, "/404.html"));
        for path in ["/never", "/blog/2024", "/x", "/z"] {
            assert_eq!(outcome(rules, path, false), file(200, "/index.html"), "{path}");
        }
    }

    #[test]
    fn patterns_are_url_decoded_and_unsupported_ones_are_ignored() {
        let target_of = |rule, path| match outcome(rule, path, false)? {
            RuleOutcome::Redirect(_, to) | RuleOutcome::File(_, to) => Some(to),
        };

        assert_eq!(target_of("/%C3%BCber%20uns /us", "/über uns").unwrap(), "/us");
        assert_eq!(target_of("/old-* /new/:splat", "/old-a/b").unwrap(), "/new/a/b");
        assert_eq!(target_of("/blog/*/feed /feed", "/blog/a"), None);
        assert_eq!(target_of("/posts/:slug.html /posts/:slug", "/posts/a.html"), None);
    }

    #[test]
    fn a_url_gets_its_headers_but_another_page_is_not_cached_under_it() {
        let rules = Rules::read("", "/app/*\n  X-Frame-Options: DENY\n  Cache-Control: max-age=9\n/\n  X-Home: 1\n");
        let mut headers = HeaderMap::new();

        rules.add_headers("index.html", &mut headers);
        rules.add_headers_of_url(&["app".to_owned(), "a.js".to_owned()], &mut headers);

        assert!(headers.contains_key("x-home") && headers.contains_key("x-frame-options"));
        assert!(!headers.contains_key(CACHE_CONTROL));
    }

    #[test]
    fn header_rules_apply_to_matching_files() {
        let rules = Rules::read(
            "",
            "/assets/*\n  Cache-Control: immutable\n  Content-Length: 5\n  nonsense\n/*\n  X-Frame-Options: DENY\n",
        );
        let headers_of = |file| {
            let mut headers = HeaderMap::new();
            rules.add_headers(file, &mut headers);
            let mut names: Vec<String> = headers.keys().map(ToString::to_string).collect();
            names.sort();
            names
        };

        assert_eq!(headers_of("assets/a.js"), ["cache-control", "x-frame-options"]);
        assert_eq!(headers_of("index.html"), ["x-frame-options"]);
    }

    #[test]
    fn skipped_block_adds_no_headers() {
        let text = "/*\n  Link: a\n  Link: b\nhttps://x.dev/*\n  X-Robots-Tag: noindex\n/*.js\n  X-Script: 1\n";
        let rules = Rules::read("", text);
        let mut headers = HeaderMap::new();
        rules.add_headers("a/b.js", &mut headers);

        assert_eq!(headers.get_all("link").iter().count(), 2);
        assert!(headers.contains_key("x-script") && !headers.contains_key("x-robots-tag"));
    }

    #[test]
    fn files_with_a_password_stay_protected_when_its_rule_is_misspelled() {
        let visitor = HeaderMap::from_iter([(AUTHORIZATION, "Basic bWU6c2VjcmV0".parse().unwrap())]);
        let names = ["in".to_owned(), "a".to_owned()];
        for (text, is_allowed) in [
            ("/in/*\nBasic-Auth: me:secret", true),
            ("in/*\n  basic-auth: me:secret", true),
            ("https://a.example/in/*\n  Basic-Auth: me:secret", true),
            ("/in/*\n  Basic-Auth me:secret", false),
            ("/in/*\n  Basic-Auth:", false),
            ("  Basic-Auth: me:secret", true),
        ] {
            let rules = Rules::read("", text);
            assert!(!rules.authorizes(&names, &HeaderMap::new()), "{text}");
            assert_eq!(rules.authorizes(&names, &visitor), is_allowed, "{text}");
        }
    }

    #[test]
    fn basic_auth_requires_the_password_and_never_reveals_it() {
        let rules = Rules::read("", "/in/*\n  Basic-Auth: me:secret you:other\n");
        let authorizes = |path: &str, credentials: &str| {
            let names: Vec<String> = path.split('/').map(str::to_owned).collect();
            let headers = HeaderMap::from_iter([(AUTHORIZATION, credentials.parse().unwrap())]);
            rules.authorizes(&names, &headers)
        };
        let mut headers = HeaderMap::new();
        rules.add_headers("in/a", &mut headers);

        assert!(headers.is_empty());
        assert!(authorizes("out", "") && !authorizes("in/a", "") && !authorizes("in/a", "Basic eA=="));
        assert!(authorizes("in/a", "Basic bWU6c2VjcmV0"));
        for wrong in ["", "bWU6c2Vj", "bWU6c2VjcmV1", "bWU6c2VjcmV0eA=="] {
            assert!(!authorizes("in/a", &format!("Basic {wrong}")), "{wrong}");
        }
    }
}
