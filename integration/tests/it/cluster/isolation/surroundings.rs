//! The servers around a cluster of three machines. A fourth machine is their gateway, and plays the internet and the
//! cloud's metadata service.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use anyhow::{Result, ensure};
use integration::NamespaceCluster;
use tokio::process::Command;

pub(super) const NODES: [u8; 3] = [1, 2, 3];
const GATEWAY: u8 = 4;

pub(super) const OUTSIDE: [&str; 2] = ["203.0.113.9", "2001:db8:9::9"];
pub(super) const METADATA: [&str; 2] = ["169.254.169.254", "fd00:ec2::254"];

/// The ports of programs on each node: one for all addresses, and two for 127.0.0.1 alone.
pub(super) const OTHER_PROGRAM: u16 = 7000;
pub(super) const MAIL_RELAY: u16 = 2525;
pub(super) const OFFERED_SERVER: u16 = 9200;

/// The additional addresses of a machine, which no setting names.
pub(super) fn further_addresses(machine: u8) -> [String; 2] {
    [format!("10.77.0.{machine}"), format!("2001:db8:77::{machine}")]
}

/// Runs a script in the network of a machine, and returns its output.
pub(super) async fn on(cluster: &NamespaceCluster, machine: u8, script: &str) -> Result<String> {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &cluster.network.namespace(machine), "sh", "-ec", script]);
    let output = command.stdin(Stdio::null()).output().await?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Adds the addresses, the routes, the servers, and the hook of the offer `search`.
pub(super) async fn build(cluster: &NamespaceCluster) -> Result<()> {
    let serve = |address: &str| format!("busybox httpd -h {} -p {address}\n", cluster.shared().display());
    let [gateway_v4, gateway_v6] = further_addresses(GATEWAY);

    for machine in 1..=GATEWAY {
        let [v4, v6] = further_addresses(machine);
        let mut script = format!("ip address add {v4}/24 dev eth0\nip address add {v6}/64 dev eth0 nodad\n");
        if machine == GATEWAY {
            script.extend(OUTSIDE.iter().chain(&METADATA).map(|address| format!("ip address add {address} dev lo\n")));
            script += &serve("80");
        } else {
            script.extend([&gateway_v4, &gateway_v6].map(|gateway| format!("ip route add default via {gateway}\n")));
            script += &serve(&OTHER_PROGRAM.to_string());
            script.extend([MAIL_RELAY, OFFERED_SERVER].map(|port| serve(&format!("127.0.0.1:{port}"))));
            add_hook(cluster, machine)?;
        }

        on(cluster, machine, &script).await?;
    }
    Ok(())
}

fn add_hook(cluster: &NamespaceCluster, machine: u8) -> Result<()> {
    let directory = cluster.data(machine).join("services");
    fs::create_dir_all(&directory)?;
    let credentials = serde_json::json!({ "protocol": "http", "hostname": "127.0.0.1", "port": OFFERED_SERVER });
    fs::write(directory.join("search"), format!("#!/bin/sh\ncat >/dev/null\necho '{credentials}'\n"))?;
    Ok(fs::set_permissions(directory.join("search"), Permissions::from_mode(0o755))?)
}
