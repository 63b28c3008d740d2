//! DNS records that prove to an authority who controls a domain: for wildcards, and for names behind a proxy.
//!
//! The provider of the domain's zone creates the records; each provider has a file here. For any other provider, an
//! administrator provides a hook: `dns` in the data directory of each machine with a pacemaker.
//!
//! ```text
//! dns add     ◄── {"name": "_acme-challenge.example.com", "value": "…"}    returns when it can be looked up
//! dns remove  ◄── the same
//! ```

mod cloudflare;
mod hetzner;
mod name_servers;
mod rfc2136;
mod route53;

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use common::api::dns::DnsProvider;
use common::secret::Secret;
use host::error_chain;
use pacemaker_core::records::certificates::DnsZone;
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};

use super::dns::rfc2136::NameServer;
use crate::auth::sealing::Sealer;
use crate::context::ClusterContext;
use crate::hook;

/// The name under which the secret of a provider is sealed.
pub(crate) const DNS_SEAL_NAME: &str = "PM_DNS";
/// How long resolvers may keep a record, in seconds: the least that all providers accept.
const RECORD_TTL_SECONDS: u32 = 60;
/// The longest wait for one response.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A TXT, A or AAAA record.
#[derive(Debug)]
pub(crate) struct Record {
    name: String,
    /// An address, or letters, digits, `-` and `_`, so it needs no escaping in any format.
    value: String,
}

impl Record {
    /// The record that proves the control of a domain.
    pub(super) fn challenge(domain: &str, value: &str) -> Self {
        Self { name: format!("_acme-challenge.{domain}"), value: value.to_owned() }
    }

    /// The record that leads a name to an address.
    pub(crate) fn address(name: &str, address: IpAddr) -> Self {
        Self { name: name.to_owned(), value: address.to_string() }
    }

    fn kind(&self) -> &'static str {
        match self.value.parse() {
            Ok(IpAddr::V4(_)) => "A",
            Ok(IpAddr::V6(_)) => "AAAA",
            Err(_) => "TXT",
        }
    }

    /// The value as a zone file has it.
    fn content(&self) -> String {
        if self.kind() == "TXT" { format!("\"{}\"", self.value) } else { self.value.clone() }
    }
}

/// A change of one record. Other values under the same name stay: another ACME client may be waiting for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Add,
    Remove,
}

/// Creates and removes the records of a domain.
#[derive(Debug)]
pub(super) enum DnsEditor {
    Provider(Zone),
    Hook(PathBuf),
}

impl DnsEditor {
    /// The editor for a hostname or wildcard, or why there is none.
    pub(super) fn of(name: &str, context: &ClusterContext) -> Result<Self, String> {
        let zone = context.read(|state| {
            let (name, zone) = state.dns_zone_of(name)?;
            Some(Zone::open(name, zone, &context.sealer))
        });
        let hook = context.programs.with_file_name("dns");

        match zone {
            Some(zone) => zone.map(Self::Provider).map_err(|error| error.to_string()),
            None if hook.exists() => Ok(Self::Hook(hook)),
            None => Err(format!(
                "a wildcard needs a DNS record: choose the provider that creates it with `pm domain cert dns`, or \
                 write the program {}",
                hook.display()
            )),
        }
    }

    /// Creates a record, and returns when it can be looked up.
    pub(super) async fn add(&self, record: &Record) -> io::Result<()> {
        self.change(Change::Add, record).await?;
        if let Self::Provider(zone) = self {
            name_servers::wait_for(zone, record).await;
        }
        Ok(())
    }

    /// Removes a record. A record that cannot be removed does no harm.
    pub(super) async fn remove(&self, record: &Record) {
        if let Err(error) = self.change(Change::Remove, record).await {
            tracing::warn!(name = record.name, %error, "could not remove a DNS record");
        }
    }

    async fn change(&self, change: Change, record: &Record) -> io::Result<()> {
        let action = match change {
            Change::Add => "add",
            Change::Remove => "remove",
        };
        let content = json!({ "name": record.name, "value": record.value });
        match self {
            Self::Provider(zone) => zone.change(change, record).await,
            Self::Hook(program) => hook::call(program, action, &content).await.map(drop),
        }
    }
}

/// A zone at its provider.
#[derive(Debug)]
pub(crate) struct Zone {
    name: String,
    provider: DnsProvider,
    secret: Secret,
    endpoint: Option<String>,
    client: Client,
}

impl Zone {
    pub(crate) fn open(name: &str, zone: &DnsZone, sealer: &Sealer) -> io::Result<Self> {
        let secret = sealer.open(DNS_SEAL_NAME, &zone.secret.0);
        let client = node::http::builder().timeout(TIMEOUT).build();
        Ok(Self {
            name: name.to_owned(),
            provider: zone.provider.clone(),
            secret: Secret::new(secret.map_err(io::Error::other)?),
            endpoint: zone.endpoint.clone(),
            client: client.map_err(io::Error::other)?,
        })
    }

    /// Tests the settings by creating a record and removing it. The first renewal would be too late to find a mistake.
    pub(crate) async fn probe(&self) -> io::Result<()> {
        let record = Record::challenge(&self.name, "paasmaker-test");
        self.change(Change::Add, &record).await?;
        self.change(Change::Remove, &record).await
    }

    /// Adds or removes a record.
    pub(crate) async fn change(&self, change: Change, record: &Record) -> io::Result<()> {
        let changed = match &self.provider {
            DnsProvider::Cloudflare {} => cloudflare::change(self, change, record).await,
            DnsProvider::Hetzner {} => hetzner::change(self, change, record).await,
            DnsProvider::Route53 { key_id } => route53::change(self, key_id, change, record).await,
            DnsProvider::Rfc2136 { server, key_id, algorithm } => {
                rfc2136::change(self, NameServer { server, key_id, algorithm }, change, record).await
            }
        };

        let provider = self.provider.name();
        changed.map_err(|error| io::Error::other(format!("{provider}: {error}")))
    }

    /// The URL of a path in the provider's API.
    fn url(&self, default: &str, path: &str) -> String {
        let base = self.endpoint.as_deref().unwrap_or(default);
        format!("{}{path}", base.trim_end_matches('/'))
    }

    /// Sends JSON with the secret as a bearer token. A response without JSON is `null`.
    async fn request(&self, method: Method, url: String, body: Option<Value>) -> io::Result<(StatusCode, Value)> {
        let response = node::retry::send(|| {
            let request = self.client.request(method.clone(), &url).bearer_auth(self.secret.reveal());
            match &body {
                Some(body) => request.json(body),
                None => request,
            }
        })
        .await;
        let response = response.map_err(|error| io::Error::other(error_chain(&error)))?;
        // Callers go by the status if the body is not JSON.
        Ok((response.status(), response.json().await.unwrap_or_default()))
    }
}

/// The error for a provider's refusal, with the provider's message if there is one.
fn refusal(status: StatusCode, message: &Value) -> io::Error {
    match message.as_str() {
        Some(message) => io::Error::other(message),
        None => io::Error::other(format!("the server responded with {status}")),
    }
}
