//! The commands of crons run at most once, and continue while the heart restarts.

use std::fs;
use std::path::Path;

use common::api::runs::RunEnd;
use common::assignment::{AssignedCommand, CommandEnd};
use common::id::InstanceId;
use common::time::Span;

use crate::node::{Node, eventually, is_alive};

/// Prints its process ID to `begun`, and exits with 3 once `release` exists. Both are in the directory `$1`.
const SCRIPT: &str = r#"echo $$ >> "$1/begun"; until [ -e "$1/release" ]; do sleep 0.05; done; exit 3"#;

fn assign(node: &Node, directory: &Path, timeout: Span) {
    let arguments = ["sh", "worker.sh", directory.to_str().unwrap()].map(str::to_owned).to_vec();
    let command = AssignedCommand { instance: node.worker(7, SCRIPT), arguments, timeout };
    node.pacemaker.assign(|assignment| assignment.commands = vec![command]);
}

/// The process IDs of all starts of the command.
fn starts(directory: &Path) -> Vec<u32> {
    let text = fs::read_to_string(directory.join("begun")).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

async fn wait_for_start(directory: &Path) -> u32 {
    eventually("the command starts", || starts(directory).pop(), String::new).await
}

async fn wait_for_end(node: &Node) -> CommandEnd {
    let end = || node.pacemaker.memory().report.commands.get(&InstanceId(7)).cloned();
    eventually("the command's end is reported", end, String::new).await
}

#[tokio::test(flavor = "multi_thread")]
async fn command_continues_while_the_heart_restarts_and_runs_once() {
    let mut node = Node::started().await;
    let directory = tempfile::tempdir().unwrap();
    assign(&node, directory.path(), Span::seconds(600));
    let pid = wait_for_start(directory.path()).await;

    node.stop().await;
    node.start().await;
    fs::write(directory.path().join("release"), "").unwrap();
    let end = wait_for_end(&node).await;
    node.stop().await;
    node.pacemaker.memory().report.commands.clear();
    node.start().await;

    assert_eq!(end, CommandEnd::Ended(RunEnd { code: Some(3), message: None }));
    assert_eq!(wait_for_end(&node).await, end);
    assert_eq!(starts(directory.path()), [pid]);
}

#[tokio::test(flavor = "multi_thread")]
async fn command_of_an_earlier_boot_is_not_started_again() {
    let mut node = Node::new().await;
    let directory = tempfile::tempdir().unwrap();
    let record = r#"{"application":1,"boot_id":"an earlier boot","deadline":0,"end":null}"#;
    host::write_private(&node.data().join("commands/7"), record.as_bytes()).unwrap();
    assign(&node, directory.path(), Span::seconds(600));

    node.start().await;

    assert_eq!(wait_for_end(&node).await, CommandEnd::Ended(RunEnd::failed("its machine restarted while it ran")));
    assert!(starts(directory.path()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn command_that_was_aborted_while_the_heart_was_down_is_stopped() {
    let mut node = Node::started().await;
    let directory = tempfile::tempdir().unwrap();
    assign(&node, directory.path(), Span::seconds(600));
    let pid = wait_for_start(directory.path()).await;

    node.stop().await;
    node.pacemaker.assign(|assignment| assignment.commands.clear());
    node.start().await;

    eventually("its files are removed", || (!node.instance_directory(7).exists()).then_some(()), String::new).await;
    assert!(!is_alive(pid));
}

#[tokio::test(flavor = "multi_thread")]
async fn command_is_stopped_after_its_timeout() {
    let node = Node::started().await;
    let directory = tempfile::tempdir().unwrap();

    assign(&node, directory.path(), Span::seconds(1));

    assert_eq!(wait_for_end(&node).await, CommandEnd::TimedOut);
    assert!(!starts(directory.path()).into_iter().any(is_alive));
}
