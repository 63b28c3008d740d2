//! Makes a machine a node: it creates a cluster, restores one, or joins one.
//!
//! The ports that are chosen here are saved with the node, like flags. `paasmaker.yml` is never edited, and what it
//! sets takes precedence.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;
use std::{fs, io};

use agent::{NodeDirectory, NodePlan, NodeSettings, random_text};
use client::commands::token::PREFIX;
use client::connection::access::GlobalArguments;
use client::error::{CommandError, CommandResult, code};
use common::api::tokens::{CREATE, CreateToken};
use common::digest::Digest;
use common::rights::UserRole;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use tokio::time::Instant;

use super::{facts, service};
use crate::commands::cluster::init;
use crate::error::explain;

/// The usual ports, each followed by the port to take if another program has it.
const HTTP_PORTS: [u16; 2] = [80, 4253];
const HTTPS_PORTS: [u16; 2] = [443, 4254];
const SSH_PORTS: [u16; 2] = [2222, 4252];
/// The file in the data directory with the token of a join that is under way.
const JOIN_TOKEN: &str = "join-token";
/// The longest wait for a leader after a pacemaker has started.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two attempts during that wait.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn create(hostname: &str) -> CommandResult {
    init::create_with_defaults(hostname, prepare()?.overrides)
}

/// Restores the backup on standard input, which was made at `backup_time`.
pub(super) async fn restore(backup_time: Timestamp, passphrase: Option<&Secret>) -> CommandResult {
    let PreparedSettings { overrides, settings } = prepare()?;
    let data = facts::data_directory()?;
    let directory = NodeDirectory::lock(&data).map_err(explain)?;

    host::write_private(&data.join(facts::RESTORE_MARKER_FILE), backup_time.0.to_string().as_bytes())
        .map_err(|error| CommandError::file("begin the restore", &error))?;

    Box::pin(agent::restore(
        &directory,
        agent::BackupInput { backup: &mut io::stdin().lock(), passphrase },
        settings,
        overrides,
    ))
    .await
    .map_err(explain)
}

pub(super) fn end_restore() -> CommandResult {
    host::remove_if_present(&facts::data_directory()?.join(facts::RESTORE_MARKER_FILE))
        .map_err(|error| CommandError::file("end the restore", &error))
}

/// Joins a cluster. If an interrupted run has made this machine a node, the cluster accepts only the token of that run.
pub(super) async fn join(token: &Secret) -> CommandResult {
    let PreparedSettings { overrides, settings } = prepare()?;
    let data = facts::data_directory()?;
    let directory = NodeDirectory::lock(&data).map_err(explain)?;

    let token_file = data.join(JOIN_TOKEN);
    let failed = |error| CommandError::file("keep the join token", &error);
    let has_joined = match fs::read_to_string(&token_file) {
        Ok(earlier_token) => agent::join(&directory, &earlier_token, &settings, &overrides).await.is_ok(),
        Err(_) => false,
    };
    if !has_joined {
        host::write_private(&token_file, token.reveal().as_bytes()).map_err(failed)?;
        agent::join(&directory, token.reveal(), &settings, &overrides).await.map_err(explain)?;
    }

    host::remove_if_present(&token_file).map_err(failed)
}

/// The settings of a machine that is about to become a node.
struct PreparedSettings {
    /// The settings that are chosen here.
    overrides: NodeSettings,
    /// All settings, including those of `paasmaker.yml`.
    settings: NodeSettings,
}

/// Checks that the machine is free, and chooses its ports.
fn prepare() -> CommandResult<PreparedSettings> {
    let refuse = |reason: String| CommandError::new(code::IN_USE, "make the machine a node", reason);
    if let Some(node) = facts::read_node_facts()? {
        return Err(refuse(format!("it already is node {}", node.id)));
    }

    let configured = facts::read_configured_settings()?;
    let api = NodePlan::new(configured.clone(), &[]).map_err(explain)?.listen;
    if let Err(error) = host::port::listen_on(api) {
        let next = "stop the program that uses it, or set `advertise` in /etc/paasmaker/paasmaker.yml";
        return Err(refuse(format!("could not listen on {api}: {error}")).next(next));
    }

    // An agent without a cluster is restarted again and again, and locks the data directory each time.
    service::systemctl(&["stop"])?;
    end_restore()?;

    let pick_port = |[default, fallback]: [u16; 2]| {
        let is_free = TcpListener::bind((Ipv4Addr::UNSPECIFIED, default)).is_ok();
        Some(if is_free { default } else { fallback })
    };
    let mut overrides = NodeSettings {
        router_port: configured.router_port.or_else(|| pick_port(HTTP_PORTS)),
        router_https_port: configured.router_https_port.or_else(|| pick_port(HTTPS_PORTS)),
        ssh_port: configured.ssh_port.or_else(|| pick_port(SSH_PORTS)),
        ..NodeSettings::default()
    };
    if configured.router_port.is_none()
        && configured.trusted_clients.is_none()
        && overrides.router_port != Some(HTTP_PORTS[0])
    {
        // The web server on port 80 will forward requests.
        overrides.trusted_clients = Some(vec!["127.0.0.1/32".to_owned()]);
    }

    Ok(PreparedSettings { overrides: overrides.clone(), settings: overrides.or(configured) })
}

/// Creates an administrator's token with the node's certificate.
pub(super) async fn create_token(name: String, ttl: Option<Span>, global: &GlobalArguments) -> CommandResult<Secret> {
    let connection = crate::commands::agent::connect(&facts::data_directory()?, global)?;
    let token = format!("{PREFIX}{}", random_text().map_err(explain)?);

    let request = CreateToken {
        name,
        hash: Digest::of(token.as_bytes()),
        role: UserRole::Admin,
        workspace: None,
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        // With a pacemaker's certificate, no scope means the whole cluster.
        whole_cluster: false,
        ttl,
    };

    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        match connection.client.change(&CREATE, (), &request, None).await {
            Ok(_) => return Ok(Secret::new(token)),
            Err(error) if error.is_unreachable() && Instant::now() < deadline => {}
            Err(error) => return Err(connection.failed("create your token")(error)),
        }
        host::delay(ATTEMPT_INTERVAL).await;
    }
}
