//! A checked request: what the router read from it, and what its backend will receive.

use std::net::IpAddr;

use common::rules::BackendProtocol;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use http::{Method, Request, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;

use super::backends::Purpose;
use super::outgoing::{OutgoingRequest, body_framing};
use super::visit::Visit;
use crate::connections::client::{Client, Scheme};
use crate::http::bypass::OriginalHead;
use crate::http::headers::{self, Origin};
use crate::http::host::HostName;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::target;
use crate::rules::access::AccessRequest;
use crate::worker::Worker;

/// A request that may be forwarded, with the hostname that selects its route.
pub(super) struct PreparedRequest {
    pub(super) hostname: HostName,
    pub(super) outgoing: OutgoingRequest,
    /// The client's half of a future tunnel.
    pub(super) upgrade: Option<OnUpgrade>,
    /// The client used HTTPS, to this router or to a trusted proxy in front of it.
    pub(super) is_secure: bool,
    /// The hostname may redirect to HTTPS, and this request neither used HTTPS nor claims that it did.
    pub(super) may_redirect: bool,
    /// The address of the client, or of the visitor behind a trusted client.
    pub(super) visitor_address: IpAddr,
    /// Set if the hostname has rules.
    pub(super) visit: Option<Box<Visit>>,
}

impl PreparedRequest {
    pub(super) fn new(
        worker: &Worker,
        client: &Client,
        record: &mut Record,
        mut request: Request<Incoming>,
    ) -> Result<Box<Self>, Refusal> {
        let upgrade_protocol = match request.version() {
            Version::HTTP_11 => headers::upgrade(request.headers()),
            _ => None,
        };
        let upgrade = if upgrade_protocol.is_some() { Some(hyper::upgrade::on(&mut request)) } else { None };

        let bypass = &client.activity.bypass;
        bypass.set_framing(body_framing(request.body()));
        bypass.set_may_be_tunnel(upgrade.is_some());
        let original_head = bypass.take_original();
        if client.scheme == Scheme::HttpOnHttpsPort {
            return Err(Refusal::NeedsTls);
        }
        let original_target = match original_head {
            None => None,
            Some(OriginalHead::Target(target)) => Some(target),
            Some(OriginalHead::Refused(refusal)) => return Err(refusal),
        };

        let (mut parts, body) = request.into_parts();
        let host = target::resolve_host(&mut parts)?;
        let hostname = HostName::parse(host.as_bytes())?;
        record.acquire_slot()?;

        let origin = Origin {
            client: &client.address,
            host: &host,
            port: worker.shared.port_of(client.scheme),
            scheme: client.scheme.as_str(),
            is_trusted: client.is_trusted,
        };
        let headers = &mut parts.headers;
        // Even an untrusted proxy is believed here, because it would bring the redirected visitor back forever. Its
        // header is removed in the next step.
        let may_redirect = client.scheme == Scheme::Http
            && worker.shared.https.is_some()
            && worker.with_table(|table| table.may_redirect(hostname.as_str()))
            && !headers::is_forwarded_https(headers);
        let id = headers::forward_request(headers, &origin, || worker.random.request_id());
        record.set_request_id(id);

        let mut visitor_address = client.remote.ip();
        if client.is_trusted
            && let Some(visitor) = headers::find_and_forward_visitor(headers, |address| worker.is_trusted(address))
        {
            record.set_visitor(visitor);
            visitor_address = visitor;
        }

        let is_secure = client.scheme == Scheme::Https || (client.is_trusted && headers::is_forwarded_https(headers));
        if let Some(protocol) = upgrade_protocol {
            headers::request_upgrade(headers, protocol);
        }

        let mut outgoing = OutgoingRequest::new(parts, body, client, record);
        outgoing.target = original_target;
        Ok(Box::new(Self { hostname, outgoing, upgrade, is_secure, may_redirect, visitor_address, visit: None }))
    }

    pub(super) fn access_request(&self) -> AccessRequest {
        let outgoing = &self.outgoing;
        let original = outgoing.target.as_deref().map(String::from_utf8_lossy);
        let target = original.unwrap_or_else(|| outgoing.uri.path().into());
        let path = target.split('?').next().unwrap_or_default();

        let is_preflight = outgoing.method == Method::OPTIONS
            && outgoing.headers.contains_key(ORIGIN)
            && outgoing.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
            && outgoing.upload.is_none()
            && self.upgrade.is_none();
        AccessRequest { path: path.to_owned(), is_preflight }
    }

    /// Adapts the request to the chosen backend, and returns the kind of connection that it needs.
    pub(super) fn adapt_to_backend(&mut self, record: &Record) -> Result<Purpose, Refusal> {
        let rules = record.in_flight().and_then(|chosen| chosen.route().rules.as_deref());
        let protocol = rules.map(|rules| rules.spec.forwarding.protocol);
        let purpose = match protocol {
            Some(BackendProtocol::Tcp) => return Err(Refusal::NotHttp),
            _ if self.upgrade.is_some() => Purpose::Upgrade,
            Some(BackendProtocol::Http2) => Purpose::Http2,
            Some(BackendProtocol::Http1) | None => Purpose::Request,
        };

        if rules.is_some() || self.visit.is_some() {
            let prefix_to_strip = rules.and_then(|rules| rules.spec.strip.as_deref());
            self.outgoing.rewrite(prefix_to_strip.unwrap_or_default(), purpose)?;
        }
        Ok(purpose)
    }
}
