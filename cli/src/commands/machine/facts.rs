//! The facts about a machine that `pm up` needs: whether it is a node, its ports, its program and its firewall.

use std::path::{Path, PathBuf};
use std::{fs, io};

use agent::{NodePlan, NodeSettings};
use client::commands::machine::firewall::Firewall;
use client::commands::machine::{MachineFacts, NodeFacts};
use client::error::{CommandError, CommandResult};
use common::time::Timestamp;

use super::service;
use crate::configuration::{self, flags::ConfigurationArguments};
use crate::error::explain;

/// The file in the data directory that marks a restore as under way.
pub(super) const RESTORE_MARKER_FILE: &str = "restoring";

pub(super) fn inspect() -> CommandResult<MachineFacts> {
    service::check_systemd()?;
    service::check_settings()?;

    let (node, plan) = match stored_node()? {
        Some((node, plan)) => (Some(node), plan),
        None => {
            check_kernel()?;
            (None, NodePlan::new(read_configured_settings()?, &[]).map_err(explain)?)
        }
    };

    Ok(MachineFacts {
        address: plan.advertise().host.clone(),
        node,
        program: service::installed_program(),
        firewall: Firewall::find(),
        outgoing: agent::outgoing_addresses(),
    })
}

/// This machine's node, once it has joined a cluster.
pub(super) fn read_node_facts() -> CommandResult<Option<NodeFacts>> {
    Ok(stored_node()?.map(|(node, _)| node))
}

fn stored_node() -> CommandResult<Option<(NodeFacts, NodePlan)>> {
    let Some((identity, record)) = agent::stored_node(&data_directory()?).map_err(explain)? else {
        return Ok(None);
    };

    let mut settings = read_configured_settings()?.or(record.given);
    settings.advertise = settings.advertise.or(record.found);
    settings.roles.get_or_insert_with(|| identity.roles.iter().copied().collect());
    let plan = NodePlan::new(settings, &[]).map_err(explain)?;

    let node = NodeFacts {
        restoring: read_restore_marker(&data_directory()?.join(RESTORE_MARKER_FILE))?,
        id: identity.node,
        cluster: identity.cluster,
        authority: identity.authority,
        roles: plan.roles.iter().copied().collect(),
        api_port: plan.advertise().port,
        http_port: plan.router.port(),
        https_port: plan.https.map(|address| address.port()),
        ssh_port: plan.ssh.map(|address| address.port()),
        instance_ports: plan.instance_ports.0.clone().into_inner(),
    };
    Ok(Some((node, plan)))
}

/// The time of the backup that is being restored; none if no restore is under way.
fn read_restore_marker(file: &Path) -> CommandResult<Option<Timestamp>> {
    let action = format!("read {}", file.display());
    let bytes = match fs::read(file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(CommandError::file(action, &error)),
    };

    let backup_time = serde_json::from_slice(&bytes).map_err(|error| {
        CommandError::damaged(action, &error)
            .next("delete the file; if `pm up --restore` had not finished, run it again on empty machines")
    })?;
    Ok(Some(Timestamp(backup_time)))
}

/// The settings in `paasmaker.yml`.
pub(super) fn read_configured_settings() -> CommandResult<NodeSettings> {
    configuration::settings(&ConfigurationArguments { config: None }, NodeSettings::default())
}

pub(super) fn data_directory() -> CommandResult<PathBuf> {
    Ok(configuration::data_directory(&read_configured_settings()?))
}

/// Refuses a machine on which applications would run as root, unless its administrator has set `isolation`.
fn check_kernel() -> CommandResult {
    match heart::machine::kernel::too_old() {
        Some(reason) if read_configured_settings()?.isolation.is_none() => {
            let reason = format!("{reason}. Applications would run as root, and could read the keys of the cluster");
            Err(CommandError::failed("isolate applications", reason)
                .next("use a newer system, or accept this with `isolation: none` in /etc/paasmaker/paasmaker.yml"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_restore_marker_does_not_count_as_absent() {
        let root = tempfile::tempdir().unwrap();
        let [missing, intact, damaged] = ["missing", "intact", "damaged"].map(|name| root.path().join(name));
        fs::write(&intact, "17").unwrap();
        fs::write(&damaged, "").unwrap();

        assert_eq!(read_restore_marker(&missing).unwrap(), None);
        assert_eq!(read_restore_marker(&intact).unwrap(), Some(Timestamp(17)));
        assert!(read_restore_marker(&damaged).is_err());
    }
}
