//! Finds out which groups of files an instance serves to a visitor without a login, and at which URLs.
//!
//! A group has a URL if the instance responds there with the exact content of its smallest file. Each other file must
//! then get the same kind of response to `HEAD`, because an application may guard single files.

use std::io;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use common::assets::AssetKind;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use node::instance_request;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use regex::Regex;
use tokio::net::TcpStream;

use super::search::FileGroup;

/// The most requests for one release that may fail. Each may be a line in the application's log.
const MISSES_MAX: usize = 40;
/// The time for one request. An instance that has just started may still be loading its code.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The most bytes of the first page that are searched for the URLs of files.
const PAGE_MAX_BYTES: u64 = 2 << 20;

/// The beginnings of URLs that differ from the directory's name: none, and those of Next.js, Django and Flask.
const USUAL_PREFIXES: [&str; 3] = ["/", "/_next/", "/static/"];

/// The headers that are the same for all files of a group, and that browsers need.
const KEPT_HEADERS: [HeaderName; 7] = [
    header::CONTENT_TYPE,
    header::CACHE_CONTROL,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
    header::CONTENT_SECURITY_POLICY,
    header::X_CONTENT_TYPE_OPTIONS,
    HeaderName::from_static("cross-origin-resource-policy"),
    HeaderName::from_static("cross-origin-embedder-policy"),
];

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_').remove(b'~');

static LINKED_FILE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"["'=](?:https?://[^/"']+)?(/[\w./~@-]+\.(?:m?js|css))\b"#).expect("the pattern is valid")
});

/// A group that the instance serves.
#[derive(Debug)]
pub(crate) struct PublicGroup {
    pub(crate) group: FileGroup,
    /// The URL path of its directory, with a final slash.
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
}

/// A directory of the release, and the URL path at which it may be served. Both end with a slash, or are empty.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mount {
    directory: String,
    url: String,
}

impl Mount {
    /// The widest mount that puts a directory at a URL: `dist/assets/` at `/assets/` suggests `dist/` at `/`.
    fn widest(mut directory: &str, mut url: &str) -> Self {
        while let Some((parent, name)) = split_last(directory)
            && let Some((url_parent, url_name)) = split_last(url)
            && name == url_name
        {
            directory = parent;
            url = url_parent;
        }
        Self { directory: directory.to_owned(), url: url.to_owned() }
    }

    fn url_of(&self, directory: &str) -> Option<String> {
        Some(format!("{}{}", self.url, directory.strip_prefix(&self.directory)?))
    }
}

/// Splits `a/b/` into `a/` and `b`.
fn split_last(directory: &str) -> Option<(&str, &str)> {
    let path = directory.strip_suffix('/')?;
    let name = path.rsplit('/').next().filter(|name| !name.is_empty())?;
    Some((path.strip_suffix(name)?, name))
}

/// Whether a later attempt could find more files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    Sure,
    /// The instance has failed a request, or has limited their rate.
    Unsure,
}

/// Sends the requests to one instance.
#[derive(Debug)]
pub(crate) struct Prober {
    address: SocketAddr,
    hostname: String,
    /// The mounts that are declared, that the first page shows, or that have worked.
    mounts: Vec<Mount>,
    misses: usize,
    certainty: Certainty,
}

impl Prober {
    pub(crate) fn new(address: SocketAddr, hostname: String, declared: &[(String, String)]) -> Self {
        let with_slash = |path: &str| format!("{}/", path.trim_end_matches('/'));
        let mounts =
            declared.iter().map(|(url, directory)| Mount { directory: with_slash(directory), url: with_slash(url) });
        Self { address, hostname, mounts: mounts.collect(), misses: 0, certainty: Certainty::Sure }
    }

    /// The groups that the instance serves. Fails if it does not respond.
    pub(crate) async fn public_groups(mut self, groups: Vec<FileGroup>) -> io::Result<(Vec<PublicGroup>, Certainty)> {
        if self.mounts.is_empty() && groups.iter().any(|group| group.kind == AssetKind::Code) {
            self.learn_from_first_page(&groups).await;
        }

        // Guesses come last, because a directory that is not served would use them up.
        let (known, unknown): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| !self.known_urls(group).is_empty());
        let mut public = Vec::new();
        for group in known.into_iter().chain(unknown) {
            if let Some(located) = self.locate(group).await? {
                public.push(self.without_guarded_files(located).await?);
            }
        }
        Ok((public, self.certainty))
    }

    async fn without_guarded_files(&mut self, mut public: PublicGroup) -> io::Result<PublicGroup> {
        let content_type = public.headers.iter().find(|(name, _)| name == header::CONTENT_TYPE.as_str());
        let content_type = content_type.map(|(_, value)| value.as_bytes());

        for file in public.group.files.split_off(1) {
            let response = self.send(Method::HEAD, &format!("{}{}", public.url, file.name), 0).await?;
            let is_alike = |head: Response<Bytes>| {
                head.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes) == content_type
            };
            if response.is_some_and(is_alike) {
                public.group.files.push(file);
            }
        }
        Ok(public)
    }

    async fn learn_from_first_page(&mut self, groups: &[FileGroup]) {
        // The page only saves guesses, so its failure says nothing about the files.
        let certainty = self.certainty;
        let page = self.send(Method::GET, "/", PAGE_MAX_BYTES).await;
        self.certainty = certainty;
        let Ok(Some(page)) = page else { return };

        for link in LINKED_FILE.captures_iter(&String::from_utf8_lossy(page.body())) {
            let Some((url, name)) = link[1].rsplit_once('/') else { continue };
            for group in groups.iter().filter(|group| group.files.iter().any(|file| file.name == name)) {
                self.add_mount(Mount::widest(&group.directory, &format!("{url}/")));
            }
        }
    }

    fn add_mount(&mut self, mount: Mount) {
        if !self.mounts.contains(&mount) {
            self.mounts.push(mount);
        }
    }

    fn known_urls(&self, group: &FileGroup) -> Vec<String> {
        self.mounts.iter().filter_map(|mount| mount.url_of(&group.directory)).collect()
    }

    async fn locate(&mut self, group: FileGroup) -> io::Result<Option<PublicGroup>> {
        let mut urls = self.known_urls(&group);
        if urls.is_empty() && self.misses < MISSES_MAX {
            urls = guesses(&group.directory);
        }

        let Some(sample) = group.files.first() else { return Ok(None) };
        let path = sample.path.clone();
        let content = if urls.is_empty() { Vec::new() } else { host::blocking(move || std::fs::read(path)).await? };
        for url in urls {
            let response = self.send(Method::GET, &format!("{url}{}", sample.name), sample.size).await?;
            let Some(response) = response.filter(|response| *response.body() == content) else {
                self.misses += 1;
                continue;
            };

            self.add_mount(Mount::widest(&group.directory, &url));
            let value_of =
                |name: &HeaderName| Some((name.to_string(), response.headers().get(name)?.to_str().ok()?.to_owned()));
            return Ok(Some(PublicGroup { group, url, headers: KEPT_HEADERS.iter().filter_map(value_of).collect() }));
        }
        Ok(None)
    }

    /// The response for a path, if it succeeds and has at most this many bytes.
    async fn send(&mut self, method: Method, path: &str, max_bytes: u64) -> io::Result<Option<Response<Bytes>>> {
        let request = instance_request::builder(&self.hostname, "paasmaker-assets").method(method);
        let request = request.uri(utf8_percent_encode(path, ESCAPED).to_string()).body(Empty::<Bytes>::new());
        let request = request.map_err(io::Error::other)?;
        let exchange = async {
            let stream = TokioIo::new(TcpStream::connect(self.address).await?);
            let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
            let _connection = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(connection));

            let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
            if head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS {
                self.certainty = Certainty::Unsure;
            }
            if head.status != StatusCode::OK {
                return Ok(None);
            }
            let body = Limited::new(body, usize::try_from(max_bytes).unwrap_or(usize::MAX)).collect().await;
            Ok(body.ok().map(|body| Response::from_parts(head, body.to_bytes())))
        };
        tokio::time::timeout(TIMEOUT, exchange).await?
    }
}

/// The URL paths at which a directory is usually served: without its first names, behind one of the usual prefixes.
fn guesses(directory: &str) -> Vec<String> {
    let rests = std::iter::successors(Some(directory), |rest| Some(rest.split_once('/')?.1));
    let mut rests: Vec<&str> = rests.collect();
    // The whole path is the least likely, because few applications serve their own top.
    rests.rotate_left(1);

    let is_likely = |prefix: &&str| match *prefix {
        "/_next/" => directory.contains(".next/"),
        "/static/" => directory.contains("static") && !directory.contains(".next/"),
        _ => !directory.contains(".next/"),
    };
    let prefixes: Vec<&str> = USUAL_PREFIXES.into_iter().rev().filter(is_likely).collect();
    rests.iter().flat_map(|rest| prefixes.iter().map(move |prefix| format!("{prefix}{rest}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_guess_is_right_for_the_usual_frameworks() {
        for (directory, url) in [
            ("dist/assets/", "/assets/"),
            ("public/build/assets/", "/build/assets/"),
            (".next/static/chunks/", "/_next/static/chunks/"),
            ("staticfiles/admin/css/", "/static/admin/css/"),
        ] {
            assert_eq!(guesses(directory)[0], url);
        }
    }

    #[test]
    fn one_directory_shows_where_its_neighbors_are_served() {
        let mount = Mount::widest("app/collected/shop/js/", "/files/shop/js/");

        assert_eq!(mount.url_of("app/collected/admin/css/").as_deref(), Some("/files/admin/css/"));
        assert_eq!(mount.url_of("app/private/"), None);
    }
}
