//! A checked request: what the router read from it, and what its backend will receive.

use http::{Request, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;

use super::backends::Purpose;
use super::outgoing::{Outgoing, follows};
use crate::connections::client::{Client, Scheme};
use crate::http::bypass::OriginalHead;
use crate::http::headers::{self, Origin};
use crate::http::host::HostName;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::target;
use crate::worker::Worker;

/// A request that may be forwarded, with the name of its route.
pub(super) struct PreparedRequest {
    pub(super) name: HostName,
    pub(super) outgoing: Outgoing,
    /// The client's half of a future tunnel.
    pub(super) upgrade: Option<OnUpgrade>,
    /// The client used HTTPS, to this router or to a trusted proxy in front of it.
    pub(super) is_secure: bool,
}

impl PreparedRequest {
    pub(super) fn new(
        worker: &Worker,
        client: &Client,
        record: &mut Record,
        mut request: Request<Incoming>,
    ) -> Result<Self, Refusal> {
        let upgrade = headers::upgrade(request.headers())
            .filter(|_| request.version() == Version::HTTP_11)
            .map(|protocol| (protocol, hyper::upgrade::on(&mut request)));
        let bypass = &client.activity.bypass;
        bypass.set_follows(follows(request.body()));
        bypass.set_may_be_tunnel(upgrade.is_some());
        let target = match bypass.take_meaning() {
            _ if client.scheme == Scheme::Astray => return Err(Refusal::NeedsTls),
            None => None,
            Some(OriginalHead::Target(target)) => Some(target),
            Some(OriginalHead::Refused(refusal)) => return Err(refusal),
        };
        let (mut parts, body) = request.into_parts();
        let host = target::settle(&mut parts)?;
        let name = HostName::parse(host.as_bytes())?;
        record.take_place()?;
        let origin = Origin {
            client: &client.address,
            host: &host,
            port: worker.shared.port_of(client.scheme),
            scheme: client.scheme.as_str(),
            is_trusted: client.is_trusted,
        };
        let headers = &mut parts.headers;
        let id = headers::forward_request(headers, &origin, || worker.random.request_id());
        record.set_request_id(id);
        if client.is_trusted
            && let Some(visitor) =
                headers::name_visitor(headers, |address| worker.is_trusted(address))
        {
            record.set_visitor(visitor);
        }
        let is_secure =
            client.scheme == Scheme::Https || (client.is_trusted && headers::says_https(headers));
        let upgrade = upgrade.map(|(protocol, client_side)| {
            headers::ask_for_upgrade(headers, protocol);
            client_side
        });
        let mut outgoing = Outgoing::new(parts, body, client, record);
        outgoing.target = target;
        Ok(Self {
            name,
            outgoing,
            upgrade,
            is_secure,
        })
    }

    pub(super) fn purpose(&self) -> Purpose {
        match self.upgrade {
            None => Purpose::Request,
            Some(_) => Purpose::Upgrade,
        }
    }
}
