//! Receivers that misbehave. No call takes longer than its timeout, or reads more than the size limit.

use std::time::{Duration, Instant};

use common::api::CronRunState::{Failed, Succeeded, TimedOut};
use common::api::{CronRunState, CronRunView};

use crate::crons::{NEVER, World};

/// Longer than any run may take, but far shorter than a hostile receiver would keep it waiting.
const TIME_LIMIT: Duration = Duration::from_secs(10);

async fn start_world(quantity: u32, uris: &[&str]) -> World {
    let crons: String = uris
        .iter()
        .map(|uri| format!("{{runspec: \"{NEVER}\", uri: \"{uri}\", timeout: 2s, overlap: allow}}\n"))
        .collect();
    World::with(quantity, &crons).await
}

async fn check(world: &World, uri: &str, state: CronRunState, expected_text: &str) -> CronRunView {
    let started = Instant::now();
    let run = world.run(uri).await;
    assert_eq!(run.state, state, "{uri}: {run:?}");
    assert!(run.outcome.contains(expected_text), "{uri}: {run:?}");
    assert!(started.elapsed() < TIME_LIMIT, "{uri}");
    run
}

#[tokio::test]
async fn malformed_responses_fail_the_run_with_a_readable_reason() {
    let world = start_world(
        1,
        &["/garbage", "/close", "/bomb", "/headers", "/short", "/old", "/continue", "/fail", "/loop", "/ok?a=b"],
    )
    .await;

    check(&world, "/garbage", Failed, "not HTTP").await;
    check(&world, "/close", Failed, "closed").await;
    check(&world, "/bomb", Failed, "head of the answer").await;
    check(&world, "/headers", Failed, "head of the answer").await;
    check(&world, "/short", Failed, "broke off after 10 bytes").await;
    check(&world, "/loop", Failed, "redirected more than").await;
    let failed = check(&world, "/fail", Failed, "500").await;
    assert_eq!(failed.status, Some(500));

    let old = check(&world, "/old", Succeeded, "200").await;
    assert!(world.log(old.id).await.contains("HTTP/1.0 200 OK\n\nold words"));
    let patient = check(&world, "/continue", Succeeded, "200").await;
    assert!(world.log(patient.id).await.contains("in the end"));
    let good = check(&world, "/ok?a=b", Succeeded, "200 OK").await;
    let log = world.log(good.id).await;
    assert!(log.contains("> GET /ok?a=b\nHTTP/1.1 200 OK\nx-seen: yes\n"), "{log}");
}

#[tokio::test]
async fn response_that_never_finishes_is_abandoned_at_the_timeout() {
    let world = start_world(1, &["/hang", "/trickle"]).await;

    let hung = check(&world, "/hang", TimedOut, "within 2s").await;
    assert_eq!(hung.status, None);
    assert!(hung.duration.unwrap().duration() >= Duration::from_secs(2));
    let trickled = check(&world, "/trickle", TimedOut, "within 2s").await;
    assert_eq!(trickled.instance, hung.instance);
}

#[tokio::test]
async fn redirects_are_followed_only_to_the_same_instance() {
    let foreign_urls = [
        "http://localhost:1/",
        "http://127.0.0.2:1/ok",
        "unix:/nonexistent/other.sock",
        "//localhost/",
        "http://127.0.0.1:1/ok",
    ];
    let mut uris: Vec<String> = foreign_urls.map(|to| format!("/moved?{to}")).into();
    uris.push("/moved?/ok".to_owned());
    uris.push("/moved?http://HERE/ok".to_owned());
    uris.push("/moved?http://hello.example.com/ok".to_owned());
    let uris: Vec<&str> = uris.iter().map(String::as_str).collect();
    let world = start_world(1, &uris).await;

    for uri in &uris[..foreign_urls.len()] {
        check(&world, uri, Failed, "not followed").await;
    }
    for uri in &uris[foreign_urls.len()..] {
        check(&world, uri, Succeeded, "200").await;
    }

    let followed = world.receiver.calls_of("/ok");
    assert_eq!(followed.len(), uris.len() - foreign_urls.len());
    assert!(followed.iter().all(|call| call.header("pm-cron-attempt") == "1"));
}

#[tokio::test]
async fn redirect_to_https_is_followed_at_the_same_instance() {
    let uri = "/moved?https://hello.example.com/ok";
    let world = start_world(1, &[uri]).await;

    check(&world, uri, Succeeded, "200 OK, after a redirect to /ok").await;

    let followed = world.receiver.calls_of("/ok");
    assert_eq!(followed.len(), 1);
    assert_eq!(followed[0].header("x-forwarded-proto"), "https");
}

#[tokio::test]
async fn run_that_is_sent_to_a_login_page_fails() {
    let uri = "/moved?/ok?next=/moved";
    let world = start_world(1, &[uri]).await;

    let run = check(&world, uri, Failed, "redirected to the login page /ok").await;

    assert_eq!(run.status, Some(200));
}

#[tokio::test]
async fn endless_body_uses_little_memory_and_time() {
    let world = start_world(1, &["/huge"]).await;
    let before = resident_kilobytes();

    let run = check(&world, "/huge", Succeeded, "the rest was not read").await;

    let growth = resident_kilobytes().saturating_sub(before);
    assert!(growth < 48 * 1024, "{growth} KiB");
    let log = world.client.cron_run_log(run.id, 0).await.unwrap();
    let logged = log.bytes.iter().filter(|byte| **byte == b'x').count();
    assert!((1_048_576..1_048_700).contains(&logged), "{logged}");
    assert!(log.is_end);
}

#[tokio::test]
async fn run_that_cannot_be_sent_for_seconds_is_sent_late_and_once() {
    let cron = format!("{{runspec: \"{NEVER}\", uri: /ok, name: cron}}");
    let world = World::with(1, &cron).await;
    world.receiver.be_busy_for(Duration::from_millis(2_500)).await;

    let run = world.run("cron").await;

    assert_eq!(run.state, Succeeded, "{run:?}");
    assert_eq!(world.receiver.calls().len(), 1);
}

#[tokio::test]
async fn call_fails_over_when_an_instance_refuses_it() {
    let world = start_world(2, &["/ok"]).await;
    let first = check(&world, "/ok", Succeeded, "200").await.instance.unwrap();
    world.receiver.refuse(first);

    for _ in 0..4 {
        let run = check(&world, "/ok", Succeeded, "200").await;
        assert_ne!(run.instance, Some(first));
    }
    let other = world.receiver.calls().last().unwrap().instance;
    world.receiver.refuse(other);

    let refused = check(&world, "/ok", Failed, "none of 2 instances accepted a connection").await;
    assert_eq!(refused.status, None);
}

#[tokio::test]
async fn calls_are_shared_among_the_instances() {
    let world = start_world(3, &["/ok"]).await;

    for _ in 0..9 {
        check(&world, "/ok", Succeeded, "200").await;
    }

    let mut shares = std::collections::BTreeMap::new();
    for call in world.receiver.calls() {
        *shares.entry(call.instance).or_insert(0) += 1;
    }
    assert_eq!(shares.values().copied().collect::<Vec<_>>(), [3, 3, 3]);
}

/// The resident memory of this process, in which the pacemaker runs.
fn resident_kilobytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}
