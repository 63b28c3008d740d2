//! X4: every recipe of the catalog, on an isolated server that reaches nothing but the mirror.

use anyhow::{Result, ensure};
use testing::need;

use super::servers::{Servers, System};
use crate::catalog::site::Site;
use crate::catalog::trial::Trial;
use crate::toolchains::mirror::Mirror;

/// Tries the recipes whose names match a pattern, after more steps of `languages.sh`.
async fn check(system: System, steps: &str, pattern: &str) -> Result<()> {
    let servers = Servers::boot_with(1, system).await?;
    let mirror = Mirror::start(servers.network.observer()).await?;
    let wheels = need::RATTLER.path().join("wheels");
    let variables = format!("mirror={} wheels={}", mirror.url, wheels.display());
    servers.run_steps("languages.sh", &variables, &format!("up_with_mirror prepare_for_recipes {steps}")).await?;

    let site = Site::Server(&servers);
    let list = format!("pm install | awk 'NR > 1 && !/^warning/ && /{pattern}/ {{ print $1 }}'");
    let names = site.run(&list).await?;
    let mut failed = Vec::new();

    for name in names.lines() {
        let result = async { Trial::prepare(&site, name).await?.check_installation().await }.await;
        println!("--- {name}: {result:?}");
        if result.is_err() {
            failed.push(name);
        }
    }

    ensure!(names.contains("wordpress"), "{names}");
    ensure!(failed.is_empty(), "{failed:?}");
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn every_recipe_runs_on_debian_12() -> Result<()> {
        check(System::Empty, "", ".").await
    }

    #[tokio::test]
    async fn every_recipe_runs_on_debian_13() -> Result<()> {
        check(System::Debian13, "", ".").await
    }

    #[tokio::test]
    async fn recipes_from_debian_run_on_a_server_without_apt() -> Result<()> {
        check(System::Empty, "become_another_system", "^wordpress|^mediawiki").await
    }
}
