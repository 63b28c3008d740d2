//! Runs the network tools `ip`, `nft` and `tc`.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Runs a tool and waits for it.
///
/// # Errors
/// If the tool is missing or fails; the error contains its output.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    run_with(program, arguments, "")
}

/// Runs `ip` commands, one per line, in a namespace or on the host.
pub(super) fn ip_batch(namespace: Option<&str>, lines: &[String]) -> Result<()> {
    let mut arguments = Vec::new();
    if let Some(namespace) = namespace {
        arguments.extend(["-n", namespace]);
    }
    arguments.extend(["-batch", "-"]);
    run_with("ip", &arguments, &lines.join("\n"))
}

/// Runs `nft` commands in a namespace.
pub(super) fn nft(namespace: &str, commands: &str) -> Result<()> {
    run_with("ip", &["netns", "exec", namespace, "nft", "-f", "-"], commands)
}

fn run_with(program: &str, arguments: &[&str], input: &str) -> Result<()> {
    let command_line = || format!("{program} {}", arguments.join(" "));
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(command_line)?;

    if let Some(mut stdin) = child.stdin.take() {
        // A tool that has failed closes its input; its output says more than this error.
        writeln!(stdin, "{input}").ok();
    }

    let output = child.wait_with_output().with_context(command_line)?;
    ensure!(
        output.status.success(),
        "{} ended with {}: {}{input}",
        command_line(),
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
