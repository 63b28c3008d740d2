//! Backups of files share packs. Whatever happens to other backups, each restores its exact files.

use anyhow::Result;
use testing::rounds;

use super::servers::{Servers, System};
use crate::catalog::site::Site;
use crate::databases::bucket::{ACCESS_KEY, SECRET};
use crate::released_backups::serve_buckets;

const STEPS: &str = "file_packs/steps.sh";

/// Runs series of random changes and backups, each of which ends with two power cuts. Then loses the cluster.
async fn check(series_count: u32, backups_per_series: u32) -> Result<()> {
    let mut servers = Servers::boot_with(2, System::WithPrograms).await?;
    let endpoint = serve_buckets(&Site::Server(&servers)).await?;
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it");
    let variables = format!("tests={tests} endpoint={endpoint} key={ACCESS_KEY} secret=\"{SECRET}\"");

    let steps = "shop_is_deployed second_backup_sends_only_the_changes lost_packs_heal damaged_pack_heals";
    servers.run_steps(STEPS, &variables, steps).await?;

    for seed in 1..=series_count {
        let variables = format!("{variables} seed={seed} count={backups_per_series}");
        servers.run_steps(STEPS, &variables, "files_change_and_backups_are_deleted").await?;

        for interrupted in ["backup_begins", "expiry_begins"] {
            servers.run_steps(STEPS, &variables, interrupted).await?;
            servers.network.cut_power(&[1])?;
            servers.switch_on(&[1]).await?;
            servers.run_steps(STEPS, &variables, "backups_continue").await?;
        }
        servers.run_steps(STEPS, &variables, "every_download_is_exact").await?;
    }

    servers.run_steps(STEPS, &variables, "last_backup_follows_that_of_the_cluster").await?;
    servers.network.cut_power(&[1])?;

    servers.run_steps(STEPS, &variables, "lines_restore_the_last_backup every_restore_is_exact").await
}

#[tokio::test]
async fn every_backup_is_exact_after_deletions_power_cuts_and_the_loss_of_the_cluster() -> Result<()> {
    check(1, rounds(6, 6, 20)).await
}

mod soak {
    use super::*;

    /// Each series has more backups than a backup may have packs.
    #[tokio::test]
    async fn every_backup_of_several_long_series_is_exact() -> Result<()> {
        check(5, 40).await
    }
}
