//! `pm domain cert dns`: the providers at which the cluster creates DNS records for wildcard certificates.

use clap::{Args, ValueEnum};
use common::api::dns::{DnsProvider, DnsZoneRequest, LIST, REMOVE, SET};
use common::id::HostPattern;
use serde_json::json;

use crate::commands::login::Secrets;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::table;
use crate::terminal::value;

/// Arguments of `pm domain cert dns`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm domain cert dns example.com cloudflare
  pm domain cert dns example.com route53 --key-id AKIA…
  pm domain cert dns example.com rfc2136 --server ns1.example.com --key-id acme
  pm domain cert dns example.com none
The token or key is asked for, or read from a line of standard input.")]
pub(crate) struct DnsArguments {
    /// The zone, as the provider lists it [default: list the zones].
    #[arg(value_parser = value::hostname, requires = "provider")]
    zone: Option<HostPattern>,
    /// The provider, or `none`.
    #[arg(value_enum, ignore_case = true)]
    provider: Option<ProviderName>,
    /// For route53, the ID of the access key; for rfc2136, the name of the TSIG key.
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
    /// For rfc2136, the primary name server.
    #[arg(long, value_name = "HOST[:PORT]")]
    server: Option<String>,
    /// For rfc2136, the algorithm of the key.
    #[arg(long, value_name = "NAME", default_value = "hmac-sha256")]
    algorithm: String,
    /// The URL of the provider's API, if it is not the usual one.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ProviderName {
    Cloudflare,
    Hetzner,
    Route53,
    Rfc2136,
    None,
}

pub(super) async fn run(connection: &Connection, arguments: &DnsArguments) -> CommandResult {
    let client = &connection.client;
    let output = connection.output;
    let Some(zone) = arguments.zone.clone() else {
        let zones = connection.get(&LIST, (), LIST.action).await?;
        let rows = zones.iter().map(|zone| vec![zone.zone.clone(), zone.provider.clone()]);
        return output.result(&zones, |_| table(&["ZONE", "PROVIDER"], rows));
    };

    let action = format!("set the DNS provider of `{zone}`");
    let key = idempotency_key()?;
    let result = match provider_from_arguments(arguments, &action)? {
        Some(provider) => {
            let request = DnsZoneRequest {
                secret: Secrets::new(&action).ask(&format!("Token or key for {}", provider.name()))?,
                provider,
                endpoint: arguments.endpoint.clone(),
            };
            client
                .change(&SET, zone.clone(), &request, Some(&key))
                .await
                .map(|()| format!("Created and removed a test record. Wildcards in `{zone}` can get certificates now."))
        }
        None => client
            .change(&REMOVE, zone.clone(), &(), Some(&key))
            .await
            .map(|()| format!("Removed the DNS provider of `{zone}`.")),
    };

    let text = result.map_err(connection.failed(action))?;
    output.result(&json!({ "zone": zone }), |_| text)
}

fn provider_from_arguments(arguments: &DnsArguments, action: &str) -> CommandResult<Option<DnsProvider>> {
    let required = |value: &Option<String>, flag: &str| {
        let missing = || CommandError::usage(action, format!("this provider needs {flag}"));
        value.clone().ok_or_else(missing)
    };
    Ok(Some(match arguments.provider {
        None | Some(ProviderName::None) => return Ok(None),
        Some(ProviderName::Cloudflare) => DnsProvider::Cloudflare {},
        Some(ProviderName::Hetzner) => DnsProvider::Hetzner {},
        Some(ProviderName::Route53) => DnsProvider::Route53 { key_id: required(&arguments.key_id, "--key-id")? },
        Some(ProviderName::Rfc2136) => DnsProvider::Rfc2136 {
            server: required(&arguments.server, "--server")?,
            key_id: required(&arguments.key_id, "--key-id")?,
            algorithm: arguments.algorithm.clone(),
        },
    }))
}
