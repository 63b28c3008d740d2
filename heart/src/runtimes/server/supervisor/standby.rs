//! The work of a server that is not the primary: follows the primary, or deletes its own data.

use std::fs;
use std::time::Duration;

use common::replication::{Lineage, Partner, ServerStage, SupervisorRequest};
use common::wal_archive::SLOT;
use host::Backoff;
use node::supervisor::call;
use tokio::time::Instant;

use super::copy::CopyRequest;
use super::member::{Member, standby_signal};
use super::primary::with_timeout;
use super::process::{Mode, Postgres};
use super::{copy, former, settings};
use crate::runtimes::server::log;
use crate::runtimes::server::postgres::major_of_data;

/// The time between two looks at PostgreSQL, and between two requests to a primary that is not ready.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The delay after a failure, which is likely to happen again.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The delays after failures to follow the primary. Each attempt may begin a copy of all its data.
const FOLLOW_BACKOFF: Backoff = Backoff::new(RETRY_DELAY, Duration::from_secs(30));
/// The time without progress after which a standby copies the data again, although its primary is running. Usually,
/// the primary has deleted log that the standby needs.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// Replaces [`STUCK_AFTER`] while PostgreSQL accepts no connections. It may be flushing all its files.
const START_STUCK_AFTER: Duration = Duration::from_secs(300);
/// The time limit for a primary's description, which includes measuring its files.
const DESCRIPTION_LIMIT: Duration = Duration::from_secs(5);

/// The shortest time for which a standby keeps log: two rounds of the archive.
const WAL_RETENTION: Duration = Duration::from_secs(120);
/// A query for the position up to which the log is applied, and whether more is arriving.
const PROGRESS_QUERY: &str =
    "SELECT pg_last_wal_replay_lsn()::text, EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";

/// Streams from the primary, and first copies its data if necessary.
pub(super) async fn follow(member: &Member, postgres: &mut Postgres, primary: Partner) -> ! {
    step_down(member, postgres).await;
    let mut can_stream = true;
    let mut backoff = FOLLOW_BACKOFF;

    loop {
        let attempt = async {
            let is_damaged = major_of_data(&member.live_dir()).is_err();
            if describe(member, primary)
                .await
                .is_some_and(|lineage| former::is_superseded(&member.live_dir(), &lineage))
            {
                can_stream = false;
            }

            if !can_stream || is_damaged || !standby_signal(&member.live_dir()).exists() {
                let lineage = wait_for_primary(member, primary).await;
                if !former::rejoin(member, &lineage).await? {
                    copy::replace_data(member, primary, &lineage).await?;
                }
                can_stream = true;
            }

            postgres.start(member, Mode::Standby(primary)).await?;
            let mut has_streamed = false;
            tokio::select! {
                error = postgres.ended() => {
                    if has_streamed {
                        backoff.reset();
                    }
                    can_stream = settings::go_back(member, &error) || has_streamed;
                    return Err(error);
                }
                () = until_stuck(member, primary, &mut has_streamed) => can_stream = false,
                never = keep_recent_log(member) => match never {},
            }

            log("could not catch up with the primary");
            step_down(member, postgres).await;
            Ok(())
        };
        if let Err(error) = attempt.await {
            member.fail(format!("could not follow the primary: {error}"));
            host::delay(backoff.next_wait()).await;
        }
    }
}

/// Stops while the primary gets other data. This copy stays until a new one is complete.
pub(super) async fn halt(member: &Member, postgres: &mut Postgres) -> ! {
    step_down(member, postgres).await;
    member.set_stage(ServerStage::Halted);

    std::future::pending().await
}

/// Deletes the data, once the primary has responded.
pub(super) async fn retire(member: &Member, postgres: &mut Postgres, primary: Partner) -> ! {
    step_down(member, postgres).await;
    let lineage = wait_for_primary(member, primary).await;

    let delete = async || {
        former::rejoin(member, &lineage).await?;
        copy::delete_data(member).await
    };
    while let Err(error) = delete().await {
        member.fail(format!("could not delete its copy of the data: {error}"));
        host::delay(RETRY_DELAY).await;
    }

    log("deleted this copy of the data, because it is no longer needed");
    member.set_stage(ServerStage::Deleted);
    std::future::pending().await
}

/// Stops PostgreSQL. A primary that stops cleanly hands its whole log to the standby, and needs no copy afterwards.
/// That is only possible until the standby takes over, which is one lease from now at the latest.
async fn step_down(member: &Member, postgres: &mut Postgres) {
    postgres.stop(Some(member.role().lease.duration())).await;
    member.set_stage(ServerStage::Waiting);
}

async fn describe(member: &Member, primary: Partner) -> Option<Lineage> {
    let request = &SupervisorRequest::Describe;
    call(primary.address, &member.settings.password, request, DESCRIPTION_LIMIT).await.ok()?
}

async fn wait_for_primary(member: &Member, primary: Partner) -> Lineage {
    loop {
        if let Some(lineage) = describe(member, primary).await {
            return lineage;
        }
        host::delay(POLL_INTERVAL).await;
    }
}

/// Reports the progress of streaming. Returns if there is none although the primary is running, once it is this
/// server's turn to copy. Until then it keeps trying, because its machine may only be overloaded.
async fn until_stuck(member: &Member, primary: Partner, has_streamed: &mut bool) {
    let mut position = None;
    let mut last_control_time = None;
    let mut last_progress = Instant::now();
    let mut copy_request = None;
    loop {
        host::delay(POLL_INTERVAL).await;
        // PostgreSQL refuses connections until it has applied its own log.
        let Ok(client) = with_timeout(member.connect()).await else {
            member.set_stage(ServerStage::Copying);
            let control_time =
                fs::metadata(member.live_dir().join("global/pg_control")).and_then(|file| file.modified()).ok();
            if control_time != last_control_time {
                last_control_time = control_time;
                last_progress = Instant::now();
                copy_request = None;
            } else if last_progress.elapsed() > START_STUCK_AFTER
                && describe(member, primary).await.is_some()
                && copy_request.get_or_insert_with(|| CopyRequest::new(member)).is_granted()
            {
                return;
            }
            continue;
        };

        while let Ok(row) = with_timeout(client.query_one(PROGRESS_QUERY, &[])).await {
            let applied: Option<String> = row.get(0);
            let is_streaming: bool = row.get(1);
            let has_advanced = applied != position;
            position = applied;

            // A request for deleted log also counts as streaming, for the moment until it is refused.
            let was_streaming = member.condition.borrow().stage == ServerStage::Streaming;
            member.set_stage(if is_streaming { ServerStage::Streaming } else { ServerStage::Waiting });
            *has_streamed |= is_streaming;

            let keeps_streaming = is_streaming && was_streaming;
            if has_advanced || keeps_streaming || describe(member, primary).await.is_none() {
                last_progress = Instant::now();
                copy_request = None;
            } else if last_progress.elapsed() > STUCK_AFTER
                && copy_request.get_or_insert_with(|| CopyRequest::new(member)).is_granted()
            {
                return;
            }
            host::delay(POLL_INTERVAL).await;
        }
    }
}

/// Keeps the log of the last minutes, so that the archive can continue here after a failover.
async fn keep_recent_log(member: &Member) -> ! {
    let create = "SELECT pg_create_physical_replication_slot($1, true) \
        WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1)";
    let advance = "SELECT pg_replication_slot_advance(slot_name, $2::text::pg_lsn) FROM pg_replication_slots \
        WHERE slot_name = $1 AND restart_lsn < $2::text::pg_lsn";

    let mut earlier_position: Option<String> = None;
    loop {
        let round = with_timeout(async {
            let client = member.connect().await?;
            client.execute(create, &[&SLOT]).await?;
            client.execute(advance, &[&SLOT, &earlier_position]).await?;
            client.query_one(PROGRESS_QUERY, &[]).await
        });
        let progress = round.await;

        let delay = match progress {
            Ok(row) => {
                earlier_position = row.get(0);
                WAL_RETENTION
            }
            // A round fails while PostgreSQL is starting, which `until_stuck` reports.
            Err(_) => RETRY_DELAY,
        };
        host::delay(delay).await;
    }
}
