//! The providers of DNS zones.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::dns::{DnsZoneRequest, DnsZoneView, LIST, REMOVE, SET};
use common::id::HostPattern;
use http::StatusCode;
use pacemaker_core::command::{Command, SetDnsZone};
use pacemaker_core::records::certificates::DnsZone;

use crate::duties::certificates::dns::{DNS_SEAL_NAME, Zone};
use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&SET, set), typed_route(&REMOVE, remove)]
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<Vec<DnsZoneView>> {
    Ok(api.read(|state| {
        state
            .certificates()
            .zones
            .iter()
            .map(|(name, zone)| DnsZoneView { zone: name.clone(), provider: zone.provider.name().to_owned() })
            .collect()
    }))
}

async fn set(api: Arc<Api>, call: Call<HostPattern, NoQuery, DnsZoneRequest>) -> ApiResult<()> {
    let name = call.path;
    let sealer = &api.context.sealer;
    if name.is_wildcard() {
        let reason = "Name the zone without `*.`, as the provider lists it.";
        return Err(Failure::bad_request("zone_invalid", reason));
    }

    let zone = DnsZone {
        provider: call.body.provider,
        secret: sealer.seal(DNS_SEAL_NAME, call.body.secret.reveal().trim()),
        endpoint: call.body.endpoint,
    };
    let check = async { Zone::open(name.as_str(), &zone, sealer)?.probe().await };
    check.await.map_err(|error| {
        let status = StatusCode::UNPROCESSABLE_ENTITY;
        let title = "The zone cannot be used.";
        let reason = format!("Could not create and remove a test record at {error}.");
        Failure::new(status, "zone_unusable", title, reason)
    })?;

    let command = Command::SetDnsZone(SetDnsZone { name, zone: Some(zone) });
    api.submit(call.key.attach_to(command)).await
}

async fn remove(api: Arc<Api>, call: Call<HostPattern>) -> ApiResult<()> {
    let name = call.path;
    let command = Command::SetDnsZone(SetDnsZone { name, zone: None });
    api.submit(call.key.attach_to(command)).await
}
