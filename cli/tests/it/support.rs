//! Runs the `pm` that was built with these tests.

use std::path::Path;
use std::process::{Command, Stdio};

/// The exit code and output of a command.
pub(crate) struct PmOutput {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs `pm` with only the login that is in `config_home`.
pub(crate) fn pm(config_home: &Path, arguments: &[&str]) -> PmOutput {
    pm_with(config_home, arguments, &[])
}

/// As [`pm`], with variables.
pub(crate) fn pm_with(config_home: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> PmOutput {
    let output = Command::new(env!("CARGO_BIN_EXE_pm"))
        .args(arguments)
        .env_remove("PM_URL")
        .env_remove("PM_TOKEN")
        .env_remove("PM_WORKSPACE")
        .env("XDG_CONFIG_HOME", config_home)
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    PmOutput {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// An address on which no process listens.
pub(crate) fn dead_url() -> String {
    format!("http://{}", testing::reserved_address())
}
