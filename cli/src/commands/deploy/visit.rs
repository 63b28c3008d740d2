//! Loads an application's first page as a visitor would, with its redirects, style sheets and scripts. Only the
//! application's own addresses are requested.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use common::id::ApplicationName;
use futures_util::future::join_all;
use project::Needs;
use reqwest::header::{ACCEPT, CONTENT_TYPE, LOCATION};
use reqwest::{Client, Response, StatusCode, Url};

use super::first_start::{diagnose, logs};
use crate::connection::Connection;
use crate::terminal::suggestion::typed_application;

/// The longest wait for a response. A slower one is not necessarily broken.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the first page of a new application, which may load most of its code then.
const FIRST_TIMEOUT: Duration = Duration::from_secs(20);
/// The most addresses that are visited: one for each application of a workspace.
const ADDRESSES_MAX: usize = 8;
/// The most redirects from the first page, which often leads to a login.
const REDIRECTS_MAX: usize = 5;
/// The part of a page that is read. Debug pages name the error at the top.
const PAGE_MAX_BYTES: usize = 256 * 1024;
/// The most style sheets and scripts that are loaded.
const FILES_MAX: usize = 20;
/// The most missing files that a warning names.
const NAMED_MAX: usize = 5;

/// A client for the addresses of one application.
struct Visitor {
    client: Client,
    own: Vec<Url>,
}

/// The end of the redirects from the first page.
enum Landing {
    Page {
        url: Url,
        status: StatusCode,
        text: String,
    },
    /// An address that is not the application's.
    Elsewhere(Url),
    /// A router has taken the request, and no response has come.
    Silence,
}

/// Returns warnings about broken pages and files; none if this machine cannot reach the application.
pub(super) async fn check(
    connection: &Connection,
    name: &ApplicationName,
    urls: &[String],
    needs: Option<&Needs>,
) -> Vec<String> {
    let Some(visitor) = Visitor::new(urls, needs.map_or(TIMEOUT, |_| FIRST_TIMEOUT)) else {
        return Vec::new();
    };
    let pages = visitor.own.iter().take(ADDRESSES_MAX).enumerate();
    // Only the first type has the project's pages.
    let pages = pages.map(|(index, url)| {
        check_page(
            connection,
            name,
            (&visitor, url),
            if index == 0 { needs } else { None },
        )
    });
    join_all(pages).await.concat()
}

async fn check_page(
    connection: &Connection,
    name: &ApplicationName,
    (visitor, first): (&Visitor, &Url),
    needs: Option<&Needs>,
) -> Vec<String> {
    let (url, status, text) = match visitor.open(first.clone()).await {
        Some(Landing::Page { url, status, text }) => (url, status, text),
        Some(Landing::Elsewhere(target)) => {
            let fault = visitor.fault_of(&target);
            return Vec::from_iter(fault.map(|fault| {
                format!(
                    "{first} redirects to {}, {fault}",
                    target.origin().ascii_serialization()
                )
            }));
        }
        Some(Landing::Silence) if needs.is_some() => {
            return vec![format!(
                "{first} has not responded in {} seconds",
                FIRST_TIMEOUT.as_secs()
            )];
        }
        Some(Landing::Silence) | None => return Vec::new(),
    };
    let mut warnings = Vec::new();
    if status.is_success() {
        warnings.extend(visitor.missing_files(&url, &text).await);
    } else if status == StatusCode::NOT_FOUND && needs.is_some_and(|needs| needs.has_pages) {
        warnings.push(format!("{first} responds with {status}, although the project has pages: if it needs another command, name that in a Procfile"));
    } else if let Some(advice) = advice(connection, name, (status, &text)).await {
        warnings.push(format!("{first} responds with {status}: {advice}"));
    }
    if common::diagnosis::is_debug_page(&text) {
        warnings.push(debug_warning(first.as_str()));
    }
    warnings
}

/// A warning if the page for an unknown path shows that the application is in debug mode.
pub(super) async fn check_debug_mode(urls: &[String]) -> Option<String> {
    let visitor = Visitor::new(urls, TIMEOUT)?;
    let first = visitor.own.first()?;
    let landing = visitor.open(first.join("no-such-page").ok()?).await?;
    matches!(landing, Landing::Page { text, .. } if common::diagnosis::is_debug_page(&text))
        .then(|| debug_warning(first.as_str()))
}

fn debug_warning(url: &str) -> String {
    format!(
        "{url} is in debug mode, which shows its code and settings to every visitor: turn that off in its settings"
    )
}

/// The remedy for a page that failed; none if the status may be intended.
async fn advice(
    connection: &Connection,
    name: &ApplicationName,
    (status, page): (StatusCode, &str),
) -> Option<String> {
    // Django refuses unknown hostnames with 400, and Rails with 403.
    if !status.is_server_error()
        && ![StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&status)
    {
        return None;
    }
    let view = connection.application(name).await.ok()?;
    let usual = || {
        (status != StatusCode::FORBIDDEN)
            .then(|| format!("`pm logs {}` should say why", typed_application(&view)))
    };
    diagnose(&view, &format!("{page}\n{}", logs(connection, &view).await)).or_else(usual)
}

impl Visitor {
    fn new(urls: &[String], timeout: Duration) -> Option<Self> {
        let own: Vec<Url> = urls.iter().filter_map(|url| url.parse().ok()).collect();
        let mut client = node::http::builder()
            .connect_timeout(TIMEOUT)
            .timeout(timeout);
        for host in own
            .iter()
            .filter_map(Url::host_str)
            .filter(|host| host.ends_with(".localhost"))
        {
            client = client
                .no_proxy()
                .resolve(host, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        }
        Some(Self {
            client: client.build().ok()?,
            own,
        })
    }

    fn is_own(&self, url: &Url) -> bool {
        self.own.iter().any(|own| own.origin() == url.origin())
    }

    /// Follows the redirects from a URL. None if nothing responds, or if they do not end, which a cookie may change.
    async fn open(&self, mut url: Url) -> Option<Landing> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self
                .client
                .get(url.clone())
                .header(ACCEPT, "text/html, */*")
                .send()
                .await;
            let response = match response {
                Err(error) if error.is_timeout() && !error.is_connect() => {
                    return Some(Landing::Silence);
                }
                response => response.ok()?,
            };
            let (status, location) = (response.status(), response.headers().get(LOCATION));
            let Some(location) =
                location.and_then(|location| status.is_redirection().then_some(location))
            else {
                return Some(Landing::Page {
                    url,
                    status,
                    text: beginning(response).await,
                });
            };
            url = url.join(location.to_str().ok()?).ok()?;
            if !self.is_own(&url) {
                return Some(Landing::Elsewhere(url));
            }
        }
        None
    }

    /// The reason why visitors cannot open another address. None for another site, such as one for logins.
    fn fault_of(&self, url: &Url) -> Option<&'static str> {
        let host = url.host_str()?;
        let mut same_host = self
            .own
            .iter()
            .filter(|own| own.host_str() == Some(host))
            .peekable();
        if same_host.peek().is_none() {
            let is_local = ["localhost", "127.0.0.1", "0.0.0.0", "[::1]"].contains(&host);
            return is_local.then_some("which is the visitor's own machine: give the application its public URL, such as `${{app.url}}`");
        }
        let lacks_https = url.scheme() == "https" && same_host.all(|own| own.scheme() != "https");
        lacks_https.then_some("but this hostname has no HTTPS here: add a domain with a certificate, or turn off the application's redirect")
    }

    /// A warning that names the style sheets and scripts of a page that visitors do not get.
    async fn missing_files(&self, page: &Url, text: &str) -> Option<String> {
        let links = common::diagnosis::page_links(text);
        let base = links
            .base
            .and_then(|base| page.join(&base).ok())
            .unwrap_or_else(|| page.clone());
        let files = links.files.iter().filter_map(|file| base.join(file).ok());
        let files = files.filter(|url| self.is_own(url) || self.fault_of(url).is_some());
        let faults = join_all(files.take(FILES_MAX).map(|url| self.fault_of_file(url))).await;
        let faults: Vec<String> = faults.into_iter().flatten().take(NAMED_MAX).collect();
        (!faults.is_empty()).then(|| {
            format!(
                "{}{} lacks style sheets or scripts: {}",
                page.origin().ascii_serialization(),
                page.path(),
                faults.join(", ")
            )
        })
    }

    async fn fault_of_file(&self, url: Url) -> Option<String> {
        let path = url.path();
        if !self.is_own(&url) {
            return Some(format!(
                "{}{path} (not an address of the application)",
                url.origin().ascii_serialization()
            ));
        }
        let response = self.client.get(url.clone()).send().await.ok()?;
        let (status, kind) = (response.status(), response.headers().get(CONTENT_TYPE));
        if status.is_client_error() || status.is_server_error() {
            return Some(format!("{path} ({})", status.as_u16()));
        }
        // A site with a single page answers every path with that.
        let is_page = status.is_success()
            && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        is_page.then(|| format!("{path} (a page instead)"))
    }
}

async fn beginning(mut response: Response) -> String {
    let mut page = Vec::new();
    while page.len() < PAGE_MAX_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        page.extend(chunk);
    }
    String::from_utf8_lossy(&page).into_owned()
}
