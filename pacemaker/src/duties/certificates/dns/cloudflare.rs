//! DNS records at Cloudflare.

use std::io;

use reqwest::Method;
use serde_json::{Value, json};

use super::{Change, RECORD_TTL_SECONDS, Record, Zone, refusal};

const API_URL: &str = "https://api.cloudflare.com/client/v4";

pub(super) async fn change(zone: &Zone, change: Change, record: &Record) -> io::Result<()> {
    let zones = call_api(zone, Method::GET, &format!("/zones?name={}", zone.name), None).await?;
    let id = zones[0]["id"]
        .as_str()
        .ok_or_else(|| io::Error::other(format!("the token has no access to a zone `{}`", zone.name)))?;

    let records_path = format!("/zones/{id}/dns_records");
    let query = format!("{records_path}?type={}&name={}", record.kind(), record.name);
    let listed_records = call_api(zone, Method::GET, &query, None).await?;
    // If the name's other addresses are behind Cloudflare's proxy, a new address must not expose the server.
    let is_proxied = listed_records[0]["proxied"] == true;
    let existing = listed_records.as_array().into_iter().flatten().find(|listed| {
        let content = listed["content"].as_str().unwrap_or_default();
        content.trim_matches('"') == record.value
    });

    match (change, existing.and_then(|listed| listed["id"].as_str())) {
        (Change::Add, None) => {
            let new_record = json!({
                "type": record.kind(),
                "name": record.name,
                "content": record.content(),
                "ttl": RECORD_TTL_SECONDS,
                "proxied": is_proxied,
            });
            call_api(zone, Method::POST, &records_path, Some(new_record)).await?;
        }
        (Change::Remove, Some(id)) => {
            call_api(zone, Method::DELETE, &format!("{records_path}/{id}"), None).await?;
        }
        (Change::Add, Some(_)) | (Change::Remove, None) => {}
    }
    Ok(())
}

/// Sends a request, and returns the `result` of its response.
async fn call_api(zone: &Zone, method: Method, path: &str, body: Option<Value>) -> io::Result<Value> {
    let (status, response) = zone.request(method, zone.url(API_URL, path), body).await?;
    if !status.is_success() || response["success"] == false {
        return Err(refusal(status, &response["errors"][0]["message"]));
    }
    Ok(response["result"].clone())
}
