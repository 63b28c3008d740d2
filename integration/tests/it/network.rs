//! The harness's own machines: they reach each other, and each fault cuts only the links that it should.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use integration::{Connection, Network, eventually};
use tempfile::TempDir;
use testing::{need, require};

/// The port on which each machine serves.
const PORT: u16 = 8000;
/// A machine that cannot connect within this time counts as cut off.
const CONNECT_SECONDS: &str = "0.5";

/// Machines that each serve files.
struct TestNetwork {
    network: Network,
    directory: TempDir,
}

impl TestNetwork {
    async fn open(machines: u8) -> Result<Self> {
        let network = Network::build(machines)?;
        let directory = tempfile::tempdir()?;
        let net = Self { network, directory };
        std::fs::write(net.boot_id(), "7f3c2a5e-0000-4000-8000-000000000001\n")?;

        for machine in 1..=machines {
            net.run(machine, &format!("python3 -m http.server {PORT}"))?;
        }
        for machine in 1..=machines {
            eventually("the machine serves", || async { net.is_reachable(machine).await.then_some(()) }).await?;
        }

        Ok(net)
    }

    fn boot_id(&self) -> PathBuf {
        self.directory.path().join("boot_id")
    }

    /// Starts a command line on a machine.
    fn run(&self, machine: u8, line: &str) -> Result<u32> {
        let child = self
            .network
            .command(machine, &self.boot_id(), None, Path::new("sh"))
            .args(["-c", &format!("exec {line}")])
            .current_dir(self.directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(child.id())
    }

    /// Whether the test reaches a machine.
    async fn is_reachable(&self, machine: u8) -> bool {
        let request = async {
            let address = (self.network.address(machine), PORT).into();
            Connection::open(address).await?.get("here", "/boot_id").await
        };
        let response = tokio::time::timeout(Duration::from_millis(500), request).await;
        matches!(response, Ok(Ok(response)) if response.status == 200)
    }

    /// Whether one machine reaches another.
    async fn reaches(&self, from: u8, to: u8) -> Result<bool> {
        let address = self.network.address(to);
        let status =
            tokio::process::Command::from(self.network.command(from, &self.boot_id(), None, Path::new("timeout")))
                .args([CONNECT_SECONDS, "bash", "-c"])
                .arg(format!("exec 3<>/dev/tcp/{address}/{PORT}"))
                .stderr(Stdio::null())
                .kill_on_drop(true)
                .status()
                .await?;
        Ok(status.success())
    }

    /// The pairs in which the first machine reaches the second, written as `1>2`.
    async fn reachable_pairs(&self) -> Result<Vec<String>> {
        let machines = 1..=self.network.machines();
        let pairs: Vec<(u8, u8)> = machines
            .clone()
            .flat_map(|from| machines.clone().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .collect();

        // The attempts run concurrently, because most of them wait for an answer that never comes.
        let attempts = pairs.iter().map(|(from, to)| self.reaches(*from, *to));
        let answers = futures_util::future::join_all(attempts).await;

        let mut reachable = Vec::new();
        for ((from, to), reaches) in pairs.iter().zip(answers) {
            if reaches? {
                reachable.push(format!("{from}>{to}"));
            }
        }
        Ok(reachable)
    }
}

#[tokio::test]
async fn network_faults_cut_only_the_intended_links() -> Result<()> {
    let net = TestNetwork::open(3).await?;
    let all_pairs = ["1>2", "1>3", "2>1", "2>3", "3>1", "3>2"];
    ensure!(net.reachable_pairs().await? == all_pairs);

    net.network.part(1, 2)?;
    ensure!(net.reachable_pairs().await? == ["1>3", "2>3", "3>1", "3>2"]);
    net.network.heal()?;

    for fault in [Network::isolate, Network::drop_inbound, Network::mute] {
        fault(&net.network, 1)?;
        ensure!(net.reachable_pairs().await? == ["2>3", "3>2"]);
        ensure!(net.is_reachable(1).await, "the test is cut off too");
        net.network.heal()?;
    }

    net.network.unplug(1)?;
    ensure!(!net.is_reachable(1).await && !net.reaches(2, 1).await?);
    ensure!(net.is_reachable(2).await);
    net.network.plug(1)?;

    eventually("all is as before", || async { (net.reachable_pairs().await.ok()? == all_pairs).then_some(()) }).await
}

#[tokio::test]
async fn bandwidth_limit_slows_a_link_down() -> Result<()> {
    let net = TestNetwork::open(2).await?;
    // Two megabits through a cable of one megabit.
    std::fs::write(net.directory.path().join("large"), vec![b'x'; 256 * 1024])?;
    net.network.throttle(1, "1mbit")?;
    let script =
        format!("import urllib.request as r; r.urlopen('http://{}:{PORT}/large').read()", net.network.address(2));
    let fetch = || async {
        let started = Instant::now();
        let status = tokio::process::Command::from(net.network.command(1, &net.boot_id(), None, Path::new("python3")))
            .args(["-c", &script])
            .status()
            .await?;
        ensure!(status.success(), "{status}");
        anyhow::Ok(started.elapsed())
    };

    let throttled = fetch().await?;
    net.network.unthrottle(1)?;
    fetch().await?;

    // All but a burst of 16 kB must wait. A busy machine only adds time, so only a lower bound is certain.
    ensure!(throttled > Duration::from_millis(1800), "{throttled:?}");
    Ok(())
}

#[tokio::test]
async fn a_power_cut_ends_every_process_of_the_machine_and_no_other() -> Result<()> {
    let net = TestNetwork::open(2).await?;
    net.run(1, "setsid sh -c 'sleep 1000 & sleep 1000 & wait'")?;
    eventually("the machine is busy", || async { (net.network.processes(1).ok()?.len() >= 4).then_some(()) }).await?;

    net.network.cut_power(&[1])?;

    ensure!(net.network.processes(1)?.is_empty());
    ensure!(!net.is_reachable(1).await && net.is_reachable(2).await);
    Ok(())
}

#[tokio::test]
async fn a_machine_has_a_boot_id_of_its_own() -> Result<()> {
    let net = TestNetwork::open(1).await?;
    let mut command = net.network.command(1, &net.boot_id(), None, Path::new("cat"));

    let output = command.arg("/proc/sys/kernel/random/boot_id").output()?;

    ensure!(output.stdout == std::fs::read(net.boot_id())?);
    Ok(())
}

#[tokio::test]
async fn leftovers_of_a_killed_test_are_removed_by_the_next_test() -> Result<()> {
    /// Held by the test that owns or removes the network with this number. No real test network takes the number.
    const LOCK: &str = "/run/paasmaker-test-networks/250";
    require(&[need::ROOT, need::IPROUTE, need::NFTABLES]);
    // The lock keeps other tests from removing a half-built network. A test that builds its network holds it too.
    let owner = File::create(LOCK)?;
    owner.lock()?;
    let leftover = format!("pmt250-{}", std::process::id());
    let created = Command::new("ip").args(["netns", "add", &leftover]).status()?;
    ensure!(created.success());
    let mut process = spawn_in(&leftover)?;

    drop(owner);
    let network = Network::build(1)?;

    drop(network);
    // A concurrent test may have begun to remove the leftovers first, and may not have finished yet.
    eventually("what was left is gone", || async {
        let is_gone = !Path::new("/run/netns").join(&leftover).exists();
        is_gone.then_some(())
    })
    .await?;
    ensure!(!process.wait()?.success());
    Ok(())
}

/// Starts a process, and returns once it is in the namespace. Unless it is killed, it exits successfully when its
/// input is closed, which `wait` does.
fn spawn_in(namespace: &str) -> Result<Child> {
    let mut process = Command::new("ip")
        .args(["netns", "exec", namespace, "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;

    let input = process.stdin.as_mut().context("the input is piped")?;
    let output = process.stdout.as_mut().context("the output is piped")?;
    input.write_all(b"?")?;
    output.read_exact(&mut [0])?;
    Ok(process)
}
