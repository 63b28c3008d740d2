//! The service on a Debian with systemd as process 1, in user-mode Linux. `systemd/guest.sh` is what happens there.
//!
//! It is a soak test, because it downloads a root file system.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{PmOutput, pm_program};
use testing::{need, require};
use tokio::process::Command;

/// The timeout for one command, such as a download or a boot on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);

async fn run(command: &mut Command) -> Result<String> {
    let action = format!("running {:?}", command.as_std());
    let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, running).await.context(action.clone())?.context(action)?;
    Ok(PmOutput::from(output).success()?.stdout)
}

/// A minimal Debian, which is downloaded once.
async fn fetch_debian() -> Result<PathBuf> {
    let home = std::env::home_dir().context("there is a home directory")?;
    let root = home.join(".cache/paasmaker/debian-root");
    if !root.exists() {
        let partial = root.with_extension("partial");
        if partial.exists() {
            fs::remove_dir_all(&partial)?;
        }
        let packages = "--include=systemd,systemd-sysv,iproute2";
        run(Command::new("debootstrap").args(["--variant=minbase", packages, "bookworm"]).arg(&partial)).await?;
        fs::rename(partial, &root)?;
    }
    Ok(root)
}

/// Boots the machine, and returns what it printed until it switched itself off.
async fn boot(disk: &Path) -> Result<String> {
    let mut kernel = Command::new("linux.uml");
    kernel
        .arg(format!("ubd0={}", disk.display()))
        .args(["mem=1G", "root=/dev/ubda", "rw", "con=null", "con0=null,fd:1"])
        // The kernel keeps its memory in a file, for which a disk is too slow.
        .env("TMPDIR", "/dev/shm")
        // The kernel signals its whole process group when it ends.
        .process_group(0);
    run(&mut kernel).await
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn shutdown_stops_applications_while_the_network_is_up() -> Result<()> {
        require(&[need::ROOT, need::DEBOOTSTRAP, need::USER_MODE_LINUX]);
        let temp = tempfile::tempdir()?;
        let disk = temp.path().join("disk");
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/systemd");
        let mut install = Command::new("bash");
        install.arg(sources.join("install.sh"));
        run(install.args([&fetch_debian().await?, &pm_program()?, &disk])).await?;

        let first = boot(&disk).await?;
        let second = boot(&disk).await?;

        ensure!(first.contains("the same process runs"), "{first}");
        for expected in ["got USR1, and the network is up", "exited with code 0", "restarts: 0"] {
            ensure!(second.contains(expected), "{expected}: {second}");
        }
        Ok(())
    }
}
