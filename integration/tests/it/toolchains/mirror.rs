//! The mirror from which tests fetch toolchains. It keeps packages on disk, so each is downloaded once.

use std::net::Ipv4Addr;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use testing::need;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// A running mirror.
pub(crate) struct Mirror {
    process: Child,
    /// Its URL, below which are `/conda-forge`, `/npm`, `/pypi`, `/debian` and `/debian-security`.
    pub(crate) url: String,
}

impl Mirror {
    pub(crate) async fn start(address: Ipv4Addr) -> Result<Self> {
        let installer = need::RATTLER.path();
        let mut process = Command::new("python3")
            .args(["-c", include_str!("mirror.py"), &address.to_string()])
            .arg(installer.with_file_name("mirror"))
            .env("PYTHONPATH", installer.join("lib"))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let port = BufReader::new(process.stdout.take().context("the mirror has no output")?)
            .lines()
            .next_line()
            .await?
            .context("the mirror did not start")?;
        Ok(Self { process, url: format!("http://{address}:{port}") })
    }

    /// Stops the mirror, so that no toolchain can be downloaded any more.
    pub(crate) async fn stop(&mut self) -> Result<()> {
        Ok(self.process.kill().await?)
    }
}
