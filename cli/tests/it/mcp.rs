//! `pm mcp` without a cluster: pings, cancellations and errors.

use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_mins(1);

/// `pm mcp`, with a cluster that never responds.
struct McpServer {
    process: Child,
    responses: Lines<BufReader<ChildStdout>>,
    cluster: TcpListener,
    _home: tempfile::TempDir,
}

impl McpServer {
    async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let cluster = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut process = Command::new(env!("CARGO_BIN_EXE_pm"))
            .arg("mcp")
            .env("XDG_CONFIG_HOME", home.path())
            .env("PM_URL", format!("http://{}", cluster.local_addr().unwrap()))
            .env("PM_TOKEN", "made-up")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, responses, cluster, _home: home }
    }

    async fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = json!("2.0");
        let input = self.process.stdin.as_mut().unwrap();
        let line = format!("{message}\n");
        input.write_all(line.as_bytes()).await.unwrap();
    }

    async fn inspect(&mut self, id: u32, words: &[&str]) {
        let call = json!({ "name": "inspect", "arguments": { "arguments": words } });
        self.send(json!({ "id": id, "method": "tools/call", "params": call })).await;
    }

    /// The next response, or null after the last.
    async fn receive(&mut self) -> Value {
        let line = timeout(TIMEOUT, self.responses.next_line()).await.unwrap();
        line.unwrap().map_or(Value::Null, |line| line.parse().unwrap())
    }
}

/// X13
#[tokio::test]
async fn pings_calls_and_cancellations_are_handled_during_a_command() {
    let mut server = McpServer::start().await;
    server.inspect(1, &["status"]).await;
    let accepted = timeout(TIMEOUT, server.cluster.accept()).await.unwrap();
    let (mut connection, _) = accepted.unwrap();

    server.send(json!({ "id": 2, "method": "ping" })).await;
    assert_eq!(server.receive().await["id"], 2);
    server.inspect(3, &["status", "--help"]).await;
    assert_eq!(server.receive().await["id"], 3);
    for id in [99, 1] {
        server.send(json!({ "method": "notifications/cancelled", "params": { "requestId": id } })).await;
    }

    let mut request = Vec::new();
    let closed = timeout(TIMEOUT, connection.read_to_end(&mut request)).await;
    assert!(closed.is_ok(), "the command still runs");
    drop(server.process.stdin.take());
    assert_eq!(server.receive().await, Value::Null);
}

#[tokio::test]
async fn command_is_answered_after_the_input_has_ended() {
    let mut server = McpServer::start().await;

    server.inspect(1, &["validate", "./no-such-project"]).await;
    drop(server.process.stdin.take());

    assert_eq!(server.receive().await["result"]["isError"], true);
}

#[tokio::test]
async fn usage_error_does_not_repeat_the_password_of_a_url() {
    let mut server = McpServer::start().await;

    server.inspect(1, &["status", "https://me:sesame@a.test"]).await;

    let response = server.receive().await.to_string();
    assert!(response.contains("a.test") && !response.contains("sesame"), "{response}");
}
