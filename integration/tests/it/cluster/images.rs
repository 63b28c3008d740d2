//! An image on three machines: its database and its volume move, a firewall is flushed, and the power is cut.

use std::fs;

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, eventually};
use testing::{need, require};

use super::{THREE, package_is_on_disk};

const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "/bin"]
RUN mkdir /srv && echo first > /srv/index.html
VOLUME /srv
EXPOSE 80
CMD ["httpd", "-f", "-h", "/srv"]
"#;

const MANIFEST: &str = "manifest: {format: 1}
application: {name: shop}
services: [{name: db, plugin: paasmaker.service.redis}]
instances:
  - name: web
    stop: {signal: KILL}
    runtime: {plugin: paasmaker.runtime.image, version: 1, parameters: {build: {}, volumes: [/srv]}}
";

/// Sends a command to the database under its long name, and prints the last line of the response.
fn redis(command: &str) -> String {
    format!(
        "password=${{REDIS_URL#*//*:}}; printf 'AUTH %s\\r\\n{command}\\r\\nQUIT\\r\\n' ${{password%@*}} \
         | nc -w 2 db.shop.internal 6379 | tr -d '\\r' | tail -2 | head -1"
    )
}

/// The output of a script in the running instance, and the instance's ID.
async fn run_inside(cluster: &NamespaceCluster, script: &str) -> Result<(String, String)> {
    let instances = cluster.instances("shop").await?;
    let running = instances.iter().rfind(|instance| instance.pid.is_some());
    let id = running.context("the image runs")?.id.to_string();
    let output = cluster.pm(&["exec", &id, "--", "sh", "-c", script]).await?;
    Ok((output.success()?.stdout.trim().to_owned(), id))
}

/// Moves a service to the machine that follows the machine of `application`, and returns the new machine.
async fn move_to_next(cluster: &NamespaceCluster, service: &str, application: &str) -> Result<u8> {
    let instances = cluster.instances(application).await?;
    let next = cluster.machine_of(instances.first().context("it runs")?.node)? % 3 + 1;
    let node = cluster.node(next)?.to_string();
    cluster.pm(&["service", "move", "shop", service, "--to", &node, "--yes"]).await?.success()?;
    Ok(next)
}

async fn deploy(cluster: &NamespaceCluster) -> Result<()> {
    let project = cluster.directory().join("shop");
    fs::create_dir(&project)?;
    fs::copy("/bin/busybox", project.join("busybox"))?;
    fs::write(project.join("Dockerfile"), DOCKERFILE)?;
    fs::write(project.join("manifest.yml"), MANIFEST)?;
    cluster.pm(&["deploy", &project.to_string_lossy()]).await?.success()?;
    Ok(())
}

#[tokio::test]
async fn an_image_follows_its_data_and_survives_a_flushed_firewall_and_a_power_cut() -> Result<()> {
    require(&[need::BUSYBOX, need::REDIS]);
    let mut cluster = NamespaceCluster::start_realistic(&THREE, 0, 640).await?;
    crate::images::buildkit::preload_three(&cluster).await?;
    deploy(&cluster).await?;
    let store = format!("echo stored > /srv/index.html; chown 33:44 /srv/index.html; {}", redis("SET word kept"));
    let (_, instance) = run_inside(&cluster, &store).await?;

    move_to_next(&cluster, "db", "db.shop").await?;
    assert_eq!(run_inside(&cluster, &redis("GET word")).await?, ("kept".to_owned(), instance));
    eventually("an export finds the moved database", || async {
        cluster.pm(&["service", "export", "shop", "db"]).await.ok()?.success().ok()
    })
    .await?;
    assert_eq!(cluster.application("shop").await?.versions.len(), 1);

    let machine = move_to_next(&cluster, "image-volumes", "shop").await?;
    let (group, _) = eventually("the image runs next to its volume", || async {
        let instances = cluster.instances("shop").await.ok()?;
        let has_moved = instances.iter().all(|instance| cluster.machine_of(instance.node).ok() == Some(machine));
        let output = run_inside(&cluster, "stat -c %g /srv/index.html").await.ok()?;
        has_moved.then_some(output)
    })
    .await?;
    assert_eq!(group, "44");

    cluster.run_on(machine, "nft", &["flush", "ruleset"]).await?.success()?;
    assert_eq!(run_inside(&cluster, &redis("GET word")).await?.0, "kept");
    let other_router = cluster.router(machine % 3 + 1);
    let outgoing = format!("nc -w 1 {} {} < /dev/null", other_router.ip(), other_router.port());
    eventually("it reaches other machines again", || async { run_inside(&cluster, &outgoing).await.ok() }).await?;

    package_is_on_disk(&cluster, machine).await?;
    // Only the image's machine comes back, so no pacemaker leads.
    cluster.lose_power(&[1, 2, 3]).await?;
    cluster.restore_power(machine)?;
    cluster.answers_through(&[machine], "shop").await?;
    assert_eq!(cluster.get(machine, "shop", "/").await?.text(), "stored\n");
    cluster.mark_passed();
    Ok(())
}
