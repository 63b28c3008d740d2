//! Toolchains in the life of an application and of its database. `cluster_up::languages` tries them on empty servers.
//!
//! The steps are functions in `toolchains/steps.sh`, because they are commands that a developer types.

pub(crate) mod mirror;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Result;
use integration::{DevOptions, DevProcess, Released};
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::Command;

use self::mirror::Mirror;
use crate::support::run_in_shell;

/// A cluster with a mirror, and a directory for projects.
struct Workbench {
    dev: DevProcess,
    mirror: Mirror,
    projects: TempDir,
}

impl Workbench {
    async fn start() -> Result<Self> {
        Self::start_with(None).await
    }

    async fn start_with(program: Option<PathBuf>) -> Result<Self> {
        require(&[need::ROOT, need::VENV, need::NPM]);
        let mirror = Mirror::start(Ipv4Addr::LOCALHOST).await?;
        let options = DevOptions {
            arguments: vec![format!("--toolchains={}/conda-forge", mirror.url)],
            intervals: "tool_updates=15000,archive=1000",
            program,
            ..DevOptions::default()
        };
        Ok(Self { dev: DevProcess::start_with(options).await?, mirror, projects: tempfile::tempdir()? })
    }

    /// Runs each of these functions of `steps.sh`.
    async fn run(&self, steps: &str) -> Result<()> {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/toolchains/steps.sh");
        for step in steps.split_whitespace() {
            let mut bash = Command::new("bash");
            bash.env("XDG_CONFIG_HOME", self.dev.config_home())
                .env("PM", self.dev.program()?)
                .env("API", self.dev.api()?)
                .env("ROUTER", self.dev.router()?.to_string())
                .env("HOST", DevProcess::host("NAME"))
                .env("DATA", self.dev.data());
            let started = std::time::Instant::now();
            let output = run_in_shell(bash, self.projects.path(), &format!(". {script}; {step}")).await?.success()?;
            println!("--- {step}: {:?}\n{}{}", started.elapsed(), output.stderr, output.stdout);
        }
        Ok(())
    }
}

#[tokio::test]
async fn application_keeps_its_versions_until_someone_asks() -> Result<()> {
    let mut bench = Workbench::start().await?;

    bench.run("lock_file_raises_node pnpm_project_starts versions_stay update_takes_the_newest_patch").await?;
    bench.mirror.stop().await?;
    bench.run("everything_works_offline").await?;

    bench.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_keeps_the_programs_of_the_nodes_until_it_is_moved() -> Result<()> {
    let mut bench = Workbench::start().await?;

    bench.run("manifest_uses_the_node_first move_to_a_toolchain unknown_version_is_refused").await?;
    bench.mirror.stop().await?;
    bench.run("new_application_falls_back").await?;

    bench.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn database_gets_its_version_and_is_upgraded_without_work_on_the_server() -> Result<()> {
    let bench = Workbench::start().await?;

    bench
        .run("database_in_its_version upgrade_and_undo minor_update recover_a_moment version_is_shown_and_chosen")
        .await?;

    bench.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn copy_from_before_an_upgrade_is_swapped_in_with_the_live_memberships() -> Result<()> {
    require(&[need::POSTGRES]);
    let bench = Workbench::start().await?;

    bench.run("database_in_its_version copy_before_the_upgrade copy_is_swapped_in_after_an_upgrade").await?;

    bench.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn database_of_the_node_moves_to_a_toolchain() -> Result<()> {
    require(&[need::POSTGRES]);
    let bench = Workbench::start().await?;

    bench.run("database_of_the_node postgis_is_added").await?;

    bench.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn toolchain_of_the_last_release_survives_the_upgrade() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let programs = tempfile::tempdir()?;
    let mut bench = Workbench::start_with(Some(Released::SEVENTH.program(programs.path())?)).await?;
    bench.run("deploy_with_toolchain").await?;
    bench.mirror.stop().await?;

    bench.dev.upgrade().await?;

    bench.run("toolchain_restarts_builds_and_rolls_back").await?;
    bench.dev.mark_passed();
    Ok(())
}
