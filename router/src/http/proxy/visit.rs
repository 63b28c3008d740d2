//! Carries the results of a hostname's rules from the admission of a request to its response, and applies them there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common::rules::Restrictions;
use http::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, SET_COOKIE, STRICT_TRANSPORT_SECURITY,
};
use http::{HeaderMap, HeaderValue, Method, Response, Version};
use node::tls::wall_clock;

use super::PreparedRequest;
use crate::http::body::ResponseBody;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::rules::compression::{self, Compressor};
use crate::rules::visitor::{Arrival, Visitor};
use crate::rules::{CompiledRules, access, caching, maintenance, sticky, weights};
use crate::table::routes::CompiledRoute;
use crate::worker::Worker;

/// The bucket of a visitor who has drawn no number. It selects the current release.
pub(super) const NO_BUCKET: u64 = u64::MAX;

/// The state of a request between its admission and its response.
pub(super) struct Visit {
    pub(super) visitor: Visitor,
    pub(super) request: access::AccessRequest,
    /// The name for which the address has sent too many wrong passwords.
    pub(super) limited_name: Option<String>,
    /// The route whose rules were applied.
    pub(super) route: Option<Arc<CompiledRoute>>,
    /// The number that selects the visitor's release by weight; [`NO_BUCKET`] until it is drawn.
    pub(super) bucket: u64,
    /// More headers for the response.
    pub(super) headers: HeaderMap,
    random: u64,
    wants_gzip: bool,
}

impl Visit {
    pub(super) fn begin(worker: &Worker, prepared: &mut PreparedRequest) -> Self {
        let arrival = Arrival {
            address: prepared.visitor_address,
            is_secure: prepared.is_secure,
            time: wall_clock(),
            key: worker.shared.tls.current().rule_key.clone(),
        };

        let request = prepared.access_request();
        let outgoing = &mut prepared.outgoing;
        Self {
            request,
            limited_name: None,
            // A client of HTTP/1.0 could not tell whether a response without a length is complete.
            wants_gzip: outgoing.method != Method::HEAD
                && outgoing.version >= Version::HTTP_11
                && compression::is_wanted(&outgoing.headers),
            visitor: Visitor::take_from(&mut outgoing.headers, arrival),
            route: None,
            bucket: NO_BUCKET,
            headers: HeaderMap::new(),
            random: worker.random.next(),
        }
    }

    /// The route of a hostname in the release that the visitor gets.
    pub(super) fn choose_release<'a>(&mut self, host: &'a Arc<CompiledRoute>) -> &'a Arc<CompiledRoute> {
        if self.bucket == NO_BUCKET
            && let Some(weighted) = &host.weighted
        {
            self.bucket = weights::bucket(weighted.version, &mut self.visitor, self.random);
        }
        host.for_bucket(self.bucket)
    }

    /// Completes a response of the application or of the router.
    pub(super) fn finish(mut self: Box<Self>, record: &Record, response: &mut Response<ResponseBody>) {
        let route = self.route.take();
        let Some(route) = &route else {
            return;
        };
        let Some(rules) = &route.rules else {
            return;
        };

        if let Some(refusal) = record.refusal() {
            self.explain(refusal, rules, response);
        } else if let Some(chosen) = record.in_flight() {
            if let Some(cookie) = &rules.sticky_cookie {
                sticky::pin_to(chosen.backend().instance, cookie, &mut self.visitor);
            }
            if rules.spec.forwarding.compress && compression::should_compress(response.status(), response.headers()) {
                compression::vary(response.headers_mut());
                if self.wants_gzip {
                    let compressor = Compressor::begin(response.headers_mut());
                    response.body_mut().compress(compressor);
                }
            }
        }

        // Many applications answer `OPTIONS` like `GET`, which would show a protected page.
        let guards = &rules.spec.restrictions.guards;
        if self.request.is_preflight && guards.iter().any(|guard| guard.preflights) {
            *response.body_mut() = ResponseBody::text(bytes::Bytes::new());
            response.headers_mut().remove(CONTENT_LENGTH);
            response.headers_mut().remove(CONTENT_ENCODING);
        }

        let headers = response.headers_mut();
        headers.extend(self.headers);
        if self.visitor.arrival.is_secure
            && let Some(hsts) = &route.hsts
        {
            headers.entry(STRICT_TRANSPORT_SECURITY).or_insert_with(|| hsts.clone());
        }

        // Blocking an address does not make a site private.
        let Restrictions { networks, guards, maintenance, .. } = &rules.spec.restrictions;
        let is_public = networks.is_empty() && guards.is_empty() && maintenance.is_empty();
        if !self.visitor.new_cookies.is_empty() || !is_public {
            caching::make_private(headers);
        }

        for cookie in self.visitor.new_cookies {
            headers.append(SET_COOKIE, cookie);
        }
    }

    /// Adds `Retry-After` and the custom page to an error of the router.
    fn explain(&mut self, refusal: Refusal, rules: &CompiledRules, response: &mut Response<ResponseBody>) {
        let address = self.visitor.arrival.address;
        let maintenance = match refusal {
            Refusal::Maintenance => maintenance::blocking(&rules.spec.restrictions, address),
            _ => None,
        };

        let wait = match refusal {
            Refusal::RateLimited => {
                let name = self.limited_name.as_deref().unwrap_or_default();
                Some(rules.limiter.wait(address, name, Instant::now()) + Duration::from_secs(1))
            }
            Refusal::QueueFull => Some(Duration::from_secs(1)),
            _ => maintenance.map(|maintenance| maintenance.retry_after.duration()),
        };
        self.headers.extend(wait.map(|wait| (RETRY_AFTER, HeaderValue::from(wait.as_secs()))));

        let status_page = rules.spec.pages.iter().find(|page| refusal.status() == page.status);
        let digest = maintenance.and_then(|maintenance| maintenance.page.as_ref()).or_else(|| Some(&status_page?.page));
        if let Some(page) = digest.and_then(|digest| rules.pages.get(digest)) {
            *response.body_mut() = ResponseBody::text(page.clone());
            self.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        }
    }
}

/// Checks the access rules again if the table has changed while a request waited. Returns the index of the backend that
/// the visitor sticks to.
#[inline]
pub(super) fn recheck(visit: Option<&Visit>, route: &Arc<CompiledRoute>) -> Result<Option<usize>, Refusal> {
    let Some(rules) = &route.rules else {
        return Ok(None);
    };
    let restrictions = &rules.spec.restrictions;
    let Some(Visit { visitor, request, route: admitted_route, .. }) = visit else {
        let is_open =
            restrictions.networks.is_empty() && restrictions.blocked.is_empty() && restrictions.guards.is_empty();
        return if is_open { Ok(None) } else { Err(Refusal::NoBackend) };
    };

    let is_same_route = admitted_route.as_ref().is_some_and(|admitted_route| Arc::ptr_eq(admitted_route, route));
    if !is_same_route {
        access::check_address(restrictions, visitor.arrival.address)?;
        access::identify(&restrictions.guards, visitor, request).map_err(|_| Refusal::LoginRequired)?;
    }

    let instance = rules.sticky_cookie.as_ref().and_then(|cookie| sticky::instance(cookie, visitor));
    Ok(instance.and_then(|instance| route.backends.iter().position(|backend| backend.instance == instance)))
}
