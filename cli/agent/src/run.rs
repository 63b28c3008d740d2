//! Runs a node from its start until a signal.

use std::sync::Arc;

use node::tls::NodeIdentity;

use crate::error::{Error, Reason};
use crate::node::{NodeOptions, RunningNode};
use crate::node_directory::NodeDirectory;
use crate::process::Signals;
use crate::roles::Roles;
use crate::settings::NodeSettings;
use crate::{join, shutdown};

/// Runs the node until a signal, and joins the cluster first if necessary. Applications keep running afterwards,
/// unless the machine is shutting down.
///
/// `overrides` are the settings to save for the next start. `announce` is called once everything is running.
///
/// # Errors
/// If the node cannot start, a role fails, or `announce` fails.
pub async fn run<E: From<Error>>(
    directory: NodeDirectory,
    mut options: NodeOptions,
    overrides: NodeSettings,
    announce: impl FnOnce(&RunningNode) -> Result<(), E>,
) -> Result<(), E> {
    let mut signals = Signals::listen()?;
    let mut roles = Roles::new();
    let heart = directory.role("heart");

    let starting = async {
        let identity = match directory.identity()? {
            Some(identity) => identity,
            None => join_now(&directory, &options.settings, &overrides).await?,
        };
        options.settings = options.settings.or(directory.record()?.given);
        RunningNode::start(Arc::new(directory), identity, options, &mut roles).await
    };
    let started = tokio::select! {
        node = starting => node.map(Some),
        _ = signals.next() => Ok(None),
    };
    let node = match started {
        Ok(node) => node,
        Err(error) => {
            roles.abandon().await;
            return Err(error.into());
        }
    };

    if let Some(node) = &node {
        announce(node)?;
        tokio::select! {
            _ = signals.next() => {}
            failure = roles.failure("keep the node running") => {
                roles.abandon().await;
                return Err(failure.into());
            }
        }
    }

    let mut stopped = Ok(());
    if shutdown::is_machine_stopping().await {
        if let Some(node) = &node {
            shutdown::drain(node).await;
        }
        roles.pause().cancel();
        stopped = shutdown::stop_applications(&heart).await;
    }
    roles.stop().await.and(stopped).map_err(E::from)
}

async fn join_now(
    directory: &NodeDirectory,
    settings: &NodeSettings,
    overrides: &NodeSettings,
) -> Result<NodeIdentity, Error> {
    let Some(token) = &settings.join else {
        let path = directory.path().to_owned();
        return Err(Error::new("start this node", Reason::NotJoined { path }));
    };
    join::run(directory, token, settings, overrides).await
}
