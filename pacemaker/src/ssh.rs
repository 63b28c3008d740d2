//! The SSH server, through which users run `pm` from any computer.
//!
//! ```text
//! ssh pm@cluster logs shop ─► the key's user (`connection`) ─► `pm ssh-session` on a heart (`command`) ─► the API
//! ```
//! The server interprets no command. It passes each command to `pm` in an empty sandbox, with a token for the user's
//! rights, so the API authorizes it like any other request. A forwarded port is such a command too.

mod command;
mod connection;
pub(crate) mod keys;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use common::user::UserName;
use russh::server::Config;
use russh::{MethodKind, MethodSet};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::context::ClusterContext;
use crate::nodes::one_off::OneOffs;
use crate::quota::Quota;

/// Open connections in total. Each takes a descriptor that the router may need.
const CONNECTIONS_MAX: usize = 512;
/// Open connections from one address: enough for an office, and too few for a scanner to lock others out.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 32;
/// Commands and forwarded connections of one user. Each takes one of a heart's 32 places for sessions.
pub(crate) const COMMANDS_PER_USER_MAX: usize = 10;
/// The time after which a silent client is asked for a sign of life. After three intervals, it is disconnected.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after a connection could not be accepted, usually for lack of descriptors.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);

/// The state that all connections share.
struct SshServer {
    config: Arc<Config>,
    context: ClusterContext,
    one_offs: OneOffs,
    commands: Quota<UserName>,
}

/// Serves SSH on `address`, if there is one, until `shutdown`. A failure does not stop the pacemaker.
pub(crate) async fn serve(
    address: Option<SocketAddr>,
    context: ClusterContext,
    one_offs: OneOffs,
    shutdown: CancellationToken,
) {
    if let Some(address) = address
        && let Some(Err(error)) = shutdown.run_until_cancelled(listen(address, context, one_offs)).await
    {
        tracing::error!(
            %address,
            %error,
            "could not serve SSH: free the port or change `ssh_port`, and restart the agent"
        );
    }
    shutdown.cancelled().await;
}

async fn listen(address: SocketAddr, context: ClusterContext, one_offs: OneOffs) -> io::Result<()> {
    let listener = TcpListener::from_std(host::port::listen_on(address)?)?;

    let mut config = Config::default();
    config.keys = vec![keys::host_key(&context.sealer)];
    config.methods = MethodSet::from(&[MethodKind::PublicKey][..]);
    // Clients try their keys in turn, and there is no password to guess.
    config.auth_rejection_time = Duration::ZERO;
    config.inactivity_timeout = None;
    config.keepalive_interval = Some(KEEPALIVE_INTERVAL);
    config.max_channels = 2 * COMMANDS_PER_USER_MAX;
    let server = Arc::new(SshServer {
        config: Arc::new(config),
        context,
        one_offs,
        commands: Quota::new(COMMANDS_PER_USER_MAX),
    });

    let addresses: Quota<IpAddr> = Quota::new(CONNECTIONS_PER_ADDRESS_MAX);
    let mut connections = JoinSet::new();
    loop {
        let (stream, client) = match listener.accept().await {
            Ok((stream, client)) => (stream, SocketAddr::new(client.ip().to_canonical(), client.port())),
            Err(error) => {
                tracing::debug!(%error, "could not accept an SSH connection");
                host::delay(ACCEPT_DELAY).await;
                continue;
            }
        };

        while connections.try_join_next().is_some() {}
        let has_room = connections.len() < CONNECTIONS_MAX;
        let permit = if has_room { addresses.acquire(client.ip()) } else { None };
        let Some(permit) = permit else {
            tracing::debug!(%client, "refused an SSH connection: too many are open");
            continue;
        };

        let server = Arc::clone(&server);
        connections.spawn(async move {
            if let Err(error) = Box::pin(connection::serve(server, stream, client)).await {
                tracing::debug!(%client, %error, "an SSH connection failed");
            }
            drop(permit);
        });
    }
}
