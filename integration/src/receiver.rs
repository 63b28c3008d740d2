//! An application that records every call from a cron, to compare the cluster's records with what really arrived.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::application::TestApp;

/// The receiver's program; see the file.
const PROGRAM: &str = include_str!("application/receiver.py");
/// The credentials for `/auth`. The password contains a colon, a quote, a space and a non-ASCII character.
pub const CREDENTIALS: (&str, &str) = ("clerk", "pä:ss \"w'rd");

/// An application of Python servers that records the requests of crons.
#[derive(Debug)]
pub struct Receiver {
    application: TestApp,
    directory: TempDir,
    crons: Vec<Value>,
}

/// A request of a cron, as it arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// `PM-Cron-Run`.
    pub run: u64,
    /// `PM-Cron-Attempt`.
    pub attempt: u32,
    /// `PM-Cron-Scheduled`.
    pub scheduled: String,
    /// True if the signature was valid and recent.
    pub is_signed: bool,
    /// The method.
    pub method: String,
    /// The request target.
    pub uri: String,
    /// `User-Agent`.
    pub agent: String,
    /// `Host`.
    pub host: String,
    /// The basic authentication, as `NAME:PASSWORD`.
    pub credentials: Option<String>,
    /// The version that answered.
    pub version: u64,
    /// The instance that answered.
    pub instance: u64,
    /// When it arrived, in milliseconds since 1970.
    pub started: u64,
    /// The status of the answer; none while the request is in progress.
    pub status: Option<u16>,
}

/// A line of the record.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Line {
    Begin {
        run: u64,
        attempt: u32,
        at: u64,
        method: String,
        uri: String,
        scheduled: String,
        signed: bool,
        agent: String,
        host: String,
        credentials: Option<String>,
        version: u64,
        instance: u64,
    },
    End {
        run: u64,
        attempt: u32,
        status: u16,
    },
}

/// A directory that is visible to the applications of all test clusters, and writable for them.
///
/// # Errors
/// When it cannot be made.
pub(crate) fn shared_directory() -> Result<PathBuf> {
    let name = format!("pm-test-shared-{}", nix::unistd::geteuid());
    let directory = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&directory)
        .and_then(|()| std::fs::set_permissions(&directory, Permissions::from_mode(0o777)))
        .context("making a directory for applications")?;
    Ok(directory)
}

impl Receiver {
    /// Creates a receiver with this name, without crons.
    ///
    /// # Errors
    /// If its directories cannot be written.
    pub fn new(name: &str) -> Result<Self> {
        let mut application = TestApp::command(name, "python3 -u receiver.py")?;
        application.file("receiver.py", PROGRAM)?;

        let directory = tempfile::Builder::new()
            .prefix("pm-test-receiver-")
            .tempdir_in(shared_directory()?)
            .context("making a directory for a record")?;
        // The application runs as another user, so do not depend on the umask.
        std::fs::set_permissions(directory.path(), Permissions::from_mode(0o777))
            .context("letting an application write its record")?;

        let (user, password) = CREDENTIALS;
        application.set(
            "/instances/0/env",
            json!({
                "RECORD": directory.path().join("record"),
                "HOLD": directory.path().join("hold"),
                "CREDENTIALS": format!("{user}:{password}"),
            }),
        )?;
        Ok(Self { application, directory, crons: Vec::new() })
    }

    /// The application, for deploying it.
    pub fn application(&self) -> &TestApp {
        &self.application
    }

    /// The application, for changing it.
    pub fn application_mut(&mut self) -> &mut TestApp {
        &mut self.application
    }

    /// Adds a cron; `extra` has additional keys for the manifest.
    ///
    /// # Errors
    /// If the manifest cannot be written.
    pub fn cron(&mut self, name: &str, runspec: &str, uri: &str, extra: &Value) -> Result<&mut Self> {
        let mut cron = json!({ "name": name, "runspec": runspec, "uri": uri });
        let keys = cron.as_object_mut().context("a cron is a mapping")?;
        keys.extend(extra.as_object().cloned().unwrap_or_default());
        self.crons.push(cron);
        self.application.set("/instances/0/crons", Value::Array(self.crons.clone()))?;
        Ok(self)
    }

    /// Delays the answers to requests for `/hold`.
    ///
    /// # Errors
    /// If the mark cannot be written.
    pub fn hold(&self) -> Result<()> {
        std::fs::write(self.hold_file(), "").context("holding requests")
    }

    /// Answers requests for `/hold` again, including those that are waiting.
    ///
    /// # Errors
    /// If the mark cannot be removed.
    pub fn release(&self) -> Result<()> {
        std::fs::remove_file(self.hold_file()).context("releasing requests")
    }

    fn hold_file(&self) -> PathBuf {
        self.directory.path().join("hold")
    }

    /// All calls so far, in order of their start.
    ///
    /// # Errors
    /// If the record cannot be read.
    pub fn calls(&self) -> Result<Vec<Call>> {
        let text = match std::fs::read_to_string(self.directory.path().join("record")) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error).context("reading the receiver's record"),
        };

        let mut calls: Vec<Call> = Vec::new();
        // The last line may be incomplete.
        let complete = text.rfind('\n').map_or("", |end| &text[..end]);
        for line in complete.lines() {
            let line: Line =
                serde_json::from_str(line).with_context(|| format!("reading the receiver's record: {line}"))?;
            record_line(&mut calls, line)?;
        }
        Ok(calls)
    }

    /// The calls of a URI so far.
    ///
    /// # Errors
    /// As [`calls`](Self::calls).
    pub fn calls_of(&self, uri: &str) -> Result<Vec<Call>> {
        let mut calls = self.calls()?;
        calls.retain(|call| call.uri == uri);
        Ok(calls)
    }
}

fn record_line(calls: &mut Vec<Call>, line: Line) -> Result<()> {
    match line {
        Line::Begin {
            run,
            attempt,
            at,
            method,
            uri,
            scheduled,
            signed,
            agent,
            host,
            credentials,
            version,
            instance,
        } => calls.push(Call {
            run,
            attempt,
            scheduled,
            is_signed: signed,
            method,
            uri,
            agent,
            host,
            credentials,
            version,
            instance,
            started: at,
            status: None,
        }),
        Line::End { run, attempt, status } => {
            let call = calls
                .iter_mut()
                .rev()
                .find(|call| call.run == run && call.attempt == attempt && call.status.is_none())
                .context("what ends has begun")?;
            call.status = Some(status);
        }
    }
    Ok(())
}
