//! How programs end, and what can be read of them afterwards.

use common::application::Program;
use common::id::{ApplicationId, InstanceId};
use common::instance::{Failure, FailureCode, InstanceGoal, InstanceState, OUTPUT_TAIL_MAX_BYTES};
use common::time::Span;

use crate::node::{Node, TOKEN, eventually, instance, script};

/// The log of an instance as the heart serves it.
struct Logs {
    client: reqwest::Client,
    base: String,
}

/// One response of the log endpoint.
#[derive(Debug, PartialEq)]
struct LogChunk {
    text: String,
    next: u64,
    is_end: bool,
}

impl Logs {
    async fn serve(node: &Node) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let routes = node.running().routes.clone();
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Self { client: reqwest::Client::new(), base: format!("http://{address}/v1/heart/instances") }
    }

    async fn read(&self, instance: u64, query: &str) -> Option<LogChunk> {
        let url = format!("{}/{instance}/log?{query}", self.base);
        let answer = self.client.get(url).bearer_auth(TOKEN).send().await.unwrap();
        if answer.status() == 404 {
            return None;
        }

        assert_eq!(answer.status(), 200);
        let header = |name: &str| answer.headers()[name].to_str().unwrap().to_owned();
        Some(LogChunk {
            next: header("pm-log-offset").parse().unwrap(),
            is_end: header("pm-log-end") == "true",
            text: answer.text().await.unwrap(),
        })
    }
}

/// Runs shell commands as an instance without a port, and returns the failure that is reported when they end.
async fn end_of(commands: &str) -> Failure {
    let node = Node::started().await;
    let mut worker = node.worker(1, commands);
    worker.standalone_wait = Span::seconds(60);
    node.pacemaker.assign_instances(vec![worker]);
    let failed = node.wait_failed(1, FailureCode::Exited).await;
    failed.failure.unwrap()
}

/// Removes the running time from a message, because it differs from run to run.
fn without_time(message: &str) -> String {
    let (before, rest) = message.split_once(" after ").unwrap();
    let end = rest.find([',', ':']).unwrap_or(rest.len());
    format!("{before}{}", &rest[end..])
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_is_reported_with_its_code_or_signal() {
    for (commands, message) in [
        ("exit 1", "the process exited with code 1, and printed nothing"),
        ("echo no database; exit 7", "the process exited with code 7"),
        ("echo; kill -SEGV $$", "the process was killed by SIGSEGV (signal 11), and printed nothing"),
        (
            "echo working; kill -9 $$",
            "the process was killed by SIGKILL (signal 9): another program sent the signal, or the machine ran \
             out of memory",
        ),
        ("echo done", "the process exited with code 0: the command must stay in the foreground"),
        (
            "echo working; sh -c 'kill -9 $$'; exit $?",
            "the process exited with code 137: this exit code usually means that SIGKILL killed the command",
        ),
    ] {
        let failure = end_of(commands).await;

        assert_eq!(without_time(&failure.message), message, "{failure:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn last_output_is_shown_whatever_it_contains() {
    let long = concat!(
        r#"awk 'BEGIN { printf "{\"fatal\": \"no database\", \"stack\": \""; "#,
        r#"for (i = 0; i < 900000; i++) printf "at f "; print "\"}" }'; exit 1"#,
    );
    let failure = end_of(long).await;
    assert!(failure.output_tail.starts_with("{\"fatal\": \"no database\""), "{failure:?}");
    assert!(failure.output_tail.len() <= OUTPUT_TAIL_MAX_BYTES);

    let failure = end_of("head -c 100000 /dev/urandom; printf '\\nno newline'; exit 1").await;
    assert!(failure.output_tail.ends_with("no newline\n"), "{failure:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_program_or_interpreter_is_reported() {
    let node = Node::started().await;
    let package = node.package(&[("app.py", "#!/usr/bin/env no-such-python\n")]);
    let missing = instance(1, package.clone(), "no-such-program --port %(port)d");
    let script = instance(2, package, "./app.py");
    node.pacemaker.assign_instances(vec![missing, script]);

    let message = |failure: Option<Failure>| failure.unwrap().message;
    let missing = node.wait_failed(1, FailureCode::LaunchFailed).await;
    // Only the start is compared: if the machine has no `python`, the PATH continues with the directory that has it.
    let expected = "could not start `no-such-program`: there is no `no-such-program` in the PATH of this node, \
         /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let missing = message(missing.failure);
    assert!(missing.starts_with(expected), "{missing}");

    // The script was packed without permission to execute it.
    let script = node.wait_failed(2, FailureCode::LaunchFailed).await;
    assert!(message(script.failure).contains("`app.py` is not executable"));

    let package = node.package(&[("app.py", "#!/usr/bin/env no-such-python\n")]);
    let mut script = instance(3, package, "./app.py");
    script.startup = vec![crate::node::script(&["chmod +x app.py"])];
    node.pacemaker.assign_instances(vec![script]);
    let script = message(node.wait_failed(3, FailureCode::Exited).await.failure);
    let expected = "`app.py` asks for `no-such-python` in its first line";
    assert!(script.contains(expected), "{script}");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_output_is_readable_after_the_instance_is_removed() {
    let node = Node::started().await;
    let logs = Logs::serve(&node).await;
    let commands = "exec 2>/dev/null; trap 'printf \"job 17 was not finished\"; exit 0' TERM
        echo up; while :; do sleep 0.01; done";
    node.pacemaker.assign_instances(vec![node.worker(1, commands)]);
    node.wait_for_state(1, InstanceState::Running).await;
    let first = logs.read(1, "follow=true").await.unwrap();
    assert_eq!((first.text.as_str(), first.is_end), ("up\n", false));

    // A client that follows the log gets all remaining output, and learns that the log has ended.
    let follower = async {
        let mut next = first.next;
        let mut text = String::new();
        loop {
            let chunk = logs.read(1, &format!("after={next}&follow=true")).await.unwrap();
            text.push_str(&chunk.text);
            next = chunk.next;
            if chunk.is_end {
                return text;
            }
        }
    };
    let removal = async {
        node.pacemaker.assign_instances(Vec::new());
        node.wait_removed(1).await;
    };
    let (followed, ()) = tokio::join!(follower, removal);

    let (last_output, end) = followed.split_once('\n').unwrap();
    assert_eq!(last_output, "job 17 was not finished");
    assert!(end.starts_with("paasmaker: 20"), "{end}");
    assert!(end.contains("Z: the process exited with code 0 after "), "{end}");
    assert!(end.ends_with(", as requested\n"), "{end}");

    let full_log = logs.read(1, "tail=100").await.unwrap();
    assert_eq!((full_log.text, full_log.is_end), (format!("up\n{followed}"), true));

    node.pacemaker.assign(|assignment| {
        assignment.deleted_applications = vec![ApplicationId(5)];
    });
    let log_dir = node.data().join("logs/5");
    eventually("it goes with its application", || (!log_dir.exists()).then_some(()), String::new).await;
    assert_eq!(logs.read(1, "").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_records_every_exit_of_its_instance() {
    let node = Node::started().await;
    let logs = Logs::serve(&node).await;
    let mut worker = node.worker(1, "printf 'run'; exit 3");
    worker.startup = vec![script(&["echo startup"])];
    worker.standalone_wait = Span::seconds(60);
    node.pacemaker.assign_instances(vec![worker]);
    let restarted = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.restarts >= 2).then_some(())
    };
    eventually("two restarts", restarted, String::new).await;

    let text = logs.read(1, "").await.unwrap().text;

    let lines: Vec<&str> = text.lines().take(5).collect();
    assert_eq!((lines[0], lines[1], lines[3]), ("startup", "run", "run"), "{text}");
    for end in [lines[2], lines[4]] {
        assert!(end.starts_with("paasmaker: ") && end.contains("exited with code 3"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_instance_reports_why_it_was_restarted() {
    let node = Node::started().await;
    let commands = "if [ -e ../again ]; then exec sleep 1000; fi
        touch ../again; sleep 0.3; echo broken; exit 3";
    node.pacemaker.assign_instances(vec![node.worker(1, commands)]);

    let running = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.state == InstanceState::Running && report.restarts == 1).then_some(report)
    };
    let failure = eventually("a restart", running, String::new).await.failure.unwrap();

    assert_eq!(without_time(&failure.message), "the process exited with code 3");
    assert_eq!(failure.output_tail, "broken\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_never_had_a_process_leaves_no_log() {
    let node = Node::started().await;
    let logs = Logs::serve(&node).await;
    let mut server = node.server(1);
    server.goal = InstanceGoal::Registered;
    server.runtime.program = Program::Command { launch_command: "true".to_owned() };
    node.pacemaker.assign_instances(vec![server]);
    node.wait_for_state(1, InstanceState::Registered).await;
    assert_eq!(logs.read(1, "").await.unwrap().text, "");

    node.pacemaker.assign_instances(Vec::new());
    node.wait_removed(1).await;

    assert_eq!(logs.read(1, "").await, None);
}
