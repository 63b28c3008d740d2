//! The hostname and the certificates of a cluster that `pm up` sets up, and its closing report.

use std::net::IpAddr;
use std::time::Duration;

use clap::ValueEnum;
use common::api::certificates::{
    AuthorityRequest, CertificatesView, LIST, NewAuthority, SET_AUTHORITY,
};
use common::id::HostPattern;
use common::network::Network;
use common::public_url::RouterPorts;
use common::routing_table::API_LABEL;
use serde_json::json;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};

use super::server::Server;
use super::{ACTION, POLL_INTERVAL, UpArguments};
use crate::commands::cert::LETS_ENCRYPT;
use crate::commands::cluster;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// Networks that a public authority cannot reach.
const PRIVATE_NETWORKS: [&str; 10] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "::1/128",
    "fc00::/7",
    "fe80::/10",
];
/// How long to wait for the first certificate. Let's Encrypt usually takes ten seconds.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(40);
/// How long to wait for the DNS.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// An authority that needs no further settings. `pm domain cert authority` has the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum AuthorityName {
    Letsencrypt,
    Cluster,
    None,
}

/// The given domain, or else the server's address under the wildcard DNS service.
pub(super) async fn hostname(
    server: &Server<'_>,
    arguments: &UpArguments,
) -> CommandResult<HostPattern> {
    if let Some(domain) = &arguments.domain {
        return Ok(domain.clone());
    }
    let address = address(server).await.map(|address| match address {
        IpAddr::V4(address) => address.to_string().replace('.', "-"),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join("-"),
    });
    let name = address.and_then(|address| {
        HostPattern::parse(&format!("{address}.{}", arguments.wildcard_dns)).ok()
    });
    let reason = format!("could not find the address of {server}");
    name.ok_or_else(|| CommandError::failed(ACTION, reason).next("name a domain with --domain"))
}

/// The address at which visitors probably reach a server.
async fn address(server: &Server<'_>) -> Option<IpAddr> {
    let mut found = resolve(server.host()).await;
    found.sort_by_key(IpAddr::is_ipv6);
    // A forwarded port, as to a virtual machine, says nothing about the server.
    found
        .into_iter()
        .find(|address| !address.is_loopback())
        .or_else(|| server.facts.address.parse().ok())
}

async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await;
    found
        .into_iter()
        .flatten()
        .flatten()
        .map(|address| address.ip())
        .collect()
}

/// Sets the cluster's hostname and authority where they differ from the arguments. Returns the hostname.
pub(super) async fn configure(
    connection: &Connection,
    first: &Server<'_>,
    arguments: &UpArguments,
) -> CommandResult<String> {
    let client = &connection.client;
    let mut current = client
        .cluster()
        .await
        .map_err(connection.failed(ACTION))?
        .hostname;
    let has_moved =
        arguments.restore.is_some() && current.ends_with(&format!(".{}", arguments.wildcard_dns));
    if arguments.domain.is_some() || has_moved {
        let wanted = hostname(first, arguments).await?;
        if wanted.as_str() != current {
            cluster::hostname::set(connection, &wanted).await?;
            connection.inform(&format!(
                "changed the hostname to {wanted}; names under {current} keep their routes"
            ));
            current = wanted.to_string();
        }
    }
    let has_authority = certificates(connection).await?.authority.is_some();
    let applications = client
        .applications(None, None)
        .await
        .map_err(connection.failed(ACTION))?;
    // A cluster that is in use keeps what its administrator chose, even none.
    if !has_authority && (arguments.certificates.is_some() || applications.is_empty()) {
        set_authority(connection, first, arguments).await?;
    }
    Ok(current)
}

async fn set_authority(
    connection: &Connection,
    first: &Server<'_>,
    arguments: &UpArguments,
) -> CommandResult {
    let mut private = PRIVATE_NETWORKS
        .iter()
        .filter_map(|network| network.parse::<Network>().ok());
    let is_private = address(first)
        .await
        .is_some_and(|address| private.any(|network| network.contains(address)));
    // A domain may lead through NAT to a private address.
    let default = if is_private && arguments.domain.is_none() {
        AuthorityName::Cluster
    } else {
        AuthorityName::Letsencrypt
    };
    let authority = Some(match arguments.certificates.unwrap_or(default) {
        AuthorityName::None => return Ok(()),
        AuthorityName::Cluster => NewAuthority::Cluster {},
        AuthorityName::Letsencrypt => {
            connection
                .inform("requesting certificates from Let's Encrypt, under its terms of service");
            NewAuthority::Acme {
                directory: LETS_ENCRYPT.to_owned(),
                email: arguments.email.clone(),
                roots: None,
                port: None,
                customer: None,
            }
        }
    });
    let request = AuthorityRequest { authority };
    connection
        .change(&SET_AUTHORITY, (), &request, SET_AUTHORITY.action)
        .await
}

async fn certificates(connection: &Connection) -> CommandResult<CertificatesView> {
    connection.get(&LIST, (), LIST.action).await
}

/// Waits for the console's certificate. Returns whether it has one, and a sentence about HTTPS.
async fn https(connection: &Connection, name: &str) -> CommandResult<(bool, String)> {
    let wildcard = name.replacen(API_LABEL, "*", 1);
    let deadline = Instant::now() + CERTIFICATE_TIMEOUT;
    connection
        .progress
        .spin("waiting for the first certificate …");
    let state = loop {
        let view = certificates(connection).await?;
        let mut names = view.certificates.iter().flat_map(|one| &one.names);
        let directory = view.authority.as_ref().map(|one| one.directory.as_deref());
        let missing = view
            .missing
            .iter()
            .find(|one| one.name == name || directory == Some(Some(&one.name)));
        // The routers need a moment to receive a new account.
        let missing = missing
            .filter(|one| Instant::now() >= deadline || !one.why.contains("have not received"));
        match (
            names.any(|one| one == name || *one == wildcard),
            directory,
            missing,
        ) {
            (true, Some(None), _) => {
                break (
                    true,
                    "works, but browsers warn until they trust the output of `pm domain cert root`"
                        .to_owned(),
                );
            }
            (true, ..) => break (true, "works".to_owned()),
            (false, None, _) => {
                break (
                    false,
                    "is off: `pm domain cert authority` turns it on".to_owned(),
                );
            }
            (false, _, Some(missing)) => {
                break (
                    false,
                    format!(
                        "does not work yet: {}. See `pm domain cert list`",
                        missing.why
                    ),
                );
            }
            (false, ..) if Instant::now() >= deadline => {
                break (
                    false,
                    "does not work yet: `pm domain cert list` says why".to_owned(),
                );
            }
            (false, ..) => tokio::time::sleep_until(Instant::now() + POLL_INTERVAL).await,
        }
    };
    connection.progress.clear();
    Ok(state)
}

/// Requests a page from a server's router, as a visitor would. Returns a sentence about HTTP.
async fn http(server: &Server<'_>, name: &str, port: u16) -> String {
    if resolve(name).await.is_empty() {
        return format!("needs the DNS: {name} has no address from here");
    }
    let client = reqwest::Client::builder()
        .no_proxy()
        .timeout(LOOKUP_TIMEOUT)
        .build();
    let probe = async {
        client?
            .get(format!("http://{name}:{port}/readyz"))
            .send()
            .await
    };
    match probe.await {
        Ok(response) if response.status().is_success() => "works".to_owned(),
        Ok(_) | Err(_) => format!(
            "does not work from here: check that {name} leads to port {port} of {}",
            server.host()
        ),
    }
}

/// Prints the addresses of the cluster, what works, and what to do next.
pub(super) async fn report(
    connection: &Connection,
    first: &Server<'_>,
    hostname: &str,
) -> CommandResult {
    let node = first.facts.node.as_ref();
    let ports = RouterPorts {
        http: node.map_or(80, |node| node.http_port),
        https: node.and_then(|node| node.https_port),
    };
    let name = format!("{API_LABEL}.{hostname}");
    let (has_certificate, https) = https(connection, &name).await?;
    let http = http(first, &name, ports.http).await;
    // Signing in needs HTTPS, which the API's own port always has.
    let console = if has_certificate && ports.https.is_some() {
        ports.url(&name, true)
    } else {
        format!("{}/", connection.url)
    };
    let ssh = node
        .filter(|node| node.is_pacemaker())
        .and_then(|node| node.ssh_port);
    let ssh = ssh.map(|port| format!("ssh -p {port} pm@{}", first.host()));
    let nodes = connection
        .client
        .nodes()
        .await
        .map_err(connection.failed(ACTION))?;
    let result = json!({
        "url": connection.url, "console": console, "hostname": hostname, "http": http, "https": https, "ssh": ssh,
        "nodes": nodes.len(),
    });
    connection.print(&result, |_| {
        let ssh = ssh.map(|command| format!("SSH      {command}, after `pm user key add`\n"));
        format!(
            "The cluster is up, with {} {}, and you are logged in.\n\n\
             Console  {console}\nNames    *.{hostname}\nHTTP     {http}\nHTTPS    {https}\n{}\n\
             Next: `pm deploy` in a project, and `pm user invite NAME --role admin` for the console.\n\
             Applications use the servers' own languages and databases, which `pm cluster runtime list` shows.",
            nodes.len(),
            if nodes.len() == 1 { "machine" } else { "machines" },
            ssh.unwrap_or_default()
        )
    })
}
