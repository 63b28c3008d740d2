//! `pm user provider`: chooses the `OpenID` Connect provider at which people log in, or shows it.

use clap::Args;
use common::api::users::{PROVIDER, ProviderView, SET_PROVIDER};

use crate::connection::Connection;
use crate::error::CommandResult;

/// Arguments of `pm user provider`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Register the cluster at the provider as a public client without a secret, with the redirect URI
http://127.0.0.1:4259/ and, for machines without a browser, the device flow. Then give roles to groups:
  pm user provider https://login.example.com/realms/company --client paasmaker
  pm user role group:developers developer --in test")]
pub(crate) struct ProviderArguments {
    /// The issuer's URL, or `none` if people log in only with passwords.
    issuer: Option<String>,
    /// The cluster's client ID at the provider.
    #[arg(long, value_name = "ID", default_value = "paasmaker")]
    client: String,
    /// Trust people's addresses, although the provider does not say whether they are verified.
    ///
    /// Use this only if nobody but the provider's administrators can change them.
    #[arg(long)]
    trust_addresses: bool,
    /// The claim that lists a person's groups.
    #[arg(long, value_name = "NAME", default_value = "groups")]
    groups_claim: String,
}

pub(super) async fn run(connection: &Connection, arguments: &ProviderArguments) -> CommandResult {
    if let Some(issuer) = &arguments.issuer {
        let is_none = issuer.eq_ignore_ascii_case("none");
        let request = ProviderView {
            issuer: (!is_none).then(|| issuer.clone()),
            client: arguments.client.clone(),
            groups_claim: arguments.groups_claim.clone(),
            trusts_addresses: arguments.trust_addresses,
        };
        connection.change(&SET_PROVIDER, (), &request, SET_PROVIDER.action).await?;
    }
    let provider = connection.get(&PROVIDER, (), PROVIDER.action).await?;
    connection.print(&provider, |provider| match &provider.issuer {
        None => "People log in with passwords only.".to_owned(),
        Some(issuer) => format!(
            "People log in at {issuer}, which knows the cluster as `{}` and their groups as `{}`.",
            provider.client, provider.groups_claim
        ),
    })
}
