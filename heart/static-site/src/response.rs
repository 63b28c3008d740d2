//! Answers a request: the status, the headers, and which part of which file.
//!
//! Only the tag shows whether a client has the newest content. There is no `Last-Modified`, because a rollback makes
//! files older, and because browsers show a page that is a month old for days without checking for changes.

use std::io;

use common::routing_table::is_below;
use common::rules::compression::compresses_well;
use common::rules::redirect::{with_prefix, with_query};
use http::header::{
    ACCEPT, ACCEPT_RANGES, ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderName,
    IF_MATCH, IF_NONE_MATCH, IF_RANGE, LOCATION, RANGE, VARY, WWW_AUTHENTICATE,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};

use super::access::Access;
use super::body::ResponseBody;
use super::compression::{self, GzipCache};
use super::content_type::content_type;
use super::file::{OpenFile, PathKind, Root, SitePath, read_text};
use super::path::RequestPath;
use super::rules::{self, RuleOutcome, Rules};
use super::uploads::Upload;
use super::visitor::Visitor;

/// The file that is served for a directory.
const INDEX_FILE: &str = "index.html";

/// The file that is served, with status 404, for missing pages.
const NOT_FOUND_PAGE: &str = "404.html";

/// The header with the path at which the site is mounted.
pub(super) const FORWARDED_PREFIX: &str = "x-forwarded-prefix";

/// The files of a site, and its rules.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) root: Root,
    rules: Rules,
    access: Access,
    compressed: GzipCache,
}

impl Files {
    /// The rules in `_redirects` and `_headers`.
    pub(super) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// True if no response so far, including the latest, could depend on its visitor.
    pub(super) fn is_public(&self) -> bool {
        !self.rules.has_logins() && !self.access.has_found_rules()
    }

    /// The response if a visitor may not access a file or page, because it needs a password or is forbidden.
    pub(super) fn refusal(&mut self, path: &str, visitor: Visitor<'_>) -> Option<Response<ResponseBody>> {
        let names: Vec<String> = path.split('/').map(str::to_owned).collect();
        if !self.rules.authorizes(&names, visitor.headers) {
            return Some(challenge());
        }
        let is_admitted = self.access.admits(&self.root, path, visitor);
        (!is_admitted).then(|| text(StatusCode::FORBIDDEN, "access to this page is forbidden"))
    }

    pub(super) fn new(root: Root) -> io::Result<Self> {
        let read = |file| match root.rules(file)? {
            Some((file, _)) => read_text(file),
            None => Ok(String::new()),
        };
        let rules = Rules::read(&read(rules::REDIRECTS)?, &read(rules::HEADERS)?);
        Ok(Self { rules, ..Self::without_rules(root) })
    }

    pub(super) fn without_rules(root: Root) -> Self {
        Self { root, rules: Rules::read("", ""), access: Access::default(), compressed: GzipCache::default() }
    }
}

/// Answers `request` with the files of `site`.
pub(super) fn respond<Ignored>(
    site: &mut Files,
    request: &Request<Ignored>,
    visitor: Visitor<'_>,
) -> Response<ResponseBody> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are supported");
        set(&mut response, ALLOW, "GET, HEAD");
        return response;
    }

    let mut response = answer_get(site, request, visitor);
    if request.method() == Method::HEAD {
        // hyper sends no body for HEAD, but takes the length from the header.
        *response.body_mut() = ResponseBody::empty();
    }
    response
}

fn answer_get<Ignored>(site: &mut Files, request: &Request<Ignored>, visitor: Visitor<'_>) -> Response<ResponseBody> {
    let Some(path) = RequestPath::parse(request.uri().path()) else {
        return not_found(site);
    };

    let query = request.uri().query();
    let prefix = forwarded_prefix(request.headers());
    let page = find(&mut site.root, &path);
    match site.rules.outcome(&path.names, page.is_some()) {
        Some(RuleOutcome::Redirect(status, location)) => {
            // A site may have written the prefix into its targets.
            let prefix = if is_below(&location, prefix) { "" } else { prefix };
            return redirect_to(status, &with_prefix(prefix, &location), query);
        }
        Some(RuleOutcome::File(status, target_path)) => {
            let target = RequestPath::parse(&target_path);
            if let Some(Page::File(file, name)) = target.and_then(|path| find(&mut site.root, &path)) {
                return match status {
                    StatusCode::OK if name.ends_with(".html") && wants_asset(request) => not_found(site),
                    StatusCode::OK => send(site, file, &name, visitor),
                    status => {
                        // This applies the file's passwords and headers, but ignores ranges and cached versions.
                        let headers = &without_conditions(visitor.headers);
                        let mut response = send(site, file, &name, Visitor { headers, ..visitor });
                        if response.status() == StatusCode::OK {
                            *response.status_mut() = status;
                        }
                        response
                    }
                };
            }
        }
        None => {}
    }

    match page {
        Some(Page::File(file, name)) => send(site, file, &name, visitor),
        Some(Page::Directory) => {
            redirect_to(StatusCode::MOVED_PERMANENTLY, &with_prefix(prefix, &path.directory_location()), query)
        }
        None => not_found(site),
    }
}

/// The path at which the site is mounted; empty at the root.
pub(super) fn forwarded_prefix(headers: &HeaderMap) -> &str {
    headers.get(FORWARDED_PREFIX).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// True for a script or the like, which no page can replace. A browser that opens `/packages/vue.js` wants a page.
fn wants_asset<Ignored>(request: &Request<Ignored>) -> bool {
    let accept = request.headers().get(ACCEPT).and_then(|value| value.to_str().ok());
    let extension = request.uri().path().rsplit('.').next();
    matches!(extension, Some("js" | "mjs" | "css" | "map" | "wasm"))
        && !accept.unwrap_or_default().contains("text/html")
}

/// What a path refers to.
enum Page {
    /// A file and its path.
    File(OpenFile, String),
    /// A directory whose path lacks the final slash.
    Directory,
}

fn find(root: &mut Root, path: &RequestPath) -> Option<Page> {
    let relative = path.relative();
    let mut file = |name: String| match root.find(&name) {
        SitePath::File(file) => Some(Page::File(file, name)),
        SitePath::Directory | SitePath::Nothing => None,
    };

    // The path of the root is `.`, which the site's rules would not match.
    let index = format!("{relative}/{INDEX_FILE}");
    let index = index.trim_start_matches("./").to_owned();
    // `/about` also refers to `about.html`, even if there is a directory `about`, because many sites link without the
    // extension.
    let page = format!("{relative}.html");

    if path.is_directory {
        return file(index).or_else(|| file(page));
    }
    if let Some(exact_match) = file(relative.clone()) {
        return Some(exact_match);
    }

    let is_directory = root.kind(&relative) == Some(PathKind::Directory);
    if is_directory && root.kind(&index) == Some(PathKind::File) {
        return Some(Page::Directory);
    }
    match root.find(&page) {
        SitePath::File(file) => Some(Page::File(file, page)),
        SitePath::Directory | SitePath::Nothing => is_directory.then_some(Page::Directory),
    }
}

/// Redirects a client. The query is kept, unless the target has its own.
fn redirect_to(status: StatusCode, to: &str, query: Option<&str>) -> Response<ResponseBody> {
    let mut response = text(status, "this page has another address");
    set(&mut response, LOCATION, &with_query(to, query));
    response
}

fn not_found(site: &mut Files) -> Response<ResponseBody> {
    let SitePath::File(page) = site.root.find(NOT_FOUND_PAGE) else {
        return text(StatusCode::NOT_FOUND, "not found");
    };
    let size = page.size;
    let is_upload = page.is_upload;
    let mut response = file_response(page, StatusCode::NOT_FOUND, NOT_FOUND_PAGE, 0, size);
    if is_upload {
        response.extensions_mut().insert(Upload::named(NOT_FOUND_PAGE));
    }
    site.rules.add_headers(NOT_FOUND_PAGE, response.headers_mut());
    response
}

/// The headers without conditions and ranges, to get the whole file.
fn without_conditions(headers: &HeaderMap) -> HeaderMap {
    let mut headers = headers.clone();
    for name in [RANGE, IF_RANGE, IF_MATCH, IF_NONE_MATCH] {
        headers.remove(name);
    }
    headers
}

/// Asks for a password.
pub(super) fn challenge() -> Response<ResponseBody> {
    let mut response = text(StatusCode::UNAUTHORIZED, "this page needs a user name and a password");
    set(&mut response, WWW_AUTHENTICATE, "Basic realm=\"site\"");
    response
}

fn send(site: &mut Files, file: OpenFile, name: &str, visitor: Visitor<'_>) -> Response<ResponseBody> {
    // Check the file itself, because it has several paths: `/about` is also `about.html`.
    if let Some(refusal) = site.refusal(name, visitor) {
        return refusal;
    }

    let headers = visitor.headers;
    let tag = file.tag.clone();
    let is_upload = file.is_upload;
    if headers.contains_key(IF_MATCH) && !has_tag(headers, IF_MATCH, |etag| etag == tag) {
        return text(StatusCode::PRECONDITION_FAILED, "the file has changed");
    }

    let is_compressible = compresses_well(content_type(name));
    let gzip_tag = format!("{}-gzip\"", tag.trim_end_matches('"'));
    // This is the weak comparison, because proxies that compress a response make its tag weak.
    let is_current = |etag: &str| {
        let etag = etag.strip_prefix("W/").unwrap_or(etag);
        etag == tag || etag == gzip_tag
    };
    let use_gzip = is_compressible && !headers.contains_key(RANGE) && compression::is_accepted(headers);

    let mut response = if has_tag(headers, IF_NONE_MATCH, is_current) {
        let mut response = Response::new(ResponseBody::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        set(&mut response, ETAG, if use_gzip { &gzip_tag } else { &tag });
        response
    } else if let Some(content) = use_gzip.then(|| site.compressed.get(&file)).flatten() {
        let mut response = Response::new(ResponseBody::Text(content.clone()));
        set(&mut response, CONTENT_TYPE, content_type(name));
        set(&mut response, CONTENT_LENGTH, &content.len().to_string());
        set(&mut response, CONTENT_ENCODING, "gzip");
        set(&mut response, ETAG, &gzip_tag);
        response
    } else {
        let mut response = part(file, name, headers);
        if response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            return response;
        }
        set(&mut response, ETAG, &tag);
        set(&mut response, ACCEPT_RANGES, "bytes");
        response
    };

    if is_compressible {
        set(&mut response, VARY, "Accept-Encoding");
    }
    if is_upload {
        response.extensions_mut().insert(Upload::named(name));
    }
    site.rules.add_headers(name, response.headers_mut());
    response
}

/// The requested part of a file, or the whole file.
fn part(file: OpenFile, name: &str, headers: &HeaderMap) -> Response<ResponseBody> {
    let size = file.size;
    match wanted_range(&file, headers) {
        Range::Whole => file_response(file, StatusCode::OK, name, 0, size),
        Range::Part { first, last } => {
            let length = last - first + 1;
            let mut response = file_response(file, StatusCode::PARTIAL_CONTENT, name, first, length);
            let range = format!("bytes {first}-{last}/{size}");
            set(&mut response, CONTENT_RANGE, &range);
            response
        }
        Range::Outside => {
            let mut response = text(StatusCode::RANGE_NOT_SATISFIABLE, "the requested range is outside of the file");
            set(&mut response, CONTENT_RANGE, &format!("bytes */{size}"));
            response
        }
    }
}

fn file_response(file: OpenFile, status: StatusCode, name: &str, offset: u64, length: u64) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::File { file: file.file, offset, remaining: length });
    *response.status_mut() = status;
    set(&mut response, CONTENT_TYPE, content_type(name));
    set(&mut response, CONTENT_LENGTH, &length.to_string());
    response
}

pub(super) fn text(status: StatusCode, message: &'static str) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::Text(message.into()));
    *response.status_mut() = status;
    set(&mut response, CONTENT_TYPE, content_type(".txt"));
    set(&mut response, CONTENT_LENGTH, &message.len().to_string());
    response
}

fn set(response: &mut Response<ResponseBody>, name: HeaderName, value: &str) {
    // All our values consist of visible characters. An invalid value would be skipped.
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// True if a condition contains the file's tag or `*`.
fn has_tag(headers: &HeaderMap, condition: HeaderName, is_match: impl Fn(&str) -> bool) -> bool {
    headers
        .get_all(condition)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .any(|tag| tag == "*" || is_match(tag))
}

enum Range {
    Whole,
    Part { first: u64, last: u64 },
    Outside,
}

/// Supports a single range. For several or invalid ranges, the whole file is sent, as RFC 9110 allows.
fn wanted_range(file: &OpenFile, headers: &HeaderMap) -> Range {
    if !range_still_applies(file, headers) {
        return Range::Whole;
    }

    let Some((first, last)) = header(headers, RANGE)
        .and_then(|range| range.strip_prefix("bytes="))
        .and_then(|range| range.trim().split_once('-'))
    else {
        return Range::Whole;
    };
    let number = |digits: &str| -> Option<u64> {
        if digits.bytes().all(|byte| byte.is_ascii_digit()) { digits.parse().ok() } else { None }
    };

    match (first, last) {
        ("", suffix) => match number(suffix) {
            None => Range::Whole,
            Some(0) => Range::Outside,
            Some(_) if file.size == 0 => Range::Outside,
            Some(length) => Range::Part { first: file.size.saturating_sub(length), last: file.size - 1 },
        },
        (first, last) => {
            let end = if last.is_empty() { Some(u64::MAX) } else { number(last) };
            match (number(first), end) {
                (Some(first), Some(end)) if first > end => Range::Whole,
                (Some(first), Some(_)) if first >= file.size => Range::Outside,
                (Some(first), Some(end)) => Range::Part { first, last: end.min(file.size - 1) },
                _ => Range::Whole,
            }
        }
    }
}

/// A download may only resume if the content is the same, which neither a weak tag nor a date proves.
fn range_still_applies(file: &OpenFile, headers: &HeaderMap) -> bool {
    headers.get(IF_RANGE).is_none_or(|tag| tag.as_bytes() == file.tag.as_bytes())
}
