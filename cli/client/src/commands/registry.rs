//! `pm workspace registry`: logins and mirrors for the images of a workspace.

use clap::Subcommand;
use common::api::NoQuery;
use common::api::registries::{ADD, LIST, NewRegistry, REMOVE, RegistryView};
use common::application::image::registry_name;
use common::secret::Secret;
use serde_json::json;

use super::login::Secrets;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::output::table;

#[derive(Debug, Subcommand)]
pub(crate) enum RegistryVerb {
    /// Add a registry to the workspace, or replace its login.
    #[command(after_long_help = "\
  pm workspace registry add ghcr.io --username deploy-bot          asks for the password or token
  pm workspace registry add docker.io --mirror mirror.example.com
Every developer of the workspace can use the login, and a Dockerfile can read it: use a token that may only pull.")]
    Add {
        /// The host in the names of images.
        #[arg(value_parser = parse_host)]
        registry: String,
        /// The user name. The password is asked for, or read from standard input.
        #[arg(long)]
        username: Option<String>,
        /// The host to ask instead.
        #[arg(long, value_name = "HOST", value_parser = parse_host)]
        mirror: Option<String>,
    },
    /// List the registries of the workspace.
    List,
    /// Remove a registry. Releases that were pulled from it keep working.
    Remove {
        /// The host in the names of images.
        #[arg(value_parser = parse_host)]
        registry: String,
    },
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    registry_name(text).ok_or("expected a hostname with an optional port, such as ghcr.io")
}

pub(crate) async fn run(connection: &Connection, verb: &RegistryVerb) -> CommandResult {
    let client = &connection.client;
    let output = connection.output;
    let workspace = connection.workspace.clone();
    match verb {
        RegistryVerb::Add { registry, username, mirror } => {
            let password = if username.is_some() {
                Some(Secrets::new(ADD.action).read_multiline("Password or token")?)
            } else {
                None
            };
            let request = NewRegistry {
                registry: registry.clone(),
                mirror: mirror.clone(),
                username: username.clone(),
                password: password
                    .map(|password| Secret::new(password.reveal().trim_end_matches(['\r', '\n']).to_owned())),
            };
            let added = client
                .change(&ADD, workspace, &request, Some(&idempotency_key()?))
                .await
                .map_err(connection.failed(ADD.action))?;
            output.result(&added, |_| format!("Added {registry} to workspace `{}`.", connection.workspace))
        }
        RegistryVerb::List => {
            let registries = client.get(&LIST, workspace, &NoQuery {}).await.map_err(connection.failed(LIST.action))?;
            output.result(&registries, |registries| human(registries))
        }
        RegistryVerb::Remove { registry } => {
            connection.change(&REMOVE, (workspace, registry.clone()), &(), REMOVE.action).await?;
            output.result(&json!({ "removed": registry }), |_| format!("Removed {registry}."))
        }
    }
}

fn human(registries: &[RegistryView]) -> String {
    if registries.is_empty() {
        return "There are no registries: public images need none, and `pm workspace registry add` adds a private one."
            .to_owned();
    }

    let rows = registries
        .iter()
        .cloned()
        .map(|view| vec![view.registry, view.username.unwrap_or_default(), view.mirror.unwrap_or_default()]);
    table(&["REGISTRY", "USER", "MIRROR"], rows)
}
