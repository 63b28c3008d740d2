//! Runs the `pm` program as a user does.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::waiting::default_timeout;

/// The `pm` that was built with the tests.
///
/// # Errors
/// When it has not been built.
pub fn pm_program() -> Result<PathBuf> {
    let program = testing::built_program("pm");
    ensure!(
        program.is_file(),
        "{} does not exist: build it first with `cargo build` (scripts/test does)",
        program.display()
    );
    Ok(program)
}

/// A command that runs its arguments, and interrupts them when the test's thread ends. After a skip, no destructor
/// would stop them.
pub(crate) fn ending_with_test() -> std::process::Command {
    let mut command = std::process::Command::new("setpriv");
    command.args(["--pdeathsig", "INT"]);
    command
}

/// The result of a `pm` command.
#[derive(Clone, Debug)]
pub struct PmOutput {
    /// The exit code; `None` if a signal ended it.
    pub code: Option<i32>,
    /// The standard output: the result.
    pub stdout: String,
    /// The standard error: progress and errors.
    pub stderr: String,
}

impl From<Output> for PmOutput {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl PmOutput {
    /// Runs `pm` with these arguments and the logins in `config_home`, and waits for it.
    ///
    /// # Errors
    /// If `pm` cannot be run, or does not exit before the timeout.
    pub async fn of(config_home: &Path, arguments: &[&str]) -> Result<Self> {
        Self::run_program(&pm_program()?, config_home, arguments).await
    }

    /// Like [`of`](Self::of), with standard input, such as a password.
    ///
    /// # Errors
    /// As [`of`](Self::of).
    pub async fn with_input(config_home: &Path, arguments: &[&str], input: &str) -> Result<Self> {
        let mut child = Command::new(pm_program()?)
            .args(arguments)
            .env("XDG_CONFIG_HOME", config_home)
            .env_remove("PM_URL")
            .env_remove("PM_TOKEN")
            .env_remove("PM_WORKSPACE")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("running pm")?;

        let mut stdin = child.stdin.take().context("stdin is a pipe")?;
        // The write may fail, because a command that refuses does not read its input.
        stdin.write_all(input.as_bytes()).await.unwrap_or_default();
        drop(stdin);

        let output = tokio::time::timeout(default_timeout() * 2, child.wait_with_output())
            .await
            .with_context(|| format!("pm {} does not end", arguments.join(" ")))?
            .context("running pm")?;
        Ok(Self::from(output))
    }

    /// Like [`of`](Self::of), with another program.
    ///
    /// # Errors
    /// As [`of`](Self::of).
    pub async fn run_program(program: &Path, config_home: &Path, arguments: &[&str]) -> Result<Self> {
        Self::run(&mut Command::new(program), config_home, arguments).await
    }

    /// Like [`of`](Self::of), in another working directory.
    ///
    /// # Errors
    /// As [`of`](Self::of).
    pub async fn in_directory(directory: &Path, config_home: &Path, arguments: &[&str]) -> Result<Self> {
        Self::run(Command::new(pm_program()?).current_dir(directory), config_home, arguments).await
    }

    async fn run(command: &mut Command, config_home: &Path, arguments: &[&str]) -> Result<Self> {
        let output = command
            .args(arguments)
            .env("XDG_CONFIG_HOME", config_home)
            .env("XDG_CACHE_HOME", config_home.with_file_name("user-cache"))
            .env_remove("PM_URL")
            .env_remove("PM_TOKEN")
            .env_remove("PM_WORKSPACE")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let output = tokio::time::timeout(default_timeout() * 2, output)
            .await
            .with_context(|| format!("pm {} does not end", arguments.join(" ")))?
            .context("running pm")?;
        Ok(Self::from(output))
    }

    /// The output of a command that must succeed.
    ///
    /// # Errors
    /// If it failed; the error contains its output.
    pub fn success(self) -> Result<Self> {
        ensure!(
            self.code == Some(0),
            "pm ended with {:?}\nstdout: {}\nstderr: {}",
            self.code,
            self.stdout,
            self.stderr
        );
        Ok(self)
    }

    /// The output of a command that must complete, although it may report problems.
    ///
    /// # Errors
    /// If it did not complete; the error contains its output.
    pub fn completed(self) -> Result<Self> {
        if self.code == Some(3) {
            return Ok(self);
        }
        self.success()
    }

    /// The output of a command that must fail with exit code 1.
    ///
    /// # Errors
    /// When it succeeded, or ended in another way.
    pub fn failure(self) -> Result<Self> {
        ensure!(
            self.code == Some(1),
            "pm ended with {:?} instead of 1\nstdout: {}\nstderr: {}",
            self.code,
            self.stdout,
            self.stderr
        );
        Ok(self)
    }

    /// Parses the result as JSON.
    ///
    /// # Errors
    /// If the standard output is not the expected JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(&self.stdout).with_context(|| format!("reading the JSON result {:?}", self.stdout))
    }
}
