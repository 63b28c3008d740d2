//! Helpers that several tests share.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, default_timeout};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

pub(crate) use integration::{body, deploy};

/// Runs `pm` with the words of a line, and expects it to succeed. The text after ` <<< ` is its standard input.
pub(crate) async fn pm_line(dev: &DevProcess, line: &str) -> Result<PmOutput> {
    let (command, input) = line.split_once(" <<< ").unwrap_or((line, ""));
    let words: Vec<&str> = command.split_whitespace().collect();
    let output = PmOutput::with_input(&dev.config_home(), &words, input).await?;
    output.success().with_context(|| format!("pm {command}"))
}

/// Every process whose command line, environment or mounts name this directory, except `pm dev` itself.
pub(crate) fn processes_of(directory: &Path) -> BTreeSet<u32> {
    // Mounts name the directory relative to the root of its file system, which may be the temporary directory.
    let temporary = std::env::temp_dir();
    let needle = directory.strip_prefix(&temporary).unwrap_or(directory);
    let needle = needle.as_os_str().as_encoded_bytes();
    let mentions =
        |path: String| std::fs::read(path).is_ok_and(|bytes| bytes.windows(needle.len()).any(|part| part == needle));
    let is_dev = |pid: u32| {
        std::fs::read(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|bytes| bytes.split(|byte| *byte == 0).nth(1) == Some(b"dev"))
    };

    std::fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|pid| ["cmdline", "environ", "mountinfo"].iter().any(|file| mentions(format!("/proc/{pid}/{file}"))))
        .filter(|pid| !is_dev(*pid))
        .collect()
}

/// True while a process with this id exists and is not a zombie.
pub(crate) fn is_alive(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| !stat.rsplit(')').next().unwrap_or_default().starts_with(" Z"))
}

/// Writes `certificate.pem`, a self-signed certificate for `localhost`, and its `key.pem`.
pub(crate) fn write_certificate(directory: &Path) -> Result<()> {
    let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    std::fs::write(directory.join("certificate.pem"), generated.cert.pem())?;
    std::fs::write(directory.join("key.pem"), generated.signing_key.serialize_pem())?;
    Ok(())
}

/// Runs a command line as a user types it, in `directory`. `command` is `bash`, or starts it with further arguments.
pub(crate) async fn run_in_shell(mut command: Command, directory: &Path, line: &str) -> Result<PmOutput> {
    let mut child = command
        .args(["-euo", "pipefail", "-c", line])
        .current_dir(directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (mut stdout_pipe, mut stderr_pipe) =
        child.stdout.take().zip(child.stderr.take()).context("bash has no pipes")?;

    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let finished = async {
        tokio::try_join!(child.wait(), stdout_pipe.read_to_end(&mut stdout), stderr_pipe.read_to_end(&mut stderr))
    };
    // `pm up` installs hundreds of packages, which takes over six minutes next to five other tests.
    let finished = tokio::time::timeout(default_timeout() * 8, finished).await;
    let (status, ..) = finished.with_context(|| {
        let printed = String::from_utf8_lossy(&stdout) + String::from_utf8_lossy(&stderr);
        format!(
            "`{line}` does not end; it printed:
{printed}"
        )
    })??;

    Ok(PmOutput::from(Output { status, stdout, stderr }))
}

/// A client for plain HTTP. Loading the system's certificates would take longer than a request.
pub(crate) fn http_client() -> reqwest::ClientBuilder {
    reqwest::Client::builder().no_proxy().tls_certs_only([])
}
