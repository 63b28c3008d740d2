//! The hostname and the certificates of a cluster that `pm up` sets up.

use std::net::IpAddr;

use clap::ValueEnum;
use common::api::certificates::{AuthorityRequest, CertificatesView, LIST, NewAuthority, SET_AUTHORITY};
use common::api::cluster::FORGET_HOSTNAME;
use common::id::HostPattern;
use common::routing_table::API_LABEL;

use super::addresses::resolve;
use super::quota::{DEFAULT_SERVICE, OTHER_SERVICE, is_exhausted};
use super::server::Server;
use super::{ACTION, UpArguments};
use crate::commands::cert::LETS_ENCRYPT;
use crate::commands::cluster;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// An authority that needs no further settings. `pm domain cert authority` has the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum AuthorityName {
    Letsencrypt,
    Cluster,
    None,
}

/// The given domain, or else the server's address under the wildcard DNS service.
pub(super) fn choose_hostname(server: &Server<'_>, arguments: &UpArguments) -> CommandResult<HostPattern> {
    hostname_under(arguments.wildcard_dns.as_str(), server, arguments)
}

/// The wildcard DNS service of a hostname that `pm up` may have generated.
pub(super) fn service_of<'a>(hostname: &str, arguments: &'a UpArguments) -> Option<&'a str> {
    [arguments.wildcard_dns.as_str(), OTHER_SERVICE]
        .into_iter()
        .find(|service| hostname.ends_with(&format!(".{service}")))
}

fn hostname_under(service: &str, server: &Server<'_>, arguments: &UpArguments) -> CommandResult<HostPattern> {
    if let Some(domain) = &arguments.domain {
        return Ok(domain.clone());
    }
    let address = server.public_addresses.first().map(|address| match address {
        IpAddr::V4(address) => address.to_string().replace('.', "-"),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join("-"),
    });
    let name = address.and_then(|address| HostPattern::parse(&format!("{address}.{service}")).ok());
    let reason = format!("could not find the address of {server}");
    name.ok_or_else(|| CommandError::failed(ACTION, reason).next("name a domain with --domain"))
}

/// Sets the cluster's hostname and authority where they differ from the arguments. Returns the hostname.
pub(super) async fn configure(
    connection: &Connection,
    first: &Server<'_>,
    arguments: &UpArguments,
) -> CommandResult<String> {
    let client = &connection.client;
    let mut current = client.cluster().await.map_err(connection.failed(ACTION))?.hostname;
    let is_alone = client.nodes().await.map_err(connection.failed(ACTION))?.len() == 1;
    let service = service_of(&current, arguments);
    let has_new_address = arguments.restore.is_some() || (is_alone && !arguments.public_address.is_empty());
    // A generated hostname contains the address of the first server.
    let has_moved = has_new_address && service.is_some();
    if arguments.domain.is_some() || has_moved {
        let wanted = hostname_under(service.unwrap_or(DEFAULT_SERVICE), first, arguments)?;
        if wanted.as_str() != current {
            cluster::hostname::set(connection, &wanted).await?;
            connection.inform(&format!("changed the hostname to {wanted}; names under {current} keep their routes"));
            current = wanted.to_string();
        }
    }

    let authority = fetch_certificates(connection).await?.authority;
    // `None` without an authority, and `Some(None)` for the cluster's own.
    let directory = authority.as_ref().map(|authority| authority.directory.as_deref());
    let applications = client.applications(None, None).await.map_err(connection.failed(ACTION))?;
    // A cluster that is in use keeps the authority that its administrator chose, even if that is none.
    let needs_change = match arguments.certificates {
        Some(AuthorityName::Letsencrypt) => directory != Some(Some(LETS_ENCRYPT)),
        Some(AuthorityName::Cluster) => directory != Some(None),
        Some(AuthorityName::None) => directory.is_some(),
        None => directory.is_none() && applications.is_empty(),
    };

    if needs_change {
        set_authority(connection, first, arguments).await?;
    }
    Ok(current)
}

/// Moves an empty cluster from the default wildcard DNS service to the other service, if the default's quota of
/// certificates is exhausted. Returns the new hostname.
pub(super) async fn escape_quota(
    connection: &Connection,
    current: &str,
    arguments: &UpArguments,
) -> CommandResult<Option<String>> {
    let other_hostname = current.replace(DEFAULT_SERVICE, OTHER_SERVICE);
    let (Ok(old), Ok(new)) = (HostPattern::parse(current), HostPattern::parse(&other_hostname)) else {
        return Ok(None);
    };

    let name = format!("{API_LABEL}.{current}");
    let mut missing = fetch_certificates(connection).await?.missing.into_iter();
    let applications = connection.client.applications(None, None).await;
    if arguments.domain.is_some()
        || service_of(current, arguments) != Some(DEFAULT_SERVICE)
        || !missing.any(|missing| missing.name == name && is_exhausted(&missing))
        || !applications.map_err(connection.failed(ACTION))?.is_empty()
        || resolve(&other_hostname).await.is_empty()
    {
        return Ok(None);
    }

    let notice = format!("{DEFAULT_SERVICE} has no certificates left: switching to {new}");
    connection.inform(&notice);
    cluster::hostname::set(connection, &new).await?;
    connection.change(&FORGET_HOSTNAME, old, &(), ACTION).await?;
    Ok(Some(other_hostname))
}

async fn set_authority(connection: &Connection, first: &Server<'_>, arguments: &UpArguments) -> CommandResult {
    let is_private = first.public_addresses.first().copied().is_some_and(common::network::is_private);
    // A domain may lead through NAT to a private address.
    let default =
        if is_private && arguments.domain.is_none() { AuthorityName::Cluster } else { AuthorityName::Letsencrypt };

    let authority = match arguments.certificates.unwrap_or(default) {
        AuthorityName::None => None,
        AuthorityName::Cluster => Some(NewAuthority::Cluster {}),
        AuthorityName::Letsencrypt => {
            connection.inform("requesting certificates from Let's Encrypt, under its terms of service");
            Some(NewAuthority::Acme {
                directory: LETS_ENCRYPT.to_owned(),
                email: arguments.email.clone(),
                roots: None,
                port: None,
                customer: None,
            })
        }
    };

    let request = AuthorityRequest { authority };
    connection.change(&SET_AUTHORITY, (), &request, SET_AUTHORITY.action).await
}

pub(super) async fn fetch_certificates(connection: &Connection) -> CommandResult<CertificatesView> {
    connection.get(&LIST, (), LIST.action).await
}
