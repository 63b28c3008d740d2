//! Directories on storage that all machines mount. A bind mount in each machine's namespace stands in for NFS.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use integration::{ALL_ROLES, NamespaceCluster, TestApp, eventually};
use serde_json::json;
use tokio::process::Command;

const READ: &str = "cat /data/uploads/note";

async fn mount(cluster: &NamespaceCluster, machine: u8, storage: &Path, mount_point: &Path) -> Result<()> {
    let agent = cluster.agent_pid(machine)?.to_string();
    let mut command = Command::new("nsenter");
    command.args(["--target", &agent, "--mount", "mount", "--bind"]);
    ensure!(command.args([storage, mount_point]).status().await?.success(), "mounting the storage");
    Ok(())
}

fn application(name: &str, quantity: u32) -> Result<TestApp> {
    let mut application = TestApp::server(name, "body")?;
    application.set("/instances/0/quantity", quantity.into())?;
    application.set("/services", json!([{ "name": "uploads", "plugin": "media" }]))?;
    Ok(application)
}

/// Runs a script in each running instance of an application, and returns what each printed.
async fn run_in_each(cluster: &NamespaceCluster, name: &str, script: &str) -> Result<Vec<String>> {
    let mut outputs = Vec::new();
    for instance in cluster.instances(name).await? {
        if instance.pid.is_some() {
            let exec = ["exec", &instance.id.to_string(), "--", "sh", "-c", script];
            outputs.push(cluster.pm(&exec).await?.success()?.stdout);
        }
    }
    Ok(outputs)
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

/// Removing a machine needs no move, and no `--lose-data`.
async fn lose_second_machine(cluster: &mut NamespaceCluster) -> Result<()> {
    let node = cluster.node(2)?.to_string();
    let refused = cluster.pm(&["service", "move", "shop", "uploads", "--to", &node]).await?.failure()?.stderr;
    assert!(refused.contains("nothing to move"), "{refused}");

    cluster.cut_power(&[2])?;
    eventually("the machine is removed", || async {
        cluster.pm(&["node", "remove", &node]).await.ok()?.success().ok()
    })
    .await?;
    eventually("both instances have the files", || async {
        (run_in_each(cluster, "shop", READ).await.ok()? == ["kept\nkept\n"; 2]).then_some(())
    })
    .await?;
    Ok(())
}

#[tokio::test]
async fn instances_on_two_machines_share_files_that_outlive_a_machine() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&[ALL_ROLES, "heart"]).await?;
    let [storage, mount_point] = ["storage", "nfs"].map(|name| cluster.directory().join(name));
    fs::create_dir(&storage)?;
    fs::create_dir(&mount_point)?;
    let path = mount_point.to_str().context("the path is text")?;
    let offer = ["offer", "add", "media", "--plugin", "filesystem", "--path", path];
    let shop = application("shop", 2)?;

    // Neither the leader nor a heart uses the bare mount point.
    let refused = cluster.pm(&offer).await?.failure()?.stderr;
    assert!(refused.contains("nothing is mounted at"), "{refused}");
    mount(&cluster, 1, &storage, &mount_point).await?;
    cluster.pm(&offer).await?.success()?;
    let refused = cluster.pm(&["deploy", shop.argument()?]).await?.failure()?.stderr;
    assert!(refused.contains("nothing is mounted at"), "{refused}");
    assert!(entries(&mount_point)?.is_empty());

    // Each instance sees what the other wrote, and another application sees nothing of it.
    mount(&cluster, 2, &storage, &mount_point).await?;
    cluster.deploy(&shop).await?;
    let instances = cluster.instances("shop").await?;
    assert_ne!(instances[0].node, instances[1].node);
    run_in_each(&cluster, "shop", "echo kept >> /data/uploads/note").await?;
    assert_eq!(run_in_each(&cluster, "shop", READ).await?, ["kept\nkept\n"; 2]);
    cluster.deploy(&application("blog", 1)?).await?;
    assert_eq!(run_in_each(&cluster, "blog", "ls -A /data/uploads").await?, [""]);

    // A restore brings deleted files back.
    cluster.pm(&["service", "backup", "shop", "uploads"]).await?.success()?;
    run_in_each(&cluster, "shop", "rm -f /data/uploads/note").await?;
    cluster.pm(&["service", "restore", "shop", "uploads", "--yes"]).await?.success()?;
    assert_eq!(run_in_each(&cluster, "shop", READ).await?, ["kept\nkept\n"; 2]);

    lose_second_machine(&mut cluster).await?;

    // Deleting an application deletes only its own folder.
    cluster.pm(&["delete", "shop", "--yes"]).await?.success()?;
    let remaining = entries(&entries(&storage)?[0])?;
    assert!(matches!(&remaining[..], [folder] if folder.to_string_lossy().ends_with("-blog")), "{remaining:?}");
    cluster.mark_passed();
    Ok(())
}
