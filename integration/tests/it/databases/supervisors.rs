//! Processes outlive an upgrade under their old supervisors, until a user runs the commands that the status prints.

use anyhow::{Context as _, Result};
use common::api::outdated::OutdatedKind;
use integration::{DevOptions, DevProcess, eventually};
use testing::{Released, need, require};
use tokio::process::Command;

use super::{COUNT_IN_POSTGRES, POSTGRES, application, read};
use crate::console;
use crate::support::deploy;

/// Waits until the status lists this many older supervisors, and returns their commands.
async fn listed_commands(dev: &DevProcess, count: usize) -> Result<Vec<String>> {
    let client = dev.client()?;
    eventually(&format!("{count} older supervisors are listed"), || async {
        let rows = client.cluster_status().await.ok()?.outdated;
        let commands: Vec<String> =
            rows.into_iter().filter(|row| row.kind == OutdatedKind::Supervisor).map(|row| row.command).collect();
        (commands.len() == count).then_some(commands)
    })
    .await
}

async fn server_pids(dev: &DevProcess) -> Result<[u32; 2]> {
    let pid = async |name: &str| dev.instances(name).await?.first().and_then(|server| server.pid).context("it runs");
    Ok([pid("db.shop").await?, pid("queue.shop").await?])
}

#[tokio::test]
async fn printed_commands_replace_the_supervisors_of_the_last_release_and_keep_the_data() -> Result<()> {
    require(&[need::POSTGRES, need::REDIS, need::RELEASED_PROGRAMS]);
    let programs = tempfile::tempdir()?;
    let old_pm = Released::SEVENTH.program(programs.path())?;
    let options = DevOptions { program: Some(old_pm.clone()), isolated: true, ..DevOptions::default() };
    let mut dev = DevProcess::start_with(options).await?;
    dev.pm(&["service", "create", "shop", "queue", "--plugin", "redis"]).await?.success()?;
    deploy(&dev, &application("shop", POSTGRES, COUNT_IN_POSTGRES)?).await?;
    let count_in_redis = ["run", "shop", "--", "sh", "-c", r#"redis-cli -u "$REDIS_URL" incr count"#];
    let old_pids = server_pids(&dev).await?;

    dev.upgrade().await?;

    let mut commands = listed_commands(&dev, 3).await?;
    commands.sort();
    assert_eq!(commands, ["pm restart shop", "pm service restart shop db", "pm service restart shop queue"]);
    let status = dev.pm(&["cluster", "status"]).await?.stdout;
    let page = console::read(&dev, "/machines").await?;
    for command in &commands {
        assert!(status.contains(command) && page.contains(command), "{command}: {status}");
    }
    assert_eq!(server_pids(&dev).await?, old_pids, "nothing restarts a database by itself");

    // Upgrade from format 7: its `pm` can still read the status.
    let old_status =
        Command::new(&old_pm).args(["cluster", "status"]).env("XDG_CONFIG_HOME", dev.config_home()).output().await?;
    assert!(String::from_utf8_lossy(&old_status.stdout).contains("protocol"), "{old_status:?}");

    assert_eq!(dev.pm(&count_in_redis).await?.success()?.stdout.trim(), "1");
    let starts: u32 = read(&dev, "shop", "/count").await?.parse()?;
    for command in commands.iter().rev() {
        let arguments: Vec<&str> = command.split(' ').skip(1).collect();
        dev.pm(&arguments).await?.success()?;
    }

    listed_commands(&dev, 0).await?;
    assert!(server_pids(&dev).await?.iter().all(|pid| !old_pids.contains(pid)));
    assert!(read(&dev, "shop", "/count").await?.parse::<u32>()? > starts);
    assert_eq!(dev.pm(&count_in_redis).await?.success()?.stdout.trim(), "2");
    dev.mark_passed();
    Ok(())
}
