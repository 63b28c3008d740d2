//! Job logs of several pacemakers: nothing that was acknowledged is lost with a leader.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common::api::jobs::ABORT;
use common::id::JobId;
use common::node::{NodeDescription, Role};
use pacemaker_client::Client;

use crate::deploy::start_deploy;
use crate::group::Group;
use crate::harness::{NODE, eventually};
use crate::node::description;

#[tokio::test]
async fn chunk_sent_to_any_pacemaker_is_readable_from_all() {
    let group = Group::with_voters(3).await;
    let job = start_long_job(&group).await;
    let mut followers = Vec::new();
    for pacemaker in group.running.values() {
        let client = pacemaker.administrator();
        followers.push(tokio::spawn(async move { client.job_log(job, 0, true).await.unwrap() }));
    }

    let mut length = 0;
    for (member, pacemaker) in &group.running {
        let line = Bytes::from(format!("by {member}\n"));
        length = pacemaker.node().append_job_log(job, length, line).await.unwrap();
    }

    assert_eq!(length, 15);
    for follower in followers {
        let chunk = tokio::time::timeout(Duration::from_secs(10), follower).await;
        assert!(chunk.unwrap().unwrap().bytes.starts_with(b"by 1\n"));
    }
    for pacemaker in group.running.values() {
        let client = pacemaker.administrator();
        assert_eq!(read_log_text(&client, job).await, "by 1\nby 2\nby 3\n");
    }
}

#[tokio::test]
async fn builder_continues_without_loss_after_the_leader_dies() {
    let mut group = Group::with_voters(3).await;
    let job = start_long_job(&group).await;
    let mut expected = String::new();

    for round in 0..3 {
        let builder = builder(&group);
        for line in 0..20 {
            let line = format!("round {round} line {line}\n");
            append(&builder, job, &expected, &line).await;
            expected.push_str(&line);
        }

        let leader = group.leader().await;
        group.crash(leader);
        let builder = self::builder(&group);
        let line = format!("round {round} without {leader}\n");
        append(&builder, job, &expected, &line).await;
        expected.push_str(&line);

        group.start(leader).await;
        group.running[&leader].ready().await;
        // The former leader was away, but still shows the whole log.
        let client = group.running[&leader].administrator();
        assert_eq!(read_log_text(&client, job).await, expected);
    }

    for pacemaker in group.running.values() {
        assert_eq!(read_log_text(&pacemaker.administrator(), job).await, expected);
    }
}

#[tokio::test]
async fn log_that_only_the_majority_has_outlives_its_leader() {
    let mut group = Group::with_voters(3).await;
    let job = start_long_job(&group).await;
    let leader = group.leader().await;
    let lagging = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    group.crash(lagging);
    append(&builder(&group), job, "", "acknowledged\n").await;

    // One of the two members that have the line dies, and either of the remaining members may become the leader.
    group.start(lagging).await;
    group.running[&lagging].ready().await;
    group.crash(leader);
    append(&builder(&group), job, "acknowledged\n", "and more\n").await;

    for member in [lagging, other] {
        let client = group.running[&member].administrator();
        assert_eq!(read_log_text(&client, job).await, "acknowledged\nand more\n");
    }
}

#[tokio::test]
async fn log_of_a_finished_job_is_closed_on_every_pacemaker() {
    let group = Group::with_voters(3).await;
    let job = start_long_job(&group).await;
    append(&builder(&group), job, "", "last words\n").await;
    let client = group.client();
    client.change(&ABORT, job, &(), Some("key")).await.unwrap();

    for pacemaker in group.running.values() {
        let refusal = pacemaker.node().append_job_log(job, 11, Bytes::from("late")).await.unwrap_err();
        let code = refusal.problem().map(|problem| problem.code.as_str());
        assert_eq!(code, Some("job_ended"));

        let client = pacemaker.administrator();
        let end = eventually("the log has ended", async || {
            let chunk = client.job_log(job, 0, true).await.unwrap();
            chunk.is_end.then_some(chunk)
        })
        .await;
        assert_eq!(end.bytes, "last words\n");
    }
}

/// A job that goes on for as long as the test.
async fn start_long_job(group: &Group) -> JobId {
    let heart = NodeDescription {
        key: "heart".to_owned(),
        roles: BTreeSet::from([Role::Heart, Role::Router]),
        ..description("http://127.0.0.1:1")
    };
    builder(group).register_node(&heart).await.unwrap();
    start_deploy(&group.client(), b"source").await
}

fn builder(group: &Group) -> Client {
    let urls: Vec<String> = group.running.values().map(|pacemaker| pacemaker.url.clone()).collect();
    Client::new(&urls, NODE).unwrap()
}

/// Appends a line after the text `before`, and retries as a builder does until the line is acknowledged.
async fn append(builder: &Client, job: JobId, before: &str, line: &str) {
    let offset = before.len() as u64;
    let end = offset + line.len() as u64;
    eventually("the piece is acknowledged", async || {
        let bytes = Bytes::from(line.to_owned());
        let length = builder.append_job_log(job, offset, bytes).await.ok()?;
        assert!(length >= offset, "{length}: something acknowledged is lost");
        (length == end).then_some(())
    })
    .await;
}

async fn read_log_text(client: &Client, job: JobId) -> String {
    let chunk = client.job_log(job, 0, false).await.unwrap();
    String::from_utf8(chunk.bytes.to_vec()).unwrap()
}
