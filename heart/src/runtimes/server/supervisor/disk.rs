//! Watches the disk of a server that has a partner. PostgreSQL answers probes even if it cannot write.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::replication::ServerDuty;
use host::{blocking, free_bytes};
use tokio::time::timeout;

use super::member::Member;

/// The free space below which a disk counts as full: three segments of the log.
pub(super) const FREE_MIN_BYTES: u64 = 48 << 20;
const CHECK_DELAY: Duration = Duration::from_secs(1);
/// The time limit for writing one block. A busy disk needs far less.
const WRITE_LIMIT: Duration = Duration::from_secs(5);

/// Keeps the disk's trouble in the server's status up to date.
pub(super) async fn watch(member: Arc<Member>) {
    let report = |problem| {
        member.condition.send_modify(|condition| condition.disk_error = problem);
    };

    let mut roles = member.role.subscribe();
    while roles.wait_for(|role| role.as_ref().is_none_or(|role| role.duty != ServerDuty::Single)).await.is_ok() {
        let data = member.settings.data.clone();
        let mut checked = std::pin::pin!(blocking(move || check(&data)));
        let outcome = match timeout(WRITE_LIMIT, &mut checked).await {
            Ok(outcome) => outcome,
            Err(_) => {
                report(Some("its disk does not respond".to_owned()));
                checked.await
            }
        };

        report(outcome.err().map(|error| error.to_string()));
        host::delay(CHECK_DELAY).await;
    }
}

fn check(data: &Path) -> io::Result<()> {
    if free_bytes(data).is_some_and(|free| free < FREE_MIN_BYTES) {
        return Err(io::Error::other("its disk is full"));
    }

    let write = || {
        let mut file = host::write_in_place().open(data.join("disk-check"))?;
        file.write_all(b"\n")?;
        file.sync_data()
    };
    write().map_err(|error| io::Error::other(format!("could not write to its disk: {error}")))
}
