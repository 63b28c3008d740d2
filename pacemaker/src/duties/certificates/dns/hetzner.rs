//! DNS records at Hetzner, through its Cloud API.

use std::io;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use super::{Change, Record, Zone, refusal};

const API_URL: &str = "https://api.hetzner.cloud/v1";
/// The time between two questions about a change in progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to ask. Changes take a few seconds.
const POLLS_MAX: usize = 30;

pub(super) async fn change(zone: &Zone, change: Change, record: &Record) -> io::Result<()> {
    let verb = match change {
        Change::Add => "add_records",
        Change::Remove => "remove_records",
    };
    let name = record.name.strip_suffix(&format!(".{}", zone.name)).unwrap_or(&record.name);
    let set = format!("/zones/{}/rrsets/{name}/{}", zone.name, record.kind());

    // An administrator may have made the same change by hand.
    let (status, response) = zone.request(Method::GET, zone.url(API_URL, &set), None).await?;
    let is_new_set = status == http::StatusCode::NOT_FOUND;
    let knows_values = status.is_success() || is_new_set;
    let has_value =
        response["rrset"]["records"].as_array().into_iter().flatten().any(|listed| listed["value"] == record.content());
    let wants_value = change == Change::Add;
    if knows_values && has_value == wants_value {
        return Ok(());
    }

    let path = format!("{set}/actions/{verb}");
    let mut body = json!({ "records": [{ "value": record.content() }] });
    // A TTL that differs from the TTL of existing values is refused.
    if is_new_set {
        body["ttl"] = super::RECORD_TTL_SECONDS.into();
    }
    let mut action = call_api(zone, Method::POST, &path, Some(body)).await?;

    let mut polls = tokio::time::interval(POLL_INTERVAL);
    for _ in 0..POLLS_MAX {
        match action["status"].as_str() {
            Some("success") => return Ok(()),
            Some("running") => polls.tick().await,
            Some(_) | None => {
                let reason = action["error"]["message"].as_str();
                return Err(io::Error::other(reason.unwrap_or("the change failed")));
            }
        };
        action = call_api(zone, Method::GET, &format!("/actions/{}", action["id"]), None).await?;
    }
    Err(io::Error::other("the change did not finish in time"))
}

/// Sends a request, and returns the `action` of its response.
async fn call_api(zone: &Zone, method: Method, path: &str, body: Option<Value>) -> io::Result<Value> {
    let (status, response) = zone.request(method, zone.url(API_URL, path), body).await?;
    if !status.is_success() {
        return Err(refusal(status, &response["error"]["message"]));
    }
    Ok(response["action"].clone())
}
