//! Answers the requests of the leader and of the other server.

use std::{fs, io};

use common::id::NodeId;
use common::replication::{Lineage, ServerDuty, ServerRole, ServerStatus, SupervisorRequest};
use common::time::Span;
use node::supervisor::SignedConnection;
use tokio::net::TcpStream;

use super::member::{Member, grant_expiry, query_failed};
use crate::machine::clock::BootTime;
use crate::runtimes::server::postgres::REPLACED_FILE;

/// A query for the fields of a [`Lineage`]. The first timeline has no history file.
const LINEAGE_QUERY: &str = "SELECT system_identifier::text, \
    coalesce(pg_read_file('pg_wal/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '.history', \
    0, 900000, true), ''), \
    (SELECT sum(pg_database_size(oid))::bigint FROM pg_database) FROM pg_control_system()";

/// Answers one request.
pub(super) async fn handle(stream: TcpStream, member: &Member) -> io::Result<()> {
    let mut connection = SignedConnection::accept(stream, &member.settings.password).await?;
    match connection.receive().await? {
        SupervisorRequest::Instruct { role, predecessor_has_stopped, must_delay_copy } => {
            let status = match role {
                Some(role) => {
                    member.condition.send_modify(|condition| condition.must_delay_copy = must_delay_copy);
                    assign_role(member, &role, predecessor_has_stopped)
                }
                None => member.status(),
            };
            connection.send(&status).await
        }
        SupervisorRequest::Renew { primary, lease } => connection.send(&grant_lease(member, primary, lease)).await,
        SupervisorRequest::Describe => connection.send(&describe(member).await?).await,
        SupervisorRequest::CheckSettings { revision } => {
            let progress = member.choice.lock().progress(revision);
            connection.send(&progress).await
        }
    }
}

/// Takes a role unless it is outdated. Within an epoch, only the partner's address can change.
fn assign_role(member: &Member, role: &ServerRole, predecessor_has_stopped: bool) -> ServerStatus {
    let current = member.role();
    if role.epoch < current.epoch {
        return member.status();
    }

    if *role != current
        && let Err(error) = member.take_role(role.clone())
    {
        let status = member.status();
        let trouble = status.trouble.or_else(|| Some(format!("could not store its role: {error}")));
        return ServerStatus { trouble, ..status };
    }

    if matches!(role.duty, ServerDuty::Alone(_)) && !member.is_forced() {
        member.set_lease(BootTime::now().after(role.lease));
    }
    if predecessor_has_stopped && role.duty.is_primary() {
        member.condition.send_modify(|condition| condition.granted_until = BootTime(0));
    }

    member.status()
}

/// Promises not to take over during a lease, if this is the standby of that primary.
fn grant_lease(member: &Member, primary: NodeId, lease: Span) -> bool {
    let is_its_standby = matches!(member.duty(), Some(ServerDuty::Standby(partner)) if partner.node == primary);
    if is_its_standby {
        let until = grant_expiry(lease);
        member.condition.send_modify(|condition| condition.granted_until = condition.granted_until.max(until));
    }
    is_its_standby
}

/// Describes the data; none unless this is a running primary.
async fn describe(member: &Member) -> io::Result<Option<Lineage>> {
    if !member.access.borrow().is_ready {
        return Ok(None);
    }
    let client = member.connect().await.map_err(query_failed)?;
    let row = client.query_one(LINEAGE_QUERY, &[]).await.map_err(query_failed)?;
    let replaced = match fs::read_to_string(member.live_dir().join(REPLACED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        text => text?.lines().map(str::to_owned).collect(),
    };
    Ok(Some(Lineage { system: row.get(0), history: row.get(1), replaced, bytes: row.get::<_, i64>(2).unsigned_abs() }))
}
