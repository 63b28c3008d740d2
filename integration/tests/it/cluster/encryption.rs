//! The traffic of applications between machines: what a capture shows, and which connections are refused.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{NamespaceCluster, TestApp, eventually, lasts};
use node::dialer::{Dialer, Stream};
use serde_json::json;
use testing::{need, require};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{THREE, servers};
use crate::own_networks::instance_type;

/// The endings of the markers, one for each path.
const PATHS: [&str; 6] = ["cookie", "query", "row", "redis", "call", "tcp"];
const TCP_PORT: u16 = 7777;
const TUNNEL_PORT: u16 = 23_999;

async fn pm(cluster: &NamespaceCluster, line: &str) -> Result<String> {
    Ok(cluster.pm(&line.split(' ').collect::<Vec<_>>()).await?.success()?.stdout)
}

async fn deploy_shop(cluster: &NamespaceCluster) -> Result<()> {
    let mut shop = TestApp::command("shop", "true")?;
    shop.file("shop.py", include_str!("encryption/shop.py"))?;
    shop.file("index.html", "reached")?;
    let types = [
        instance_type(
            "web",
            "python3 shop.py",
            json!({ "quantity": 3, "protocol": "http1", "tcp": [TCP_PORT.to_string()] }),
        ),
        instance_type("api", "busybox httpd -f -p 9000", json!({ "port": 9000, "public": false })),
        instance_type("worker", "busybox httpd -f -p 7000", json!({ "standalone": true })),
    ];
    let services = json!([
        { "name": "db", "plugin": "paasmaker.service.postgres", "standby": true },
        { "name": "cache", "plugin": "paasmaker.service.redis" },
    ]);
    let release = json!({ "commands": ["psql \"$DATABASE_URL\" -c 'CREATE TABLE words (word text)'"] });

    cluster
        .deploy(shop.set("/instances", json!(types))?.set("/services", services)?.set("/application/release", release)?)
        .await?;
    wait_for_standby(cluster).await
}

async fn wait_for_standby(cluster: &NamespaceCluster) -> Result<()> {
    eventually("the standby is in sync", || async {
        let services = cluster.application("shop").await.ok()?.services;
        services.into_iter().find_map(|service| service.standby)?.is_in_sync.then_some(())
    })
    .await
}

/// Captures the packets between a machine and the others.
async fn capture(cluster: &NamespaceCluster, machine: u8) -> Result<Child> {
    let file = cluster.directory().join(format!("capture-{machine}"));
    let mut command = Command::new("ip");
    command.args([
        "netns",
        "exec",
        &cluster.network.namespace(machine),
        "/usr/bin/python3",
        "-c",
        include_str!("encryption/capture.py"),
    ]);
    command.arg(&file).args([1, 2, 3].map(|peer| cluster.network.address(peer).to_string()));
    let child = command.kill_on_drop(true).spawn()?;

    eventually("the capture runs", || async { file.exists().then_some(()) }).await?;
    Ok(child)
}

/// Sends a request through a port of the third router, until each of the three instances has responded.
async fn send_to_all(cluster: &NamespaceCluster, port: u16, path: &str, cookie: &str) -> Result<()> {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {}\r\nCookie: a={cookie}\r\nConnection: close\r\n\r\n",
        cluster.host("shop")
    );

    let mut instances = BTreeSet::new();
    for _ in 0..100 {
        let mut stream = TcpStream::connect((cluster.network.address(3), port)).await?;
        let mut response = String::new();
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.1 200"), "{cookie}: {response}");
        instances.extend(response.lines().last().map(str::to_owned));
        if instances.len() == 3 {
            return Ok(());
        }
    }
    anyhow::bail!("{cookie}: only {instances:?} responded")
}

/// Sends a word on all paths, and returns the paths on which the captures show the word in plain text.
async fn readable_paths(cluster: &NamespaceCluster, word: &str) -> Result<Vec<&'static str>> {
    send_to_all(cluster, cluster.router(3).port(), &format!("/send/{word}"), &format!("{word}-cookie")).await?;
    send_to_all(cluster, TCP_PORT, "/", &format!("{word}-tcp")).await?;

    // A datagram between the two capturing machines shows that they have written everything before it.
    let end = format!("{word}-end");
    let captured = eventually("the captures are complete", || async {
        let send_end = format!("echo {end} >/dev/udp/{}/9", cluster.network.address(2));
        cluster.run_on(1, "bash", &["-c", &send_end]).await.ok()?;

        let read_if_complete = |machine: u8| {
            let bytes = fs::read(cluster.directory().join(format!("capture-{machine}"))).ok()?;
            let text = String::from_utf8_lossy(&bytes).into_owned();
            text.contains(&end).then_some(text)
        };
        Some(read_if_complete(1)? + &read_if_complete(2)?)
    })
    .await?;

    Ok(PATHS.into_iter().filter(|path| captured.contains(&format!("{word}-{path}"))).collect())
}

async fn addresses(cluster: &NamespaceCluster, application: &str) -> Result<Vec<SocketAddr>> {
    let instances = cluster.instances(application).await?;
    let addresses = instances.into_iter().filter_map(|instance| {
        let machine = cluster.machine_of(instance.node).ok()?;
        Some((cluster.network.address(machine), instance.port?).into())
    });
    Ok(addresses.collect())
}

#[tokio::test]
async fn captures_show_no_marker_even_without_agents_firewalls_and_valid_certificates() -> Result<()> {
    require(&[need::POSTGRES, need::REDIS, need::BUSYBOX]);
    let mut cluster = NamespaceCluster::start_with_clocks(&THREE).await?;
    assert!(pm(&cluster, "cluster firewall").await?.contains("is encrypted"));
    pm(&cluster, "cluster encrypt --off").await?;
    deploy_shop(&cluster).await?;
    let _captures = (capture(&cluster, 1).await?, capture(&cluster, 2).await?);
    assert_eq!(readable_paths(&cluster, "before").await?, PATHS);

    let load = cluster.load(3, "shop", 2);
    load.wait_for(20).await?;
    pm(&cluster, "cluster encrypt").await?;
    eventually("no old connection remains", || async {
        pm(&cluster, "cluster firewall").await.ok().filter(|text| !text.contains("problem"))
    })
    .await?;
    load.stop().await.all_answered()?;
    wait_for_standby(&cluster).await?;
    assert_eq!(readable_paths(&cluster, "after").await?, [""; 0]);

    let mut closed_addresses = vec![(cluster.network.address(1), TUNNEL_PORT).into()];
    for application in ["shop", "db.shop", "cache.shop"] {
        closed_addresses.extend(addresses(&cluster, application).await?);
    }

    cluster.kill_agents(&[1, 2])?;
    for machine in [1, 2] {
        cluster.run_on(machine, "nft", &["flush", "ruleset"]).await?.success()?;
    }
    cluster.set_clock(3, 8 * 24 * 3_600)?;

    assert_eq!(readable_paths(&cluster, "alone").await?, [""; 0]);
    for address in closed_addresses {
        assert!(
            timeout(Duration::from_millis(200), TcpStream::connect(address)).await.is_err(),
            "{address} responds to strangers"
        );
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn tunnel_is_replaced_without_a_loss_and_refuses_strangers_and_removed_nodes() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&["pacemaker", "heart", "router"]).await?;
    pm(&cluster, "cluster firewall open").await?;
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&[3], "web").await?;
    let instance = addresses(&cluster, "web").await?.pop().context("it has a port")?;
    let load = cluster.load(3, "web", 2);
    load.wait_for(20).await?;

    cluster.kill_agent(2)?;
    cluster.start_agent(2)?;
    cluster.wait_for_contact(2).await?;
    load.wait_for(50).await?;
    load.stop().await.all_answered()?;

    let tunnel = eventually("the old tunnel has ended", || async {
        let mut tunnels = cluster.network.processes(2).ok()?;
        tunnels.retain(|process| process.command_line().contains("shim tunnel"));
        if tunnels.len() == 1 { tunnels.pop() } else { None }
    })
    .await?;
    tunnel.kill();

    let dialer = Dialer::for_role(&cluster.agent_data_dir(3).join("router"));
    let mut open_stream =
        eventually("the agent starts another tunnel", || async { dialer.connect(instance.into()).await.ok() }).await?;
    assert!(dialer.connect(cluster.api(2).into()).await.is_ok(), "other ports bypass it");
    assert!(dialer.connect_encrypted(cluster.api(2)).await.is_err(), "it leads only to instances");

    let stranger_script = format!(
        "import socket, ssl\n\
         tls = ssl._create_unverified_context().wrap_socket(socket.create_connection(('{}', {TUNNEL_PORT})))\n\
         request = b'{{\"connect\":{{\"address\":\"{instance}\"}}}}'\n\
         try: tls.send(bytes([0, len(request)]) + request); print(tls.recv(1))\n\
         except OSError: print(b'')",
        instance.ip()
    );
    assert_eq!(cluster.run_on(1, "python3", &["-c", &stranger_script]).await?.success()?.stdout, "b''\n");

    cluster.kill_agent(3)?;
    let remove = format!("node remove {}", cluster.node(3)?);
    eventually("the node is removed", || async { pm(&cluster, &remove).await.ok() }).await?;
    assert!(timeout(Duration::from_secs(20), open_stream.read_u8()).await?.is_err());
    eventually("its certificate is refused", || async { dialer.connect(instance.into()).await.err() }).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn connections_share_a_link_until_their_node_is_removed() -> Result<()> {
    require(&[need::BUSYBOX]);
    let mut cluster = NamespaceCluster::start(&["pacemaker", "heart", "router"]).await?;
    pm(&cluster, "cluster firewall open").await?;
    let page = "more than one frame ".repeat(50_000);
    let web = TestApp::command("web", "busybox httpd -f -p %(port)d")?;
    web.file("index.html", &page)?;
    cluster.deploy(&web).await?;
    cluster.answers_through(&[3], "web").await?;
    let instance = addresses(&cluster, "web").await?.pop().context("it has a port")?;
    let dialer = Dialer::for_role(&cluster.agent_data_dir(3).join("router"));

    let mut links = BTreeSet::new();
    for round in 0..30 {
        let mut stream = dialer.connect(instance.into()).await?;
        let mut response = String::new();
        let Stream::Right(link) = &mut stream else {
            anyhow::bail!("the connection is not encrypted");
        };
        links.insert(link.socket().local_addr()?);

        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        // The rest of a response that is not read must never reach the next client.
        if round % 10 != 0 {
            stream.read_to_string(&mut response).await?;
            assert!(response.starts_with("HTTP/1.1 200") && response.ends_with(&page));
        }
    }
    assert!(links.len() <= 10, "{links:?}");

    cluster.kill_agent(3)?;
    let remove = format!("node remove {}", cluster.node(3)?);
    eventually("the node is removed", || async { pm(&cluster, &remove).await.ok() }).await?;
    eventually("its idle links are refused", || async { dialer.connect(instance.into()).await.err() }).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn encryption_begins_without_a_lost_request_while_a_machine_is_busy() -> Result<()> {
    let cluster = NamespaceCluster::start(&["pacemaker", "heart", "router"]).await?;
    pm(&cluster, "cluster encrypt --off").await?;
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&[3], "web").await?;
    let mut tunnels = cluster.network.processes(2)?;

    tunnels.retain(|process| process.command_line().contains("shim tunnel"));
    let tunnel = tunnels.first().context("it has a tunnel")?;

    let load = cluster.load(3, "web", 8);
    load.wait_for(20).await?;

    // The tunnel is paused for longer than a router waits for a connection.
    tunnel.pause();
    let switched = pm(&cluster, "cluster encrypt").await;
    lasts(Duration::from_secs(3)).await;
    tunnel.resume();

    switched?;
    load.wait_for(50).await?;
    load.stop().await.all_answered()?;
    cluster.mark_passed();
    Ok(())
}
