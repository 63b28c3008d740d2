//! Buckets that fail by halves, have lost an object, or lock their objects.

use std::process::Stdio;

use anyhow::Result;
use integration::{PortRange, eventually};
use testing::{need, require};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::servers::{Servers, System};
use crate::catalog::site::Site;
use crate::databases::bucket::{ACCESS_KEY, SECRET};
use crate::released_backups::serve_buckets;

const SCRIPT: &str = "buckets.sh";

/// The variables of the script.
fn variables(endpoint: &str) -> String {
    let repository = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    format!("repository={repository} endpoint={endpoint} key={ACCESS_KEY} secret=\"{SECRET}\"")
}

/// K6, K12
#[tokio::test]
async fn check_and_restore_read_the_copy_of_a_bucket_and_recover_up_to_its_gap() -> Result<()> {
    require(&[need::POSTGRES]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    let variables = variables(&serve_buckets(&Site::Server(&servers)).await?);
    servers.run_steps(SCRIPT, &variables, "shop_has_a_bucket two_rows_are_archived_apart").await?;
    servers.network.cut_power(&[1])?;

    servers.run_steps(SCRIPT, &variables, "copy_loses_the_last_log check_finds_the_gap restore_stops_at_the_gap").await
}

/// Y9
#[tokio::test]
async fn locked_bucket_takes_backups_and_the_guide_brings_them_back_after_an_attack() -> Result<()> {
    require(&[need::POSTGRES, need::MOTO]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    let ports = PortRange::take()?;
    let address = (servers.network.observer(), *ports.ports().start());
    let _moto = Command::new(need::MOTO.path().join("moto_server"))
        .args(["-H", &address.0.to_string(), "-p", &address.1.to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    eventually("moto listens", async || TcpStream::connect(address).await.ok()).await?;
    let endpoint = format!("http://{}:{}", address.0, address.1);
    let variables = format!("{} moto={}", variables(&endpoint), need::MOTO.path().display());

    servers.run_steps(SCRIPT, &variables, "bucket_is_locked shop_has_a_bucket large_file_is_backed_up").await?;
    servers.network.cut_power(&[1])?;

    servers.run_steps(SCRIPT, &variables, "attacker_ruins_the_bucket guide_brings_everything_back").await
}

/// K3
mod soak {
    use super::*;

    async fn survive(fault: &str, words: &str) -> Result<()> {
        require(&[need::POSTGRES]);
        let servers = Servers::boot_with(1, System::WithPrograms).await?;
        let variables = variables(&serve_buckets(&Site::Server(&servers)).await?);
        let variables = format!("{variables} fault={fault} words='{words}'");

        servers.run_steps(SCRIPT, &variables, "shop_has_a_bucket fault_is_reported cluster_heals").await?;
        println!("{fault}: {}", servers.run("cat durations").await?);
        Ok(())
    }

    #[tokio::test]
    async fn bucket_that_hangs_is_reported_within_five_minutes() -> Result<()> {
        survive("3600", "does not respond in time").await
    }

    #[tokio::test]
    async fn slow_bucket_is_reported_within_five_minutes() -> Result<()> {
        survive("40", "does not respond in time").await
    }

    #[tokio::test]
    async fn unavailable_bucket_is_reported_within_five_minutes() -> Result<()> {
        survive("unavailable", "answers with status 503").await
    }

    #[tokio::test]
    async fn bucket_that_truncates_is_reported_within_five_minutes() -> Result<()> {
        survive("truncate", "has damaged an object").await
    }
}
