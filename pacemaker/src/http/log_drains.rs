//! The log drains of applications.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::log_drains::{ADD, LIST, LogDrainView, NewLogDrain, REMOVE};
use common::id::{ApplicationId, LogDrainId};
use common::log_drain::{DrainScheme, STRUCTURED_DATA};
use common::rights::UserRole;
use pacemaker_core::command::{AddLogDrain, Command, RemoveLogDrain};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::users::Scope;
use pacemaker_views::log_drains::log_drain_view;
use reqwest::Url;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

/// The name under which the URL of a drain is sealed.
pub(super) const SEALED_URL: &str = "PM_LOG_DRAIN";
/// The longest URL: enough for a long token, and a quarter of a syslog message.
const URL_MAX_BYTES: usize = 2_000;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&ADD, add), typed_route(&REMOVE, remove)]
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<LogDrainView>> {
    // Without a leader, all nodes are listed as silent.
    let reports = if api.proposer.has_leader() {
        api.leader.node_reports().await.unwrap_or_default()
    } else {
        NodeReports::default()
    };

    api.read(|state| {
        if state.application_name(call.path).is_none() {
            let reason = format!("There is no application {}.", call.path);
            return Err(Failure::not_found("application_not_found", reason));
        }
        Ok(state.log_drains(call.path).iter().map(|drain| log_drain_view(state, drain, &reports)).collect())
    })
}

async fn add(api: Arc<Api>, call: Call<ApplicationId, NoQuery, NewLogDrain>) -> ApiResult<LogDrainId> {
    let invalid = |reason: &str| Failure::bad_request("log_drain_invalid", reason);
    let text = call.body.url.reveal().trim();
    let (scheme, receiver) = check_url(text).map_err(invalid)?;

    let is_operator = api.read(|state| call.caller.has_role(state, UserRole::Operator, Scope::Cluster));
    // A verified certificate keeps the hearts from being used to reach internal services.
    if !scheme.has_tls() && !is_operator {
        return Err(invalid(
            "Only an operator of the whole cluster may add a drain without TLS: use syslog+tls:// or https://.",
        ));
    }

    let url = api.context.sealer.seal(SEALED_URL, text);
    let command = Command::AddLogDrain(AddLogDrain { application: call.path, url: url.clone(), receiver });
    api.propose(call.key.attach_to(command)).await?;

    let drain_id = api.read(|state| Some(state.log_drains(call.path).iter().find(|drain| drain.url == url)?.id));
    let reason = "The log drain was removed in the meantime.";
    drain_id.ok_or_else(|| Failure::not_found("log_drain_not_found", reason))
}

async fn remove(api: Arc<Api>, call: Call<(ApplicationId, LogDrainId)>) -> ApiResult<()> {
    let (application, drain) = call.path;
    let command = Command::RemoveLogDrain(RemoveLogDrain { application, drain });
    api.submit(call.key.attach_to(command)).await
}

/// Checks a URL, and returns its scheme and its part that is not secret. An error does not repeat the URL.
fn check_url(text: &str) -> Result<(DrainScheme, String), &'static str> {
    let expected = "The URL must start with syslog+tls://, https://, syslog:// or http://, followed by a host.";
    if text.len() > URL_MAX_BYTES {
        return Err("The URL is longer than 2,000 bytes.");
    }

    let url = Url::parse(text).map_err(|_| expected)?;
    let scheme = DrainScheme::parse(url.scheme()).ok_or(expected)?;
    let host = url.host_str().ok_or(expected)?;

    if matches!(scheme, DrainScheme::SyslogTls | DrainScheme::Syslog) {
        let is_element = |text: &str| text.starts_with('[') && text.ends_with(']') && !text.contains(char::is_control);
        let is_valid = !url.authority().contains('@')
            && matches!(url.path(), "" | "/")
            && url.query_pairs().all(|(name, value)| name == STRUCTURED_DATA && is_element(&value));
        if !is_valid {
            return Err("A syslog URL has only a host, a port, and optionally ?structured_data=[…].");
        }
    }

    let port = url.port().map(|port| format!(":{port}"));
    let receiver = format!("{}://{host}{}", url.scheme(), port.unwrap_or_default());
    Ok((scheme, receiver))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scheme_host_and_port_of_a_url_are_shown() {
        for (url, receiver) in [
            ("https://u:key@a.test/key?key#key", "https://a.test"),
            ("syslog://[::1]:514", "syslog://[::1]:514"),
            ("syslog+tls://a.test?structured_data=[t@1 key=\"x\"]", "syslog+tls://a.test"),
        ] {
            assert_eq!(check_url(url).unwrap().1, receiver);
        }
    }

    #[test]
    fn a_url_with_parts_that_would_be_ignored_is_refused() {
        for url in [
            "a.test:514",
            "ftp://a.test",
            "syslog://",
            "syslog+tls://key@a.test",
            "syslog+tls://a.test/key",
            "syslog+tls://a.test?token=key",
            "syslog+tls://a.test?structured_data=[a%0A]",
        ] {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
