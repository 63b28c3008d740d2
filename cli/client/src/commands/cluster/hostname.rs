//! `pm cluster hostname`: shows or changes the domain that generated hostnames end with.

use clap::Args;
use common::api::ClusterView;
use common::api::cluster::{FORGET_HOSTNAME, SET_HOSTNAME};
use common::api::network::{self, NetworkChange, NetworkView};
use common::id::HostPattern;
use serde_json::json;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::value;

/// Arguments of `pm cluster hostname`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
First point the wildcard DNS record of the new hostname, such as *.apps.example.com, to the routers. The names under
the previous one keep working until you forget it.")]
pub(crate) struct HostnameArguments {
    /// The new hostname [default: show the present one].
    #[arg(value_parser = value::hostname)]
    hostname: Option<HostPattern>,
    /// Stop serving the names under this former hostname.
    #[arg(long, value_name = "HOSTNAME", value_parser = value::hostname, conflicts_with = "hostname")]
    forget: Option<HostPattern>,
    /// Keep the hostname's wildcard pointing at the live routers, with the provider of `pm domain cert dns`. `=false`
    /// ends that, and leaves the records.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    manage_dns: Option<bool>,
}

pub(super) async fn run(connection: &Connection, arguments: &HostnameArguments) -> CommandResult {
    if let Some(hostname) = &arguments.hostname {
        set(connection, hostname).await?;
    }
    if let Some(previous) = &arguments.forget {
        let action = format!("forget the hostname `{previous}`");
        connection.change(&FORGET_HOSTNAME, previous.clone(), &(), &action).await?;
    }
    if arguments.manage_dns.is_some() {
        let change = NetworkChange { manages_records: arguments.manage_dns, ..NetworkChange::default() };
        connection.change(&network::CHANGE, (), &change, "change the management of address records").await?;
    }

    // A failure is ignored, because not every user may read this view.
    if let Ok(NetworkView { managed_name: Some(name), .. }) =
        connection.get(&network::VIEW, (), network::VIEW.action).await
    {
        connection.inform(&format!("The address records of {name} follow the live routers."));
    }

    let ClusterView { hostname, former_hostnames, .. } =
        connection.client.cluster().await.map_err(connection.failed("read the cluster's hostname"))?;
    let result = json!({ "hostname": hostname, "former_hostnames": former_hostnames });
    connection.print(&result, |_| {
        let previous = former_hostnames.iter().map(|previous| {
            format!("Names under {previous} still work, until `pm cluster hostname --forget {previous}`.\n")
        });
        format!("{hostname}\n{}", previous.collect::<String>())
    })
}

/// Changes the cluster's hostname.
pub(crate) async fn set(connection: &Connection, hostname: &HostPattern) -> CommandResult {
    let action = format!("change the cluster's hostname to `{hostname}`");
    connection.change(&SET_HOSTNAME, hostname.clone(), &(), &action).await
}
