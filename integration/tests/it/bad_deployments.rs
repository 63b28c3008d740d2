//! Typical bad versions, deployed one after the other over a good version that is under load. Each is refused with its
//! cause on one screen, and no request fails. Versions that only look bad are deployed.

use std::time::Instant;

use anyhow::{Result, ensure};
use integration::{DevProcess, TestApp, eventually};
use serde_json::{Value, json};

use crate::protection::protect;
use crate::support::{body, deploy};

/// The number of lines that fit on one screen.
const SCREEN_LINES: usize = 40;
/// Connections that each send one request after the other meanwhile.
const CONNECTIONS: usize = 2;

/// A server whose first argument selects a fault.
const PROGRAM: &str = r#"
import http.server, os, signal, sys, threading, time
fault, port = sys.argv[1], int(sys.argv[2])
health = 200
if fault == "wrong-port": port = 18437
if fault == "exits": sys.exit("no configuration found")
if fault == "traceback": os.environ["DATABASE_URL"]
if fault == "module": import flask_of_tomorrow
if fault == "signal": os.kill(os.getpid(), signal.SIGSEGV)
if fault == "sleeps": time.sleep(1000)
if fault == "memory": memory = b"x" * 400_000_000
if fault == "forks":
    while True: os.fork()
if fault == "disk":
    with open("core", "wb") as file: file.write(b"x" * 30_000_000)
    time.sleep(1000)
if fault == "long-line": sys.exit("x" * 5_000_000 + " is where it went wrong")
if fault == "bytes":
    os.write(2, b"\xff\xfe\x1b[2J caf\xe9 closed\n")
    sys.exit(1)
if fault == "slow": time.sleep(3)
if fault == "chatty": print("y" * 3_000_000, flush=True)
if fault == "unhealthy": health = 500
if fault == "dies-later": threading.Timer(1, lambda: (print("out of ideas", flush=True), os._exit(7))).start()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status, words = 200, fault.encode()
        if self.path == "/up":
            status, words = health, b"relation users does not exist"
            if fault == "redirects" and self.headers["X-Forwarded-Proto"] != "https": status = 301
            if fault == "redirects-away": status = 404
            if fault == "hangs": time.sleep(1000)
        self.send_response(status)
        self.send_header("Content-Length", str(len(words)))
        self.end_headers()
        self.wfile.write(words)
http.server.ThreadingHTTPServer(("", port), Handler).serve_forever()
"#;

/// Each fault, with the phrases that the output must contain.
const FAULTS: [(&str, &[&str]); 17] = [
    ("wrong-port", &["did not listen on port", "but on 18437"]),
    ("exits", &["exited with code 1", "no configuration found"]),
    ("traceback", &["KeyError: 'DATABASE_URL'"]),
    ("module", &["No module named 'flask_of_tomorrow'"]),
    ("signal", &["SIGSEGV"]),
    ("sleeps", &["did not listen on port"]),
    ("memory", &["used more than its 250 MiB of memory"]),
    ("forks", &["more than its 30 processes and threads"]),
    ("disk", &["of files in addition to its package", "its limit is 5 MiB"]),
    ("long-line", &["exited with code 1", "is where it went wrong"]),
    ("bytes", &["exited with code 1", "closed"]),
    ("unhealthy", &["/up answered with status 500: relation users does not exist"]),
    ("redirects-away", &["/up answered with status 404"]),
    ("hangs", &["/up did not answer"]),
    ("no-program", &["no-such-program"]),
    ("prepare", &["npm-of-tomorrow"]),
    ("startup", &["startup-of-tomorrow"]),
];

/// Behaviors that look like faults, but must not fail a deployment.
const ODDITIES: [&str; 3] = ["redirects", "slow", "chatty"];

fn app_with_fault(fault: &str) -> Result<TestApp> {
    let command = match fault {
        "no-program" => "no-such-program %(port)d".to_owned(),
        fault => format!("python3 -u program.py {fault} %(port)d"),
    };
    let mut application = TestApp::command("victim", &command)?;
    application.file("program.py", PROGRAM)?;

    // Disk space is measured every ten seconds.
    let timeout = if fault == "disk" { 30 } else { 5 };
    let settings: [(&str, Value); 4] = [
        ("runtime/parameters/start_timeout", timeout.into()),
        ("health", json!({"path": "/up", "timeout": "1s"})),
        ("limits", json!({"memory": "250M", "pids": 30, "disk": "5M"})),
        ("stop", json!({"grace": "1s"})),
    ];
    for (name, value) in settings {
        application.set(&format!("/instances/0/{name}"), value)?;
    }

    match fault {
        "prepare" => application.prepare(&["npm-of-tomorrow install"])?,
        "startup" => application.startup(&["startup-of-tomorrow"])?,
        _ => &mut application,
    };
    Ok(application)
}

#[tokio::test]
async fn bad_releases_are_refused_with_the_reason_and_no_request_fails() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &app_with_fault("good")?).await?;
    let load = dev.load(&DevProcess::host("victim"), CONNECTIONS)?;
    let mut problems = Vec::new();

    for (fault, causes) in FAULTS {
        let started = Instant::now();
        let output = dev.pm(&["deploy", app_with_fault(fault)?.argument()?]).await?;
        let screen = &output.stderr;
        let is_reported = causes.iter().all(|cause| screen.contains(cause));
        let is_short = screen.lines().count() <= SCREEN_LINES && screen.len() < 10_000;
        if output.code == Some(0) || !is_reported || !is_short {
            problems.push(format!("{fault} should say {causes:?}:\n{output:?}"));
        }
        eprintln!("{fault}: {:.1?}", started.elapsed());
        assert_eq!(body(&dev, "victim").await?, "good");
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n\n"));

    for oddity in ODDITIES {
        deploy(&dev, &app_with_fault(oddity)?).await?;
        assert_eq!(body(&dev, "victim").await?, oddity);
    }

    load.wait_for(100).await?;
    load.stop().await.all_answered()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn automatic_rollback_of_a_protected_application_needs_no_approval() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &app_with_fault("good")?).await?;
    protect(&dev, "victim").await?;
    crash_is_rolled_back(dev).await
}

async fn crash_is_rolled_back(dev: DevProcess) -> Result<()> {
    deploy(&dev, &app_with_fault("dies-later")?).await?;

    let is_back = || async {
        let view = dev.application("victim").await.ok()?;
        (view.current.map(|version| version.0) == Some(1) && view.job.is_none()).then_some(())
    };
    eventually("release 1 is current again", is_back).await?;

    assert_eq!(body(&dev, "victim").await?, "good");
    let status = dev.pm(&["status", "victim"]).await?.success()?.stdout;
    let cause = "release 2 was rolled back automatically";
    assert!(status.contains(cause), "{status}");
    assert!(status.contains("exited with code 7"), "{status}");
    assert!(status.contains("out of ideas"), "{status}");

    let jobs = dev.pm(&["job", "list"]).await?.success()?.stdout;
    assert!(jobs.contains("rollback") && jobs.contains("paasmaker"), "{jobs}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn release_that_crashes_after_deployment_is_rolled_back() -> Result<()> {
        let dev = DevProcess::start().await?;
        deploy(&dev, &app_with_fault("good")?).await?;
        crash_is_rolled_back(dev).await
    }
}
