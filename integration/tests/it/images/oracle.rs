//! Compares the images that we build with recordings of Docker's images. `oracle/judge.py` explains how to add a case.

use anyhow::{Result, ensure};
use testing::{need, require};
use tokio::process::Command;

/// Checks the cases with these names, or all cases if there are no names.
async fn check(names: &[&str]) -> Result<()> {
    require(&[need::ROOT, need::BUSYBOX, need::ZSTD]);
    let dev = super::buildkit::cluster().await?;
    let judge = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/images/oracle/judge.py");

    let status = Command::new("python3")
        .args([judge, "check"])
        .args(names)
        .env("XDG_CONFIG_HOME", dev.config_home())
        .env("PM", dev.program()?)
        .env("DATA", dev.data())
        .kill_on_drop(true)
        .status()
        .await?;

    ensure!(status.success(), "the builds do not match Docker's: see the verdicts in the output");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn dockerfiles_are_built_as_docker_does_or_the_differing_line_is_named() -> Result<()> {
    check(&[]).await
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn mounts_secrets_and_layers_work_as_in_docker() -> Result<()> {
        check(&["bind-mount", "cache-mount", "directory-replaced", "secrets", "volume"]).await
    }

    #[tokio::test]
    async fn modes_and_encodings_give_the_same_files_as_in_docker() -> Result<()> {
        check(&["copy-chmod", "copy-chmod-symbolic", "latin-1"]).await
    }
}
