//! DNS records at Amazon Route 53, which replaces all values of a name at once.

use std::io;

use quick_xml::escape::escape;
use reqwest::Method;

use super::{Change, RECORD_TTL_SECONDS, Record, Zone};
use crate::aws::{AwsRequest, texts};

const API_URL: &str = "https://route53.amazonaws.com";
/// The version of the API, in paths and in its XML namespace.
const API_VERSION: &str = "2013-04-01";
/// The service is global, and its requests are signed for this region.
const SIGNING_REGION: &str = "us-east-1";

pub(super) async fn change(zone: &Zone, key_id: &str, change: Change, record: &Record) -> io::Result<()> {
    let call_api = async |method, path: String, body| {
        let request = AwsRequest {
            service: "route53",
            region: SIGNING_REGION,
            method,
            url: zone.url(API_URL, &format!("/{API_VERSION}{path}")),
            body,
            ignored_code: "",
        };
        request.send(&zone.client, key_id, &zone.secret).await
    };

    let by_name = format!("/hostedzonesbyname?dnsname={}", zone.name);
    let zones = call_api(Method::GET, by_name, String::new()).await?;
    let id = public_zone(&zones, &zone.name)
        .ok_or_else(|| io::Error::other(format!("the account has no public zone `{}`", zone.name)))?;

    let record_query = format!("{id}/rrset?maxitems=1&name={}&type={}", record.name.replace('*', "%2A"), record.kind());
    let existing = call_api(Method::GET, record_query, String::new()).await?;
    match change_request(&existing, change, record) {
        Some(body) => call_api(Method::POST, format!("{id}/rrset/"), body).await.map(drop),
        None => Ok(()),
    }
}

/// The path of a public zone in a list. The list also has other zones, and may have a private zone with the same name.
fn public_zone(list: &str, name: &str) -> Option<String> {
    let zone = list.split("<HostedZone>").skip(1).find(|zone| {
        let is_private = texts(zone, "PrivateZone").concat().eq_ignore_ascii_case("true");
        texts(zone, "Name") == [format!("{name}.")] && !is_private
    })?;
    texts(zone, "Id").pop()
}

/// The request that changes a record; none if nothing needs to change. `list` contains the record's current values or,
/// if the record does not exist, the next record of the zone.
fn change_request(list: &str, change: Change, record: &Record) -> Option<String> {
    // Responses have an escape code in place of `*`.
    let name = texts(list, "Name").concat().replace("\\052", "*");
    let exists = name == format!("{}.", record.name) && texts(list, "Type") == [record.kind()];
    let old_values = if exists { texts(list, "Value") } else { Vec::new() };
    let ttl = if exists { texts(list, "TTL").pop() } else { None };

    let content = record.content();
    let (action, values) = match (change, old_values.contains(&content)) {
        (Change::Add, true) | (Change::Remove, false) => return None,
        (Change::Add, false) => ("UPSERT", [old_values, vec![content]].concat()),
        (Change::Remove, true) if old_values.len() == 1 => ("DELETE", old_values),
        (Change::Remove, true) => ("UPSERT", old_values.into_iter().filter(|value| *value != content).collect()),
    };

    let value = |value| format!("<ResourceRecord><Value>{}</Value></ResourceRecord>", escape(value));
    Some(format!(
        "<ChangeResourceRecordSetsRequest xmlns=\"{API_URL}/doc/{API_VERSION}/\"><ChangeBatch><Changes><Change>\
         <Action>{action}</Action><ResourceRecordSet><Name>{}.</Name><Type>{}</Type><TTL>{}</TTL>\
         <ResourceRecords>{}</ResourceRecords></ResourceRecordSet></Change></Changes></ChangeBatch>\
         </ChangeResourceRecordSetsRequest>",
        record.name,
        record.kind(),
        ttl.unwrap_or_else(|| RECORD_TTL_SECONDS.to_string()),
        values.into_iter().map(value).collect::<String>(),
    ))
}
