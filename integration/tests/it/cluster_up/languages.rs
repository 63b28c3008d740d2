//! Projects in every language, on servers that have none of their versions.
//!
//! The steps are functions in `languages.sh`. The servers reach nothing but the mirror.

use anyhow::Result;
use testing::need;

use super::servers::{Servers, System};
use crate::toolchains::mirror::Mirror;

/// The languages besides Python and Node.js.
const OTHERS: &str = "in_ruby in_php in_go in_java in_rust in_elixir in_dotnet in_bun in_deno";

/// Deploys projects and a database. Then removes the server's own programs, stops the mirror, and reboots.
async fn check(system: System, count: u8, steps_before_reboot: &str, steps_after_reboot: &str) -> Result<()> {
    let mut servers = Servers::boot_with(count, system).await?;
    let mut mirror = Mirror::start(servers.network.observer()).await?;
    let wheels = need::RATTLER.path().join("wheels");
    let variables = format!("mirror={} wheels={}", mirror.url, wheels.display());

    let steps = format!("up_with_mirror in_python in_node second_application {steps_before_reboot}");
    servers.run_steps("languages.sh", &variables, &steps).await?;

    mirror.stop().await?;
    servers.run_steps("languages.sh", &variables, "remove_own_programs").await?;
    servers.network.cut_power(&[1])?;
    servers.switch_on(&[1]).await?;

    servers.run_steps("languages.sh", &variables, &format!("all_start_again {steps_after_reboot}")).await
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn python_node_and_postgres_outlive_the_programs_of_the_server() -> Result<()> {
        check(System::Empty, 1, "", "").await
    }
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn every_language_runs_on_minimal_debian_12() -> Result<()> {
        check(System::Empty, 3, OTHERS, "new_node_needs_nothing restored_cluster_needs_nothing").await
    }

    #[tokio::test]
    async fn every_language_runs_on_minimal_debian_13() -> Result<()> {
        check(System::Debian13, 1, OTHERS, "").await
    }
}
