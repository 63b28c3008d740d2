//! A server with its own kernel and version 2 of control groups, in QEMU. `virtual_server/scenario` has the steps.

mod soak {
    use std::process::Stdio;

    use anyhow::{Result, ensure};
    use integration::pm_program;
    use testing::{need, require};
    use tokio::process::Command;

    const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/virtual_server/scenario");

    /// S1, S4
    #[tokio::test]
    async fn server_survives_boots_releases_restores_and_greedy_applications() -> Result<()> {
        require(&[need::ROOT, need::QEMU, need::VIRTUAL_SERVER]);
        require(&[need::EXT4, need::IPROUTE, need::SSH]);
        let directory = tempfile::tempdir()?;

        let status =
            Command::new(SCENARIO).arg(pm_program()?).arg(directory.path()).stdin(Stdio::null()).status().await?;

        ensure!(status.success(), "the scenario ended with {status}");
        Ok(())
    }
}
