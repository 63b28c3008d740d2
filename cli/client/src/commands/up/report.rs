//! The closing report of `pm up`: what works, what is left to do, and the link to the console.

use std::time::Duration;

use common::api::certificates::ROUTERS_NOT_READY;
use common::api::{ClusterStatus, cluster_backups};
use common::network::{self, is_private};
use common::node::{Node, NodeState, Role};
use common::public_url::RouterPorts;
use common::routing_table::API_LABEL;
use serde_json::json;
use tokio::time::Instant;

use super::addresses::resolve;
use super::names::{self, escape_quota, fetch_certificates};
use super::quota::{RETRY_LIMIT, is_exhausted};
use super::server::Server;
use super::{ACTION, POLL_INTERVAL, UpArguments};
use crate::commands::cluster::check;
use crate::commands::user::invite::first_administrator_link;
use crate::connection::Connection;
use crate::error::CommandResult;

/// The longest wait for the first certificate. Let's Encrypt usually takes ten seconds.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(40);

/// The longest wait for a connection to a router. Even a busy server's kernel accepts a connection quickly, but behind
/// a firewall it is never accepted.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for the router's response. A small server is very busy while it restores its applications.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(1);

/// A server that is sold with 2 GB has more than this. Builds with Node.js, Java or Rust often need a gigabyte.
const BUILD_MEMORY_BYTES: u64 = 1536 << 20;

async fn memory_warnings(connection: &Connection, nodes: &[Node]) -> CommandResult<Vec<String>> {
    let mut warnings = Vec::new();
    for node in nodes.iter().filter(|node| node.description.builds.at_once > 0) {
        let load = connection.client.node(node.id).await.map_err(connection.failed(ACTION))?.load;
        warnings.extend(load.and_then(|load| memory_warning(&node.description.name, load.memory_total)));
    }
    Ok(warnings)
}

/// The warning about a server that is too small for many builds. `bytes` is zero if its memory is unknown.
fn memory_warning(name: &str, bytes: u64) -> Option<String> {
    (1..BUILD_MEMORY_BYTES).contains(&bytes).then(|| {
        format!(
            "warning: {name} has only {} MiB of memory. Many builds need more, and are ended before they harm a \
             running application. Unless it has swap space, add 2 GB of that, or a larger node with `builds_only`.",
            bytes >> 20
        )
    })
}

/// Runs the trial instances, and prints the report.
pub(super) async fn print(
    connection: &Connection,
    first: &Server<'_>,
    hostname: &str,
    arguments: &UpArguments,
) -> CommandResult {
    let checks = check::run_checks(connection, &arguments.check).await?;
    let node = first.facts.node.as_ref();
    let ports =
        RouterPorts { http: node.map_or(80, |node| node.http_port), https: node.and_then(|node| node.https_port) };

    let mut hostname = hostname.to_owned();
    let mut name = format!("{API_LABEL}.{hostname}");
    let mut https = wait_for_https(connection, &name).await?;
    if !https.has_certificate
        && let Some(new_hostname) = escape_quota(connection, &hostname, arguments).await?
    {
        name = format!("{API_LABEL}.{new_hostname}");
        hostname = new_hostname;
        https = wait_for_https(connection, &name).await?;
    }
    let HttpsState { has_certificate, description: mut https } = https;

    let reached = check_router_is_reachable(first, &name, ports.http).await;
    if has_certificate && reached.is_err() {
        "has a certificate, and will work when HTTP does".clone_into(&mut https);
    }
    let nodes = connection.nodes(ACTION).await?;

    // Signing in needs HTTPS, which the API's own port always has.
    let console = if has_certificate && reached.is_ok() && ports.https.is_some() {
        ports.url(&name, true)
    } else {
        connection.public_url().await + "/"
    };
    let http = reached.err().unwrap_or_else(|| "works".to_owned());
    let ssh = node
        .filter(|node| node.is_pacemaker())
        .and_then(|node| node.ssh_port)
        .zip(first.public_addresses.first())
        .map(|(port, address)| format!("ssh -p {port} pm@{address}"));

    let mut advice = advice(first, &nodes, &hostname, arguments).await;
    advice.extend(memory_warnings(connection, &nodes).await?);
    if nodes.len() > 1 {
        advice.extend(cluster_advice(connection).await);
    }
    // The backups are only needed for advice, so the report is printed even if they cannot be listed.
    let is_on_one_machine = connection
        .get(&cluster_backups::LIST, (), ACTION)
        .await
        .is_ok_and(|view| !view.is_risk_accepted && matches!(&view.copies[..], [live] if live.nodes.len() == 1));
    if is_on_one_machine {
        advice.push(
            "Everything is on one machine. `pm cluster bucket s3://BUCKET --access-key NAME` protects you \
             from its loss."
                .to_owned(),
        );
    }

    let invitation = first_administrator_link(connection, &console).await?;
    let result = json!({
        "url": connection.url, "console": console, "hostname": hostname, "http": http, "https": https, "ssh": ssh,
        "nodes": nodes.len(), "checks": checks, "advice": advice, "invitation": invitation,
    });
    connection.print(&result, |_| {
        let ssh = ssh.map(|command| format!("SSH      {command}, after `pm user key add`\n"));
        let link = invitation.map(|link| format!(" This link creates your account `admin` in the console:\n{link}"));
        format!(
            "{}\nThe cluster is up, with {} {}, and you are logged in.\n\n\
             Console  {console}\nNames    *.{hostname}\nHTTP     {http}\nHTTPS    {https}\n{}\n\
             {}Next: `pm deploy` in a project.{}",
            check::human(&checks),
            nodes.len(),
            if nodes.len() == 1 { "machine" } else { "machines" },
            ssh.unwrap_or_default(),
            advice.iter().map(|text| text.clone() + "\n\n").collect::<String>(),
            link.unwrap_or_default(),
        )
    })
}

/// The advice of `pm cluster status`, such as on the settings and the software that a new node lacks. The report is
/// printed even if the status cannot be read.
async fn cluster_advice(connection: &Connection) -> Vec<String> {
    let response = connection.client.cluster_status().await;
    let Some(ClusterStatus { advice, problems, .. }) = connection.optional(response, "read the cluster's advice")
    else {
        return Vec::new();
    };

    // This leaves out the warnings about backups, because a new node gets its copies within minutes.
    advice.into_iter().filter(|text| !problems.contains(text)).collect()
}

/// The steps that visitors still need: to reach the cluster at all, and after the loss of a server.
async fn advice(first: &Server<'_>, nodes: &[Node], hostname: &str, arguments: &UpArguments) -> Vec<String> {
    let mut advice = Vec::new();
    if first.destination().is_none()
        && arguments.public_address.is_empty()
        && first.public_addresses.first().copied().is_some_and(is_private)
    {
        let command = if nodes.len() == 1 {
            "pm up --public-address ADDRESS --certificates letsencrypt"
        } else {
            "pm node address NODE ADDRESS"
        };
        advice.push(format!(
            "This was checked from the server itself, at a private address. \
             If visitors use another one, run `{command}`."
        ));
    }

    let routers =
        nodes.iter().filter(|node| node.description.roles.contains(&Role::Router) && node.state != NodeState::Down);
    let addresses: Vec<_> = routers.clone().flat_map(Node::visitor_addresses).collect();
    let targets = resolve(&format!("{API_LABEL}.{hostname}")).await;
    let is_generated = names::service_of(hostname, arguments).is_some();
    if is_generated
        && !targets.is_empty()
        && !targets.iter().any(|target| addresses.contains(&target))
        && let Ok(new) = names::choose_hostname(first, arguments)
    {
        advice.push(format!(
            "The names under {hostname} lead to no live router: `pm cluster hostname {new}` moves them to {first}."
        ));
    }

    if routers.count() > 1 {
        let domain = if is_generated {
            "Without a domain, all names lead to one server: set one with `pm cluster hostname`. "
        } else {
            ""
        };
        advice.push(format!(
            "Visitors survive the loss of a server only if your names lead to the others. {domain}Put a load balancer \
             in front of {}, or let the cluster keep its DNS records up to date: \
             `pm domain cert dns`, then `pm cluster hostname --manage-dns`.",
            network::list(&addresses)
        ));
    }
    advice
}

/// The state of HTTPS for the console.
struct HttpsState {
    has_certificate: bool,
    /// The words that follow "HTTPS" in the report.
    description: String,
}

/// Waits until the console has a certificate, or until it is clear that it gets none for now.
async fn wait_for_https(connection: &Connection, name: &str) -> CommandResult<HttpsState> {
    let wildcard = name.replacen(API_LABEL, "*", 1);
    let deadline = Instant::now() + CERTIFICATE_TIMEOUT;
    connection.progress.spin("waiting for the first certificate …");

    let (has_certificate, description) = loop {
        let view = fetch_certificates(connection).await?;
        // `None` without an authority, and `Some(None)` for the cluster's own.
        let directory = view.authority.as_ref().map(|authority| authority.directory.as_deref());
        let missing =
            view.missing.iter().find(|missing| missing.name == name || directory == Some(Some(&missing.name)));
        let has_short_limit = missing.is_some_and(|missing| missing.limited_since.is_some() && !is_exhausted(missing));
        if has_short_limit && Instant::now() < deadline + RETRY_LIMIT.duration() {
            host::delay(POLL_INTERVAL).await;
            continue;
        }

        // The routers need a moment to receive a new account.
        let missing = missing.filter(|missing| Instant::now() >= deadline || !missing.why.contains(ROUTERS_NOT_READY));
        let is_issued = view
            .certificates
            .iter()
            .flat_map(|certificate| &certificate.names)
            .any(|covered| covered == name || *covered == wildcard);
        match (is_issued, directory, missing) {
            (true, Some(None), _) => {
                let description = "works, but browsers warn until they trust the output of `pm domain cert root`";
                break (true, description.to_owned());
            }
            (true, ..) => break (true, "works".to_owned()),
            (false, None, _) => {
                break (false, "is off: `pm domain cert authority` turns it on".to_owned());
            }
            (false, _, Some(missing)) => {
                break (false, format!("does not work yet: {}. See `pm domain cert list`", missing.why));
            }
            (false, ..) if Instant::now() >= deadline => {
                break (false, "does not work yet: `pm domain cert list` says why".to_owned());
            }
            (false, ..) => host::delay(POLL_INTERVAL).await,
        }
    };

    connection.progress.clear();
    Ok(HttpsState { has_certificate, description })
}

/// Requests a page from a router, as a visitor would. An error is a sentence about HTTP.
async fn check_router_is_reachable(server: &Server<'_>, name: &str, port: u16) -> Result<(), String> {
    if resolve(name).await.is_empty() {
        return Err(format!("needs the DNS: {name} has no address from here"));
    }
    probe(name, port).await.map_err(|_| {
        format!(
            "does not work from here: check that {name} leads to port {port} of {}",
            network::list(&server.public_addresses)
        )
    })
}

async fn probe(name: &str, port: u16) -> reqwest::Result<()> {
    let client = node::http::following_redirects()
        .no_proxy()
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(RESPONSE_TIMEOUT)
        .build()?;
    client.get(format!("http://{name}:{port}/readyz")).send().await?.error_for_status()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn slow_router_is_not_reported_as_unreachable() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let slow_router = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            host::delay(CONNECT_TIMEOUT + Duration::from_secs(1)).await;
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            stream
        };

        let (result, _stream) = tokio::join!(probe("127.0.0.1", port), slow_router);

        assert!(result.is_ok(), "{result:?}");
    }

    #[test]
    fn only_a_server_with_less_than_2_gb_gets_a_warning() {
        assert!(memory_warning("one", 961 << 20).unwrap().contains("one has only 961 MiB"));
        assert_eq!(memory_warning("one", 1900 << 20), None);
        assert_eq!(memory_warning("one", 0), None);
    }
}
