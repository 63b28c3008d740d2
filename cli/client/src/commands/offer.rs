//! `pm service offer`: manages the services that manifests can ask for.

use clap::{Args, Subcommand};
use common::api::offers::{CHECK, LIST, Offer, OfferView, PUT, REMOVE};
use common::id::{PluginName, WorkspaceStub};
use common::manifest::service::{FILESYSTEM, PROGRAM};
use common::secret::Secret;
use common::text::join_or;

use super::login::Secrets;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum OfferVerb {
    /// List the services that manifests can ask for.
    List,
    /// Offer databases on a server, or directories on shared storage, to applications.
    ///
    /// The server's password is asked for.
    Add(OfferArguments),
    /// Log in to an offer's server, and check that it allows what is needed.
    Check {
        /// The offer.
        offer: PluginName,
    },
    /// Remove an offer.
    Remove {
        /// The offer.
        offer: PluginName,
    },
}

/// Arguments of `pm service offer add`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service offer add paasmaker.service.postgres --host db1 --user postgres
  pm service offer add small-mysql --plugin mysql --host db2 --user root --only test
  pm service offer add paasmaker.service.s3bucket --host s3.eu-central-1.amazonaws.com --user KEY
  pm service offer add media --path /mnt/nfs
Manifests name the offer as `plugin`. Adding an offer again changes it.")]
pub(crate) struct OfferArguments {
    /// The name that manifests write as `plugin`.
    offer: PluginName,
    /// The plugin that provides the service [default: the name of the offer].
    #[arg(long, value_name = "PLUGIN")]
    plugin: Option<PluginName>,
    /// The server's hostname, as applications and pacemakers reach it.
    ///
    /// For S3 without encryption, write http://HOST.
    #[arg(long, required_unless_present_any = ["program", "path"], requires = "user")]
    host: Option<String>,
    /// The server's port, if it is not the usual one.
    #[arg(long, value_parser = value::port)]
    port: Option<u16>,
    /// The account that may create databases and accounts; for S3, the name of its key.
    #[arg(long, requires = "host")]
    user: Option<String>,
    /// How many connections each application may have at once.
    #[arg(long, value_name = "COUNT", value_parser = value::count)]
    connections: Option<u32>,
    /// Use a program of your own: the one with this name in `services` in the pacemakers' data directory.
    #[arg(long, conflicts_with_all = ["host", "plugin"])]
    program: bool,
    /// The mount point of storage that all nodes share, for the plugin paasmaker.service.filesystem.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["host", "port", "connections", "program"])]
    path: Option<String>,
    /// Only for applications of this workspace; may be repeated.
    #[arg(long, value_name = "WORKSPACE")]
    only: Vec<WorkspaceStub>,
    /// The server or the storage has moved here, with all the data that applications have on it.
    #[arg(long)]
    moved: bool,
    /// Allow connections without TLS, even if the server has or had it
    #[arg(long)]
    tls_optional: bool,
}

pub(crate) async fn run(connection: &Connection, verb: &OfferVerb) -> CommandResult {
    let client = &connection.client;
    match verb {
        OfferVerb::List => {
            let offers = connection.get(&LIST, (), "list the offers").await?;
            connection.print(&offers, |offers| describe(offers))
        }
        OfferVerb::Add(arguments) => add(connection, arguments).await,
        OfferVerb::Check { offer } => {
            let checked = client
                .change(&CHECK, offer.clone(), &(), None)
                .await
                .map_err(connection.failed(format!("check `{offer}`")))?;
            connection
                .print(&checked, |checked| format!("The server works, and allows what is needed: {}.", checked.version))
        }
        OfferVerb::Remove { offer } => {
            let action = format!("remove the offer `{offer}`");
            connection.change(&REMOVE, offer.clone(), &(), &action).await?;
            let empty = serde_json::json!({});
            connection.print(&empty, |_| format!("Removed the offer `{offer}`."))
        }
    }
}

async fn add(connection: &Connection, arguments: &OfferArguments) -> CommandResult {
    let name = &arguments.offer;
    let action = format!("add the offer `{name}`");
    let password = match &arguments.user {
        Some(user) => Secrets::new(&action).ask(&format!("Password of {user}"))?,
        None => Secret::default(),
    };

    let implied_plugin = if arguments.program {
        Some(PROGRAM)
    } else if arguments.path.is_some() {
        Some(FILESYSTEM)
    } else {
        None
    };
    let plugin = arguments.plugin.clone().or_else(|| PluginName::parse(implied_plugin?).ok());

    let offer = Offer {
        plugin: plugin.unwrap_or_else(|| name.clone()),
        hostname: arguments.host.clone().unwrap_or_default(),
        port: arguments.port,
        username: arguments.user.clone().unwrap_or_default(),
        password,
        path: arguments.path.clone(),
        connections: arguments.connections,
        workspaces: arguments.only.iter().cloned().collect(),
        is_moved: arguments.moved,
        is_tls_optional: arguments.tls_optional,
    };
    connection.change(&PUT, name.clone(), &offer, &action).await?;

    // The offer is kept even if the check fails, because the server may be started later.
    let checked = connection
        .client
        .change(&CHECK, name.clone(), &(), None)
        .await
        .map_err(connection.failed(format!("use the new offer `{name}`")))?;
    connection.print(&checked, |checked| {
        let detail = match &arguments.path {
            Some(path) => format!("Every node with a pacemaker or a heart must mount {path}"),
            None => format!("The server's version is {}", checked.version),
        };
        format!("Manifests can now ask for `plugin: {name}` under `services`. {detail}.")
    })
}

fn describe(offers: &[OfferView]) -> String {
    if offers.is_empty() {
        return "There are no offers; `pm service offer add` offers databases to applications.".to_owned();
    }

    let rows = offers.iter().map(|offer| {
        let workspaces: Vec<&str> = offer.workspaces.iter().map(|stub| stub.as_str()).collect();
        let workspaces = join_or(&workspaces, ", ", "all");
        let server = if offer.hostname.is_empty() {
            offer.path.clone().unwrap_or_default()
        } else if offer.requires_tls {
            format!("{}:{} (TLS)", offer.hostname, offer.port)
        } else {
            format!("{}:{}", offer.hostname, offer.port)
        };
        vec![offer.name.to_string(), offer.plugin.to_string(), server, workspaces, offer.services.to_string()]
    });
    table(&["OFFER", "PLUGIN", "SERVER", "WORKSPACES", "SERVICES"], rows)
}
