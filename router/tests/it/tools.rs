//! Clients that others wrote: one in a hurry, and one that takes its time.

use testing::need;
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::harness::backend::Application;
use crate::harness::tls::certificate;
use crate::harness::{TIMEOUT, World, route};

#[tokio::test]
async fn h2load_counts_no_failed_request() {
    let h2load = need::H2LOAD.path();
    let (world, _application) = world().await;

    let mut command = Command::new(h2load);
    command
        .args(["--requests=5000", "--clients=20"])
        .arg("--max-concurrent-streams=50")
        .arg(format!("--connect-to={}", world.https()))
        .arg("https://one.test/");
    let text = output(command).await;

    let counts = "5000 total, 5000 started, 5000 done, 5000 succeeded, 0 failed, 0 errored";
    assert!(text.contains(counts), "{text}");
    assert!(text.contains("Application protocol: h2"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_are_served_while_slowhttptest_sends_and_reads_slowly() {
    let slowhttptest = need::SLOWHTTPTEST.path();
    // The tool's requests keep their application busy, so the other clients get a separate application.
    let slow = Application::start("slow").await;
    let (world, application) = world().await;
    world
        .publish(&[("127.0.0.1", route(&[(1, slow.address)])), ("one.test", route(&[(2, application.address)]))])
        .await;

    let mut tools = JoinSet::new();
    for (mode, path, connections) in [("-H", "/", "200"), ("-B", "/collect", "200"), ("-X", "/large", "50")] {
        let mut command = Command::new(&slowhttptest);
        command
            .args([mode, "-u", &format!("http://{}{path}", world.address())])
            // Run for four seconds. Each connection sends data every second.
            .args(["-l", "4", "-c", connections, "-r", "100", "-i", "1"]);
        tools.spawn(output(command));
    }

    let mut answered = 0;
    let mut outputs = Vec::new();
    while !tools.is_empty() {
        assert_eq!(world.text("one.test").await, "one");
        answered += 1;
        while let Some(tool) = tools.try_join_next() {
            outputs.push(tool.unwrap());
        }
    }

    assert!(answered > 10, "others got {answered} answers");
    for text in outputs {
        assert!(text.contains("Hit test time limit"), "{text}");
    }
}

/// A router that serves one application by http and https.
async fn world() -> (World, Application) {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    world.publish_certs(&[&certificate(&["one.test"])]).await;
    (world, application)
}

/// Runs a tool to its end, checks that it succeeded, and returns what it printed.
async fn output(mut command: Command) -> String {
    let running = command.kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, running).await.expect("the tool ends in time").unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}");
    text
}
