//! The leader changes: quickly when its process ends, without a failed write when it stops in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use crate::group::{Group, workspace};
use crate::harness::eventually;

/// Far below the shortest timeout after which silence starts an election, and far above the duration of an election
/// that a closed connection starts.
const FAST_FAILOVER: Duration = Duration::from_millis(400);
/// Attempts to see two elections that were too quick for a timeout. A busy machine stalls in many of them.
const ROUNDS_MAX: usize = 40;
/// The number of concurrent commands, so that a log becomes long in a short time.
const CONCURRENCY: usize = 200;
/// More than openraft sends as entries to a follower that was away.
const LONG_LOG: usize = 11_000;

#[tokio::test]
async fn leader_whose_process_exits_is_replaced_immediately() {
    let mut group = Group::with_voters(3).await;
    let mut times = Vec::new();
    while times.iter().filter(|time| **time < FAST_FAILOVER).count() < 2 {
        let round = times.len();
        assert!(round < ROUNDS_MAX, "{times:?}");

        let leader = group.leader().await;
        group.crash(leader);
        let started = Instant::now();
        let (_, survivor) = group.running.iter().next().unwrap();
        let client = survivor.administrator();
        let stub = format!("round-{round}");
        eventually("a write is accepted", async || client.create_workspace(&workspace(&stub), &stub).await.ok()).await;
        times.push(started.elapsed());

        group.start(leader).await;
        group.running[&leader].ready().await;
    }
}

#[tokio::test]
async fn graceful_leader_shutdown_fails_no_write() {
    let mut group = Group::with_voters(3).await;
    let leader = group.leader().await;
    let client = group.running.iter().find(|(member, _)| **member != leader).unwrap().1.administrator();
    let is_done = Arc::new(AtomicBool::new(false));
    let done_flag = Arc::clone(&is_done);
    let writing = tokio::spawn(async move {
        let mut count = 0;
        while !done_flag.load(Ordering::Relaxed) || count == 0 {
            let stub = format!("write-{count}");
            client.create_workspace(&workspace(&stub), &stub).await.unwrap();
            count += 1;
        }
        count
    });

    group.running.remove(&leader).unwrap().stop().await.unwrap();
    group.leader().await;
    is_done.store(true, Ordering::Relaxed);

    let count = writing.await.unwrap();
    let (survivor, _) = group.running.iter().next().unwrap();
    let stubs = group.stubs(*survivor).await;
    for number in 0..count {
        assert!(stubs.contains(&format!("write-{number}")), "{number} is lost");
    }
}

#[tokio::test]
async fn member_that_was_offline_for_long_catches_up_from_a_snapshot() {
    let mut group = Group::with_voters(3).await;
    let leader = group.leader().await;
    let offline = *group.running.keys().find(|member| **member != leader).unwrap();
    group.write("taken").await;
    group.crash(offline);

    let client = group.running[&leader].administrator();
    for round in 0..LONG_LOG / CONCURRENCY {
        // These requests are refused, but each still adds an entry to the log.
        let refused = (0..CONCURRENCY).map(|number| {
            let client = client.clone();
            async move {
                let key = format!("{round} {number}");
                let mut body = workspace("taken");
                body.name.clone_from(&key);
                let again = client.create_workspace(&body, &key).await;
                assert_eq!(again.unwrap_err().status(), Some(409));
            }
        });
        join_all(refused).await;
    }

    group.write("last").await;
    group.start(offline).await;
    group.running[&offline].ready().await;

    group.wait_for_workspace(offline, "last").await;
    let snapshots = group.data(offline).join("snapshots");
    assert!(std::fs::read_dir(snapshots).unwrap().count() > 0);
}
