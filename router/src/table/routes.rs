//! The routing table in the form that workers search: compiled once, and shared. Only the redirects to HTTPS change
//! afterwards, when the router gets new certificates.
//!
//! A lookup does not allocate: an exact name takes one hash, and each wildcard level one more, most specific first.
//! Routes contain the counters of their requests, so counting a request needs no other lookup.

mod registry;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::application::TimeoutsSpec;
use common::id::{ApplicationId, Generation, VersionNumber};
use common::network::Network;
use common::routing_table::is_below;
use http::HeaderValue;
use node::tls::wall_clock;

use crate::connections::keyring::Keyring;
use crate::rules::CompiledRules;
use crate::statistics::RouteStatistics;
use crate::upstream::assets::Releases;
use crate::upstream::backend::Backend;

pub(crate) use self::registry::Registry;

/// When plain HTTP requests for a hostname are redirected to HTTPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HttpsRedirect {
    Never,
    /// The default: once the hostname has a certificate that browsers trust.
    IfTrusted,
    /// The default for a hostname that asks for a password: with any certificate.
    ForPassword,
    /// The console, which asks for a password: with any certificate, but only the pages that browsers load.
    ForConsole,
    /// The owner has asked for it: with any certificate.
    Requested,
}

/// The destination of requests for one hostname.
#[derive(Debug)]
pub(crate) struct CompiledRoute {
    pub(crate) backends: Box<[Arc<Backend>]>,
    /// Requests wait if there is no backend.
    pub(crate) hold: bool,
    /// There is no backend because the application's data is missing.
    pub(crate) is_data_missing: bool,
    pub(crate) timeouts: TimeoutsSpec,
    /// The instances speak HTTP/1.1, and neither HTTP/2 nor another protocol.
    pub(crate) speaks_http1: bool,
    /// Uploads are collected before a backend is chosen.
    pub(crate) buffers_uploads: bool,
    pub(crate) statistics: Arc<RouteStatistics>,
    pub(crate) https_redirect: HttpsRedirect,
    /// The router has the certificate that `https_redirect` waits for. For a wildcard, it may have one.
    redirects: AtomicBool,
    /// The `Strict-Transport-Security` header, if the application wants one.
    pub(crate) hsts: Option<HeaderValue>,
    /// The secret for the local API proxy.
    pub(crate) proxy_secret: Option<HeaderValue>,
    /// The routes for some paths, by prefix. A longer prefix comes before the prefixes that it begins with.
    paths: Box<[(Box<str>, Arc<Self>)]>,
    pub(crate) application: ApplicationId,
    /// Set for all routes of a hostname if one of them has a rule.
    pub(crate) rules: Option<Arc<CompiledRules>>,
    pub(crate) weighted: Option<CompiledWeight>,
    /// The other releases of its type whose hashed files are served.
    pub(crate) earlier_assets: Option<Releases>,
}

/// The route to a release that gets a share of the visitors.
#[derive(Debug)]
pub(crate) struct CompiledWeight {
    pub(crate) version: VersionNumber,
    percent: u64,
    route: Arc<CompiledRoute>,
}

impl CompiledRoute {
    /// True for the route to the cluster's API.
    pub(crate) fn is_api(&self) -> bool {
        self.proxy_secret.is_some()
    }

    /// The route of this hostname for a visitor who has drawn this number.
    pub(crate) fn for_bucket(self: &Arc<Self>, bucket: u64) -> &Arc<Self> {
        match &self.weighted {
            Some(weighted) if bucket < weighted.percent => &weighted.route,
            _ => self,
        }
    }

    /// The route for a path of this hostname. `path` is only called if that matters.
    pub(crate) fn for_path<'a>(self: &Arc<Self>, path: impl Fn() -> &'a str) -> &Arc<Self> {
        let matched = self.paths.iter().find(|(prefix, _)| is_below(path(), prefix));
        matched.map_or(self, |(_, route)| route)
    }
}

/// A complete routing table, ready to be searched.
#[derive(Debug, Default)]
pub(crate) struct CompiledTable {
    /// The cluster's ID; empty if unknown.
    pub(crate) cluster: Box<str>,
    pub(crate) generation: Generation,
    exact: HashMap<Box<str>, Arc<CompiledRoute>>,
    /// Keyed by the part after `*.`.
    wildcards: HashMap<Box<str>, Arc<CompiledRoute>>,
    /// All backends, without duplicates.
    pub(crate) backends: Box<[Arc<Backend>]>,
    /// The API's hostname.
    pub(crate) api: Option<String>,
    /// The API's names under former hostnames of the cluster.
    pub(crate) previous_apis: Vec<String>,
    /// At least one route of an application redirects to HTTPS.
    redirects: AtomicBool,
    /// At least one hostname has the default redirect, with or without its certificate.
    pub(crate) has_default_redirects: bool,
    /// The proxies that the cluster trusts.
    pub(crate) trusted_clients: Vec<Network>,
    /// At least one route has rules.
    pub(crate) has_rules: bool,
    /// At least one route with rules has a name that does not begin with a digit, as those of releases do.
    has_unnumbered_rules: bool,
    /// The routes of TCP ports.
    pub(crate) ports: BTreeMap<u16, Arc<CompiledRoute>>,
}

impl CompiledTable {
    /// Finds the route for a hostname in lower case: exact first, then the longest wildcard.
    pub(crate) fn lookup(&self, host: &str) -> Option<&Arc<CompiledRoute>> {
        if let Some(route) = self.exact.get(host) {
            return Some(route);
        }
        if self.wildcards.is_empty() {
            return None;
        }

        let mut rest = host;
        while let Some((_, parent)) = rest.split_once('.') {
            if let Some(route) = self.wildcards.get(parent) {
                return Some(route);
            }
            rest = parent;
        }
        None
    }

    /// Marks the routes that redirect to HTTPS with these certificates, so that other requests need not look for one.
    pub(crate) fn decide_redirects(&self, keyring: &Keyring) {
        let now = wall_clock();
        let has_trusted = keyring.has_trusted(now);
        let mut has_redirects = false;
        let mut decide = |route: &CompiledRoute, has_certificate: bool, is_trusted: bool| {
            let redirects = match route.https_redirect {
                HttpsRedirect::Never => false,
                HttpsRedirect::IfTrusted => is_trusted,
                HttpsRedirect::ForPassword | HttpsRedirect::ForConsole | HttpsRedirect::Requested => has_certificate,
            };
            route.redirects.store(redirects, Ordering::Relaxed);
            has_redirects |= redirects && !route.is_api();
        };

        for (hostname, route) in &self.exact {
            decide(route, keyring.find(hostname).is_some(), keyring.is_trusted(hostname, now));
        }
        for route in self.wildcards.values() {
            decide(route, keyring.len() > 0, has_trusted);
        }
        self.redirects.store(has_redirects, Ordering::Relaxed);
    }

    /// False if a hostname certainly does not redirect to HTTPS. The console's redirect must not make the requests to
    /// all applications search for theirs.
    pub(crate) fn may_redirect(&self, host: &str) -> bool {
        self.redirects.load(Ordering::Relaxed)
            || self.api.as_deref() == Some(host)
            || self.previous_apis.iter().any(|previous| previous == host)
    }

    /// Finds the route of a hostname if it redirects to HTTPS.
    pub(crate) fn lookup_redirecting(&self, host: &str) -> Option<&Arc<CompiledRoute>> {
        self.lookup(host).filter(|route| route.redirects.load(Ordering::Relaxed))
    }

    /// Finds the route of a hostname if it has rules. This skips the search if no route has rules, or if only the
    /// hostnames of releases have them: their login must not slow down the requests to all other hostnames.
    pub(crate) fn lookup_with_rules(&self, host: &str) -> Option<&Arc<CompiledRoute>> {
        let may_have_rules = self.has_rules && (self.has_unnumbered_rules || is_numbered(host));
        if !may_have_rules {
            return None;
        }
        self.lookup(host).filter(|route| route.rules.is_some())
    }

    /// True for the hostname of an application or of the API.
    pub(crate) fn has(&self, host: &str) -> bool {
        self.api.as_deref() == Some(host) || self.lookup(host).is_some()
    }

    /// The number of hostnames and wildcards.
    pub(crate) fn len(&self) -> usize {
        self.exact.len() + self.wildcards.len()
    }
}

/// True for a name that begins with a digit. A wildcard never does.
fn is_numbered(name: &str) -> bool {
    name.as_bytes().first().is_some_and(u8::is_ascii_digit)
}
