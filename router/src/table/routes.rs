//! The routing table in the form that workers search: compiled once, shared, and immutable.
//!
//! A lookup does not allocate: an exact name takes one hash, and each wildcard level one more, most specific first.
//! Routes contain the counters of their requests, so counting a request needs no other lookup.

mod registry;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use common::application::TimeoutsSpec;
use common::id::{ApplicationId, Generation, VersionNumber};
use common::routing_table::is_below;
use http::HeaderValue;

use crate::rules::CompiledRules;
use crate::statistics::RouteStatistics;
use crate::upstream::backend::Backend;

pub(crate) use self::registry::Registry;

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
    /// Plain HTTP requests are redirected to HTTPS.
    redirects: bool,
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
    /// At least one route redirects to HTTPS.
    redirects: bool,
    /// At least one route has rules.
    pub(crate) has_rules: bool,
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

    /// Finds the route of a hostname if it redirects to HTTPS. If no route does, this skips the search.
    pub(crate) fn lookup_redirecting(&self, host: &str) -> Option<&Arc<CompiledRoute>> {
        if !self.redirects {
            return None;
        }
        self.lookup(host).filter(|route| route.redirects)
    }

    /// Finds the route of a hostname if it has rules. If no route has, this skips the search.
    pub(crate) fn lookup_with_rules(&self, host: &str) -> Option<&Arc<CompiledRoute>> {
        if !self.has_rules {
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
