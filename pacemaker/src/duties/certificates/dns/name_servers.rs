//! Asks name servers directly whether they have a record.
//!
//! Providers accept a change before their name servers have it, and an authority that looks too early counts that as
//! a failure. Resolvers are not asked for the record, because they would remember that it is missing.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use common::api::dns::DnsProvider;
use futures_util::future::join_all;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout};

use super::{Record, Zone};

const DNS_PORT: u16 = 53;
/// The longest wait for one response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a record may take to reach all name servers. Providers promise a minute or two.
const PROPAGATION_MAX: Duration = Duration::from_secs(240);
/// How long to wait if a firewall keeps this machine from asking the name servers.
const BLIND_WAIT: Duration = Duration::from_secs(90);
/// How long to wait for the other sites of a large provider, which share the address of the nearest site.
const ANYCAST_WAIT: Duration = Duration::from_secs(15);
/// The time between two rounds of questions.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Waits until every name server of the zone has the record, or as long as that should take.
///
/// The authority may see other servers than this machine does, so this never fails: the authority is asked anyway.
pub(super) async fn wait_for(zone: &Zone, record: &Record) {
    let servers = servers_of(zone).await.unwrap_or_else(|error| {
        tracing::info!(zone = zone.name, %error, "could not find the name servers of a zone");
        Vec::new()
    });

    let started = Instant::now();
    while started.elapsed() < PROPAGATION_MAX {
        let queries = servers.iter().map(|server| has_record(*server, record));
        let answers: Vec<bool> = join_all(queries).await.into_iter().flatten().collect();
        let all_answered = !answers.is_empty() && answers.len() == servers.len();
        let can_decide = all_answered || started.elapsed() >= BLIND_WAIT;
        if can_decide && !answers.contains(&false) {
            if all_answered && !matches!(zone.provider, DnsProvider::Rfc2136 { .. }) {
                host::delay(ANYCAST_WAIT).await;
            }
            return;
        }
        host::delay(POLL_INTERVAL).await;
    }

    let provider = zone.provider.name();
    tracing::warn!(
        zone = zone.name,
        provider,
        "a zone's name servers lack the new record: check that they are the provider's"
    );
}

/// One address of each of the zone's name servers.
async fn servers_of(zone: &Zone) -> io::Result<Vec<SocketAddr>> {
    let mut servers = Vec::new();
    let source = if let DnsProvider::Rfc2136 { server, .. } = &zone.provider {
        let primary = address_of(server).await?;
        servers.push(primary);
        primary
    } else {
        read_system_resolver().await?
    };

    for data in look_up(source, &zone.name, RecordType::NS).await? {
        if let RData::NS(server) = data {
            servers.extend(address_of(&server.to_string()).await);
        }
    }
    Ok(servers)
}

/// This machine's first resolver.
async fn read_system_resolver() -> io::Result<SocketAddr> {
    let settings = tokio::fs::read_to_string("/etc/resolv.conf").await?;
    settings
        .lines()
        .find_map(|line| {
            let address = line.strip_prefix("nameserver")?.split_whitespace().next()?;
            Some(SocketAddr::new(address.parse().ok()?, DNS_PORT))
        })
        .ok_or_else(|| io::Error::other("this machine has no resolver"))
}

async fn has_record(server: SocketAddr, record: &Record) -> io::Result<bool> {
    let answers = look_up(server, &record.name, RecordType::TXT).await?;
    Ok(answers.iter().any(|data| match data {
        RData::TXT(text) => text.txt_data.concat() == record.value.as_bytes(),
        _ => false,
    }))
}

async fn look_up(server: SocketAddr, domain: &str, kind: RecordType) -> io::Result<Vec<RData>> {
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(name(domain)?, kind));

    let response = Message::from_vec(&exchange(server, &question).await?).map_err(io::Error::other)?;
    let code = response.metadata.response_code;
    if ![ResponseCode::NoError, ResponseCode::NXDomain].contains(&code) {
        return Err(io::Error::other(format!("{server} responded with: {code}")));
    }
    Ok(response.answers.into_iter().map(|record| record.data).collect())
}

/// Sends a message over TCP, which needs neither repetitions nor a limit on the size, and returns the response.
pub(super) async fn exchange(server: SocketAddr, message: &Message) -> io::Result<Vec<u8>> {
    let bytes = message.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;

    let exchanging = async {
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(&[&length.to_be_bytes()[..], &bytes].concat()).await?;
        let mut response = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut response).await?;
        Ok(response)
    };
    let response: io::Result<_> = timeout(TIMEOUT, exchanging).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    response.map_err(|error| io::Error::other(format!("could not reach {server}: {error}")))
}

/// The address of `host` or `host:port`.
pub(super) async fn address_of(server: &str) -> io::Result<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = if server.parse::<IpAddr>().is_err() && server.contains(':') {
        lookup_host(server).await?.collect()
    } else {
        lookup_host((server, DNS_PORT)).await?.collect()
    };

    // More machines have a route for IPv4.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.first().copied().ok_or_else(|| io::Error::other(format!("`{server}` has no address")))
}

/// A fully qualified name.
pub(super) fn name(text: &str) -> io::Result<Name> {
    Name::from_ascii(format!("{}.", text.trim_end_matches('.')))
        .map_err(|_| io::Error::other(format!("`{text}` is not a DNS name")))
}
