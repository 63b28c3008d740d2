//! Tests which addresses each kind of process can reach in an isolated cluster of three machines.

mod surroundings;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, PmOutput, TestApp};
use serde_json::json;
use testing::{need, require};

use self::surroundings::{MAIL_RELAY, METADATA, NODES, OFFERED_SERVER, OTHER_PROGRAM, OUTSIDE, further_addresses, on};
use super::THREE;
use crate::own_networks::instance_type;

const PROBE: &str = "busybox sh probe.sh targets";
/// The port on which the worker serves its probe. It is not in the manifest.
const FURTHER_PORT: u16 = 9000;

const DOCKERFILE: &str = r#"FROM scratch
COPY . /app
COPY busybox /bin/busybox
WORKDIR /app
RUN ["/bin/busybox", "--install", "/bin"]
RUN busybox sh probe.sh targets | sed s/^/dockerfile-/
EXPOSE 80
CMD ["httpd", "-f", "-h", "/app"]
"#;

/// The columns of the table.
#[derive(Default)]
struct Targets {
    /// Lines with a name, a host and a port.
    text: String,
    /// The names of the targets that an application may reach.
    allowed: BTreeSet<String>,
    forbidden: BTreeSet<String>,
}

impl Targets {
    fn allow(&mut self, name: &str, host: &str, port: u16) {
        self.text.extend([name, " ", host, " ", &port.to_string(), "\n"]);
        self.allowed.insert(name.to_owned());
    }

    fn forbid(&mut self, kind: &str, host: &str, port: u16) {
        let name = format!("{kind}@{host}:{port}");
        self.text.extend([&name, " ", host, " ", &port.to_string(), "\n"]);
        self.forbidden.insert(name);
    }

    /// The allowed targets, except the `missing` targets, which do not exist for some kinds of process.
    fn without(&self, missing: &[&str]) -> BTreeSet<String> {
        self.allowed.iter().filter(|name| !missing.contains(&name.as_str())).cloned().collect()
    }
}

/// The names of the targets that a probe reached, from the line of its output that begins with `row`.
fn reached_targets(output: &str, row: &str) -> Result<BTreeSet<String>> {
    let (_, rest) =
        output.split_once(&format!("{row}reached:")).with_context(|| format!("no probe of `{row}` in {output}"))?;
    let line = rest.lines().next().unwrap_or_default();
    Ok(line.split_whitespace().map(str::to_owned).collect())
}

async fn pm(cluster: &NamespaceCluster, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    let output = cluster.pm(&words).await?.success()?;
    Ok(output.stdout + &output.stderr)
}

/// Deploys a wiki with a password on all machines, and a `billing` that allows `shop` and `image`.
async fn deploy_neighbors(cluster: &NamespaceCluster) -> Result<()> {
    let mut wiki = TestApp::site("wiki", "private")?;
    cluster.deploy(wiki.set("/instances/0/quantity", 3.into())?).await?;
    let password = ["access", "password", "wiki", "reader"];
    PmOutput::with_input(&cluster.logins(), &password, "four green words\n").await?.success()?;

    let mut billing = TestApp::site("billing", "invoices")?;
    cluster.deploy(billing.set("/instances/0/allow_from", json!(["shop", "image"]))?).await
}

async fn targets(cluster: &NamespaceCluster) -> Result<Targets> {
    let mut targets = Targets::default();
    targets.allow("own-type", "web", 80);
    targets.allow("own-service", "cache", 6379);
    targets.allow("allow-from", "web.billing.internal", 80);
    targets.allow("offered", "127.0.0.1", OFFERED_SERVER);
    targets.allow("opened", "127.0.0.1", MAIL_RELAY);
    targets.allow("outside-v4", OUTSIDE[0], 80);
    targets.allow("outside-v6", OUTSIDE[1], 80);

    for address in METADATA {
        targets.forbid("metadata", address, 80);
    }
    targets.forbid("program", "127.0.0.1", OTHER_PROGRAM);

    for instance in cluster.instances("wiki").await? {
        let machine = cluster.machine_of(instance.node)?;
        let port = instance.port.context("a port")?;
        let main = cluster.network.address(machine).to_string();
        let [second, v6] = further_addresses(machine);
        targets.allow(&format!("router-{machine}"), &main, cluster.router(machine).port());
        for address in [&main, &second, &v6] {
            targets.forbid("program", address, OTHER_PROGRAM);
        }
        for address in [&main, "127.0.0.1"] {
            targets.forbid("neighbor", address, port);
        }
    }

    Ok(targets)
}

/// An application whose web type serves its probe at `/cgi-bin/probe`, and the worker's probe at `/cgi-bin/worker`.
fn application(name: &str, targets: &Targets) -> Result<TestApp> {
    let mut application = TestApp::command(name, "true")?;
    application.file("probe.sh", include_str!("isolation/probe.sh"))?;
    application.file("targets", &targets.text)?;

    let worker = format!("busybox wget -qO- http://worker:{FURTHER_PORT}/cgi-bin/probe");
    for (page, command) in [("probe", PROBE), ("worker", &worker)] {
        let file = application.file(&format!("cgi-bin/{page}"), &format!("#!/bin/sh\necho; cd ..; {command}\n"))?;
        fs::set_permissions(file, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    }

    let services =
        json!([{ "name": "cache", "plugin": "paasmaker.service.redis" }, { "name": "index", "plugin": "search" }]);
    application.set("/services", services)?;
    Ok(application)
}

fn shop_app(targets: &Targets) -> Result<TestApp> {
    let mut shop = application("shop", targets)?;
    let web = instance_type("web", "busybox httpd -f -p %(port)d", json!({ "quantity": 3 }));
    let worker = instance_type("worker", &format!("busybox httpd -f -p {FURTHER_PORT}"), json!({ "standalone": true }));
    shop.set("/instances", json!([web, worker]))?;
    Ok(shop)
}

fn image_app(targets: &Targets) -> Result<TestApp> {
    let mut image = application("image", targets)?;
    image.file("Dockerfile", DOCKERFILE)?;
    fs::copy("/bin/busybox", image.path().join("busybox"))?;
    let runtime = json!({ "plugin": "paasmaker.runtime.image", "version": 1, "parameters": { "build": {} } });
    image.set("/instances", json!([{ "name": "web", "runtime": runtime, "stop": { "signal": "KILL" } }]))?;
    Ok(image)
}

/// A kind of running process whose probe is checked.
struct Row<'a> {
    name: &'a str,
    /// The machine and the port of each instance.
    instances: &'a [(u8, u16)],
    /// The page that serves the probe.
    page: &'a str,
}

/// Asks each instance from its own machine, which works without the agent.
async fn check_running(cluster: &NamespaceCluster, rows: &[Row<'_>], expected: &BTreeSet<String>) -> Result<()> {
    for Row { name, instances, page } in rows {
        for (machine, port) in *instances {
            let request = format!("busybox wget -qO- http://127.0.0.1:{port}/cgi-bin/{page}");
            let mut reached = reached_targets(&on(cluster, *machine, &request).await?, "")?;
            // The name of an instance's own type is its loopback interface, where only the image has port 80.
            if *name == "instance" {
                reached.insert("own-type".to_owned());
            }
            assert_eq!(&reached, expected, "{name} on machine {machine}");
        }
    }
    Ok(())
}

/// The machine and the port of each instance that has one.
async fn ports_of(cluster: &NamespaceCluster, application: &str) -> Result<Vec<(u8, u16)>> {
    let details = cluster.application(application).await?;
    details
        .versions
        .iter()
        .filter(|version| Some(version.number) == details.current)
        .flat_map(|version| &version.instance_types)
        .flat_map(|instance_type| &instance_type.instances)
        .filter_map(|instance| Some((instance.node, instance.port?)))
        .map(|(node, port)| Ok((cluster.machine_of(node)?, port)))
        .collect()
}

/// Starts the cluster with its surroundings and neighbors, and shows that a program of a node reaches all targets.
async fn start() -> Result<(NamespaceCluster, Targets)> {
    require(&[need::BUSYBOX, need::REDIS]);
    let cluster = NamespaceCluster::start_with_spares(&THREE, 1).await?;
    surroundings::build(&cluster).await?;
    crate::images::buildkit::preload_three(&cluster).await?;

    pm(&cluster, "service offer add search --program").await?;
    pm(&cluster, &format!("cluster isolate open localhost:{MAIL_RELAY}")).await?;
    deploy_neighbors(&cluster).await?;

    let targets = targets(&cluster).await?;
    let files = application("control", &targets)?;
    let mut reachable = BTreeSet::new();
    for machine in NODES {
        let output = on(&cluster, machine, &format!("cd {}; {PROBE}", files.argument()?)).await?;
        reachable.extend(reached_targets(&output, "")?);
    }
    assert!(reachable.is_superset(&targets.forbidden), "{reachable:?}");

    Ok((cluster, targets))
}

#[tokio::test]
async fn every_kind_of_process_reaches_only_what_it_may() -> Result<()> {
    let (mut cluster, targets) = start().await?;
    let mut shop = shop_app(&targets)?;
    let image = image_app(&targets)?;
    let allowed = &targets.allowed;
    cluster.deploy(&shop).await?;
    shop.prepare(&[&format!("{PROBE} | sed s/^/build-/")])?;
    shop.set("/application/release", json!({ "commands": [format!("{PROBE} | sed s/^/release-/")] }))?;

    let deployment = pm(&cluster, &format!("deploy {}", shop.argument()?)).await?;
    let command = pm(&cluster, &format!("run shop -- {PROBE}")).await?;
    pm(&cluster, "workspace create shop-pr-7").await?;
    pm(&cluster, "app publish shop --to shop-pr-7 --code-only --yes").await?;
    let preview = pm(&cluster, &format!("--workspace shop-pr-7 run shop -- {PROBE}")).await?;
    let dockerfile = pm(&cluster, &format!("deploy {}", image.argument()?)).await?;

    assert_eq!(&reached_targets(&deployment, "build-")?, allowed);
    assert_eq!(&reached_targets(&deployment, "release-")?, allowed);
    assert_eq!(&reached_targets(&command, "")?, allowed);
    assert_eq!(reached_targets(&preview, "")?, targets.without(&["allow-from"]));
    // A first build has no instances yet.
    assert_eq!(reached_targets(&dockerfile, "dockerfile-")?, targets.without(&["own-type"]));

    let instances = ports_of(&cluster, "shop").await?;
    let containers = ports_of(&cluster, "image").await?;
    assert_eq!(instances.len(), NODES.len());
    let rows = [
        Row { name: "instance", instances: &instances, page: "probe" },
        Row { name: "worker", instances: &instances[..1], page: "worker" },
        Row { name: "image", instances: &containers, page: "probe" },
    ];
    check_running(&cluster, &rows, allowed).await?;

    for machine in NODES {
        let listening = on(&cluster, machine, "busybox netstat -ltn").await?;
        assert!(!listening.contains(&format!(":{FURTHER_PORT} ")), "{listening}");
    }

    cluster.kill_agents(&NODES)?;
    for machine in NODES {
        on(&cluster, machine, "nft flush ruleset").await?;
    }
    check_running(&cluster, &rows, &targets.without(&["router-1", "router-2", "router-3"])).await?;
    cluster.mark_passed();
    Ok(())
}
