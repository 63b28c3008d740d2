//! A backup of files captures a single moment, a freeze always ends, and sets restore databases and files together.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, TestApp, eventually, pm_program};
use serde_json::json;
use testing::{need, require};

use crate::support::{deploy, run_in_shell};

/// Counts in two mapped files, which are never more than one apart. Its first argument is their prefix.
const COUNTER: &str = "import mmap, os, sys, time
def mapped(name):
    file = os.open(f'/data/files/{sys.argv[1]}-{name}', os.O_RDWR | os.O_CREAT)
    os.write(file, b'0' * 9 + os.urandom(4_000_000))
    return mmap.mmap(file, 9)
files = [mapped('a'), mapped('b')]
for number in range(10**9):
    for file in files: file[:] = b'%09d' % number
    time.sleep(0.0005)";

async fn deploy_counter(dev: &DevProcess) -> Result<()> {
    let mut shop = TestApp::command("shop", "python3 counter.py instance")?;
    shop.file("counter.py", COUNTER)?;
    shop.set("/instances/0/standalone", true.into())?
        .set("/services", json!([{ "name": "files", "plugin": "paasmaker.service.filesystem" }]))?;
    deploy(dev, &shop).await
}

/// Runs a command line, and returns all its output.
async fn shell(dev: &DevProcess, line: &str) -> Result<String> {
    let mut bash = tokio::process::Command::new("bash");
    bash.env("XDG_CONFIG_HOME", dev.config_home()).env("PROGRAM", pm_program()?);
    let output =
        run_in_shell(bash, dev.directory(), &format!("pm() {{ \"$PROGRAM\" \"$@\"; }}\n{line}")).await?.success()?;
    Ok(output.stderr + &output.stdout)
}

#[tokio::test]
async fn backup_of_memory_mapped_files_is_consistent_across_all_writers() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    deploy_counter(&dev).await?;
    shell(&dev, "pm run shop --detach -- python3 counter.py command").await?;
    eventually("the command counts", async || shell(&dev, "pm run shop -- test -s /data/files/command-b").await.ok())
        .await?;

    let output = shell(&dev, "pm service backup shop; pm service backup shop --download 1 | tar xz").await?;

    if output.contains("has no sandboxes") {
        require(&[need::SANDBOXES]);
    }
    ensure!(output.contains("are of one moment"), "{output}");
    for writer in ["instance", "command"] {
        let number = |name| {
            let bytes = fs::read(dev.directory().join(format!("{writer}-{name}")))?;
            anyhow::Ok(str::from_utf8(&bytes[..9])?.parse::<u64>()?)
        };
        let first = number('a')?;
        let second = number('b')?;
        ensure!(first > 0 && first.abs_diff(second) <= 1, "{writer}: {first}, {second}");
    }

    let advice = shell(&dev, "pm cluster what-if lose 1; pm cluster status").await?;
    ensure!(advice.contains("pm cluster bucket") && advice.contains("All is well"), "{advice}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn freeze_ends_even_if_the_agent_is_killed_or_hangs() -> Result<()> {
    require(&[need::ROOT]);
    let mut dev = DevProcess::start_isolated().await?;
    deploy_counter(&dev).await?;
    let pid = dev.instances("shop").await?.iter().find_map(|instance| instance.pid).context("it runs")?;
    // Enough files for a freeze that a loop can notice.
    shell(&dev, "pm run shop -- sh -c 'cd /data/files; seq 5000 | xargs touch'").await?;

    for signal in ["STOP", "KILL"] {
        let line = format!(
            "is_frozen() {{ read -r _ _ state _ </proc/{pid}/stat; [ $state = T ]; }}
            until is_frozen; do
                kill -CONT {agent}
                timeout 60 \"$PROGRAM\" service backup shop >/dev/null 2>&1 &
                while ! is_frozen && kill -0 $! 2>&-; do :; done
                kill -STOP {agent}; kill $! 2>&- || :
            done; kill -{signal} {agent}",
            agent = dev.pid()?
        );
        shell(&dev, &line).await?;

        eventually("the application continues", async || {
            fs::read_to_string(format!("/proc/{pid}/stat")).ok().filter(|stat| stat.contains(") S "))
        })
        .await?;
    }

    dev.ended().await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn one_command_restores_a_database_and_files_together() -> Result<()> {
    require(&[need::REDIS]);
    let dev = DevProcess::start_isolated().await?;
    deploy_counter(&dev).await?;

    let write = |word| {
        format!(
            "echo 'set word {word}' | pm service shell shop db; pm run shop -- sh -c 'echo {word} >/data/files/word'"
        )
    };
    shell(&dev, &format!("pm service create shop db --plugin paasmaker.service.redis; {}", write("kept"))).await?;
    let backup = shell(&dev, "pm service backup shop --all").await?;
    shell(&dev, &write("later")).await?;

    let command = backup.split('`').find(|part| part.starts_with("pm service restore")).context(backup.clone())?;
    shell(&dev, &format!("{command} --yes")).await?;

    let output =
        shell(&dev, "echo 'get word' | pm service shell shop db; pm run shop -- cat /data/files/word; pm job list")
            .await?;
    ensure!(output.matches("kept").count() == 2 && output.matches("restore").count() == 2, "{output}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn one_file_or_folder_comes_back_without_the_rest() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    deploy_counter(&dev).await?;

    let output = shell(&dev, include_str!("moment/single_files.sh")).await?;

    ensure!(output.contains("all steps have passed"), "{output}");
    dev.mark_passed();
    Ok(())
}
