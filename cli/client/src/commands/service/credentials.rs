//! `pm service show --credentials`: the values for the form of an installer, as the application has them.

use clap::Args;
use common::api::settings::{Credentials, REVEAL_CREDENTIALS};
use serde_json::Value;

use super::orders::ApplicationService;
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::CommandResult;

/// The keys that installers ask for, each with its usual label.
const LABELS: [(&str, &str); 5] =
    [("hostname", "host"), ("port", "port"), ("database", "database"), ("username", "user"), ("password", "password")];

/// Arguments of `pm service show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArguments {
    #[command(flatten)]
    pub(super) target: ServiceTarget,
    /// Show the host, database, user and password with which the application connects. The audit log records this.
    #[arg(long)]
    pub(super) credentials: bool,
}

pub(super) async fn show(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let action = format!("show the credentials of a service of `{}`", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let credentials = connection.change(&REVEAL_CREDENTIALS, (application.id, service.name), &(), &action).await?;
    connection.print(&credentials, describe)
}

/// The usual keys first, and then the others that have a plain value.
fn describe(credentials: &Credentials) -> String {
    let others = credentials.keys().filter(|key| LABELS.iter().all(|(usual, _)| usual != key));
    let keys = LABELS.into_iter().chain(others.map(|key| (key.as_str(), key.as_str())));

    let line = |(key, label): (&str, &str)| match credentials.get(key)? {
        Value::String(text) => Some(format!("{label:<8}  {text}")),
        Value::Number(number) => Some(format!("{label:<8}  {number}")),
        _ => None,
    };
    Vec::from_iter(keys.filter_map(line)).join("\n")
}
