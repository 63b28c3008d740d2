//! DNS records at Cloudflare.

use std::io;

use reqwest::Method;
use serde_json::{Value, json};

use super::{Change, Record, TTL, Zone, refusal};

const API: &str = "https://api.cloudflare.com/client/v4";

pub(super) async fn change(zone: &Zone, change: Change, record: &Record) -> io::Result<()> {
    let zones = call_api(zone, Method::GET, &format!("/zones?name={}", zone.name), None).await?;
    let id = zones[0]["id"]
        .as_str()
        .ok_or_else(|| io::Error::other(format!("the token has no access to a zone `{}`", zone.name)))?;
    let records = format!("/zones/{id}/dns_records");
    let query = format!("{records}?type={}&name={}", record.kind(), record.name);
    let found = call_api(zone, Method::GET, &query, None).await?;
    // An address next to one behind Cloudflare's proxy must not expose the server.
    let is_proxied = found[0]["proxied"] == true;
    let mut found = found.as_array().into_iter().flatten();
    let existing = found.find(|one| {
        let content = one["content"].as_str().unwrap_or_default();
        content.trim_matches('"') == record.value
    });
    match (change, existing.and_then(|one| one["id"].as_str())) {
        (Change::Add, None) => {
            let new = json!({ "type": record.kind(), "name": record.name, "content": record.content(), "ttl": TTL, "proxied": is_proxied });
            call_api(zone, Method::POST, &records, Some(new)).await?;
        }
        (Change::Remove, Some(id)) => {
            call_api(zone, Method::DELETE, &format!("{records}/{id}"), None).await?;
        }
        (Change::Add, Some(_)) | (Change::Remove, None) => {}
    }
    Ok(())
}

/// Sends a request, and returns the `result` of its response.
async fn call_api(zone: &Zone, method: Method, path: &str, body: Option<Value>) -> io::Result<Value> {
    let (status, response) = zone.request(method, zone.url(API, path), body).await?;
    if !status.is_success() || response["success"] == false {
        return Err(refusal(status, &response["errors"][0]["message"]));
    }
    Ok(response["result"].clone())
}
