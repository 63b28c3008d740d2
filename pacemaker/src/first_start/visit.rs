//! Loads an application's first page as a visitor would, with its redirects, style sheets and scripts. Only the
//! application's own addresses are requested, and only from the cluster's routers, whatever DNS says about them.

use std::net::SocketAddr;
use std::time::Duration;

use common::api::instances::HEART_LOG;
use common::diagnosis::{self, is_debug_page, page_links};
use common::id::{ApplicationId, JobId};
use common::plan::{PlanItem, PlanTopic};
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_views::applications::view::{application_view, job_view};
use pacemaker_views::certificates::due::router_node_addresses;
use pacemaker_views::health::installer::is_installer;
use pacemaker_views::procedures::first_start::DueVisit;
use reqwest::header::{ACCEPT, CONTENT_TYPE, LOCATION};
use reqwest::{Client, Response, StatusCode, Url};

use crate::http::Api;

/// The longest wait for a response. A slower application is not necessarily broken.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the first page of a new application, which may load most of its code then.
const FIRST_TIMEOUT: Duration = Duration::from_secs(20);
/// The most addresses that are visited: one for each application of a workspace.
const ADDRESSES_MAX: usize = 8;
/// The maximum number of redirects to follow from the first page, which often redirects to a login.
const REDIRECTS_MAX: usize = 5;
/// The part of a page that is read. Debug pages name the error at the top.
const PAGE_MAX_BYTES: usize = 256 * 1024;
/// The most style sheets and scripts that are loaded.
const FILES_MAX: usize = 20;
/// The most missing files that a warning names.
const NAMED_MAX: usize = 5;
/// The lines of an instance's log that are searched; enough for a few tracebacks.
const LOG_LINES: u32 = 200;

/// A client for the addresses of one application.
struct Visitor {
    client: Client,
    /// The application's own addresses.
    own_urls: Vec<Url>,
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

/// Returns warnings about broken pages and files; none if this machine cannot reach a router.
pub(super) async fn check(api: &Api, job: JobId, due: &DueVisit) -> Vec<PlanItem> {
    let (view, routers) = api.replica.read(|state| {
        // The routers respond with 503 for a stopped application, and with 401 for an installer. Neither is a fault.
        let is_open = state
            .applications()
            .get(&due.application)
            .is_some_and(|application| application.stopped.is_none() && !application.has_installer());
        let view = if is_open { job_view(state, job, api.routers) } else { None };
        (view, router_node_addresses(state))
    });

    let timeout = if due.keeps { FIRST_TIMEOUT } else { TIMEOUT };
    let routers: Vec<SocketAddr> = routers.into_iter().map(|address| (address, 0).into()).collect();
    let Some(visitor) = view.and_then(|view| Visitor::new(&view.urls, &routers, timeout)) else {
        return Vec::new();
    };

    let pages = visitor.own_urls.iter().take(ADDRESSES_MAX).enumerate().map(|(index, url)| {
        // Only the first type has the project's pages.
        let is_main = due.keeps && index == 0;
        check_page(api, due, &visitor, PageToCheck { address: url, is_main })
    });
    let mut warnings = join_all(pages).await.concat();

    if due.is_first
        && let Some(warning) = visitor.check_debug_mode().await.map(PlanItem::warning)
        && !warnings.contains(&warning)
    {
        warnings.push(warning);
    }
    warnings
}

/// One of the application's addresses.
#[derive(Clone, Copy)]
struct PageToCheck<'a> {
    address: &'a Url,
    /// True for the address that should have the pages of a new project.
    is_main: bool,
}

async fn check_page(api: &Api, due: &DueVisit, visitor: &Visitor, page: PageToCheck<'_>) -> Vec<PlanItem> {
    let PageToCheck { address, is_main } = page;
    let (url, status, text) = match visitor.open(address.clone()).await {
        Some(Landing::Page { url, status, text }) => (url, status, text),
        Some(Landing::Elsewhere(target)) => {
            let Some(fault) = visitor.fault_of(&target) else {
                return Vec::new();
            };
            let origin = target.origin().ascii_serialization();
            return vec![PlanItem::warning(format!("{address} redirects to {origin}, {fault}"))];
        }
        Some(Landing::Silence) if is_main => {
            return vec![PlanItem::warning(format!(
                "{address} has not responded in {} seconds",
                FIRST_TIMEOUT.as_secs()
            ))];
        }
        Some(Landing::Silence) | None => return Vec::new(),
    };

    let mut warnings = Vec::new();
    if status.is_success() {
        warnings.extend(visitor.missing_files(&url, &text).await);
    } else if status == StatusCode::NOT_FOUND && is_main && due.observation.has_pages {
        warnings.push(format!(
            "{address} responds with {status}, although the project has pages: \
             if it needs another command, name that in a Procfile"
        ));
    } else if let Some(advice) = suggest_remedy(api, due.application, status, &text).await {
        warnings.push(format!("{address} responds with {status}: {advice}"));
    }
    if is_debug_page(&text) {
        warnings.push(debug_warning(address.as_str()));
    }

    let mut warnings = Vec::from_iter(warnings.into_iter().map(PlanItem::warning));
    if let Some(warning) = warnings.first_mut() {
        warning.topic = status.is_server_error().then_some(PlanTopic::Start);
    }
    warnings
}

fn debug_warning(url: &str) -> String {
    format!("{url} is in debug mode, which shows its code and settings to every visitor: turn that off in its settings")
}

/// The remedy for a page that failed; none if the status may be intended.
async fn suggest_remedy(api: &Api, id: ApplicationId, status: StatusCode, page: &str) -> Option<String> {
    // Django refuses unknown hostnames with 400, and Rails with 403.
    if !status.is_server_error() && ![StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&status) {
        return None;
    }

    let (view, argument) =
        api.replica.read(|state| (application_view(state, id, api.routers), state.application_argument(id)));
    let general_advice = || (status != StatusCode::FORBIDDEN).then(|| format!("`pm logs {argument}` should say why"));
    let services: Vec<String> = view?.used_services().map(|service| service.plugin).collect();

    let failed = diagnosis::Failed {
        application: &argument,
        services: &services,
        output: &format!("{page}\n{}", fetch_recent_logs(api, id).await),
    };
    diagnosis::diagnose(&failed).or_else(general_advice)
}

/// The last output of the first instance of each type; empty if the output cannot be read.
async fn fetch_recent_logs(api: &Api, id: ApplicationId) -> String {
    let first_instances = |state: &State| {
        let version = state.applications().get(&id)?.current_version()?;
        let instances = || version.instances.iter().filter_map(|id| state.instances().get(id));
        let first = version.types().filter_map(|spec| instances().find(|instance| instance.instance_type == spec.name));
        Some(Vec::from_iter(first.filter_map(|instance| Some((instance.id, state.node(instance.node)?.clone())))))
    };

    let instances = api.replica.read(first_instances).unwrap_or_default();
    let texts = instances.into_iter().map(async |(instance, node)| {
        let path = format!("{}?tail={LOG_LINES}", HEART_LOG.path_to(&instance));
        let response = api.nodes.get(&node, &path).ok()?.timeout(TIMEOUT).send().await.ok()?;
        Some(read_page_start(response).await)
    });
    join_all(texts).await.into_iter().flatten().collect()
}

impl Visitor {
    fn new(urls: &[String], routers: &[SocketAddr], timeout: Duration) -> Option<Self> {
        let own_urls: Vec<Url> =
            urls.iter().filter_map(|url| url.parse::<Url>().ok()).filter(|url| url.domain().is_some()).collect();

        let mut client = node::http::builder().no_proxy().connect_timeout(TIMEOUT).timeout(timeout);
        for host in own_urls.iter().filter_map(Url::domain) {
            client = client.resolve_to_addrs(host, routers);
        }
        Some(Self { client: client.build().ok()?, own_urls })
    }

    /// A warning if the page for an unknown path shows that the application is in debug mode.
    async fn check_debug_mode(&self) -> Option<String> {
        let first = self.own_urls.first()?;
        let landing = tokio::time::timeout(TIMEOUT, self.open(first.join("no-such-page").ok()?)).await.ok()??;
        matches!(landing, Landing::Page { text, .. } if is_debug_page(&text)).then(|| debug_warning(first.as_str()))
    }

    fn is_own(&self, url: &Url) -> bool {
        self.own_urls.iter().any(|own_url| own_url.origin() == url.origin())
    }

    /// Follows the redirects from a URL. None if nothing responds, if they lead to an installer, or if they do not end,
    /// which may be different with a cookie.
    async fn open(&self, mut url: Url) -> Option<Landing> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.client.get(url.clone()).header(ACCEPT, "text/html, */*").send().await;
            let response = match response {
                Err(error) if error.is_timeout() && !error.is_connect() => {
                    return Some(Landing::Silence);
                }
                response => response.ok()?,
            };

            let status = response.status();
            let location = if status.is_redirection() { response.headers().get(LOCATION) } else { None };
            let Some(location) = location else {
                return Some(Landing::Page { url, status, text: read_page_start(response).await });
            };
            url = url.join(location.to_str().ok()?).ok()?;
            if !self.is_own(&url) {
                return Some(Landing::Elsewhere(url));
            }
            if is_installer(url.path()) {
                return None;
            }
        }
        None
    }

    /// The reason why visitors cannot open another address. None for another site, such as a site for logins.
    fn fault_of(&self, url: &Url) -> Option<&'static str> {
        let host = url.host_str()?;
        let mut same_host = self.own_urls.iter().filter(|own_url| own_url.host_str() == Some(host)).peekable();

        if same_host.peek().is_none() {
            let is_local = ["localhost", "127.0.0.1", "0.0.0.0", "[::1]"].contains(&host);
            return is_local.then_some(
                "which is the visitor's own machine: give the application its public URL, such as `${{app.url}}`",
            );
        }

        let lacks_https = url.scheme() == "https" && same_host.all(|own_url| own_url.scheme() != "https");
        lacks_https.then_some(
            "but this hostname has no HTTPS here: add a domain with a certificate, or turn off the \
             application's redirect",
        )
    }

    /// A warning that names the style sheets and scripts of a page that visitors do not get.
    async fn missing_files(&self, page: &Url, text: &str) -> Option<String> {
        let links = page_links(text);
        let base = links.base.and_then(|base| page.join(&base).ok()).unwrap_or_else(|| page.clone());

        let requests = links
            .files
            .iter()
            .filter_map(|file| base.join(file).ok())
            .filter(|url| self.is_own(url) || self.fault_of(url).is_some())
            .take(FILES_MAX)
            .map(|url| self.fault_of_file(url));
        let faults = join_all(requests).await;
        let faults: Vec<String> = faults.into_iter().flatten().take(NAMED_MAX).collect();

        (!faults.is_empty()).then(|| {
            format!(
                "{}{} lacks style sheets or scripts: {}; check that the build creates them and that the application \
                 serves them. Without an image, the node can serve them: \
                 name their directory under `static` in the manifest, which `pm init` writes",
                page.origin().ascii_serialization(),
                page.path(),
                faults.join(", ")
            )
        })
    }

    async fn fault_of_file(&self, url: Url) -> Option<String> {
        let path = url.path();
        if !self.is_own(&url) {
            return Some(format!("{}{path} (not an address of the application)", url.origin().ascii_serialization()));
        }

        let response = self.client.get(url.clone()).send().await.ok()?;
        let status = response.status();
        let content_type = response.headers().get(CONTENT_TYPE);
        if status.is_client_error() || status.is_server_error() {
            return Some(format!("{path} ({})", status.as_u16()));
        }
        // A site with a single page answers every path with that page.
        let is_page = status.is_success()
            && content_type.is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/html"));
        is_page.then(|| format!("{path} (a page instead)"))
    }
}

async fn read_page_start(mut response: Response) -> String {
    let mut page = Vec::new();
    while page.len() < PAGE_MAX_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        page.extend(chunk);
    }
    String::from_utf8_lossy(&page).into_owned()
}
