//! How long it takes to send one changed file of 4,000; run by `scripts/bench-push`.
//!
//! A round changes one file, and sends the directory twice: with `pm deploy --no-promote --detach`, which packs it,
//! uploads what is new and asks for a deployment, and with rsync to a daemon on this machine. Both are timed as whole
//! processes; the bytes are those that arrive.
#![expect(clippy::print_stdout, reason = "the table is the program's result")]

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PortRange, TestApp, eventually};
use tokio::process::{Child, Command};

/// Rounds that are timed, unless the first argument says otherwise.
const ROUNDS: usize = 20;
/// Files of the application, and the directories that they are in.
const FILE_COUNT: u32 = 4_000;
const DIRECTORY_COUNT: u32 = 40;
/// The number of words in a file, which makes about five thousand bytes.
const WORDS_PER_FILE: u32 = 700;

#[tokio::main]
async fn main() -> Result<()> {
    let rounds = std::env::args()
        .nth(1)
        .map_or(Ok(ROUNDS), |text| text.parse())
        .context("the first argument is the number of rounds")?;

    let site = TestApp::site("bench", "ready")?;
    let root = site.path().join("site");
    for file in 0..FILE_COUNT {
        let directory = root.join((file % DIRECTORY_COUNT).to_string());
        fs::create_dir_all(&directory)?;
        fs::write(directory.join(format!("{file}.txt")), text(file, 0))?;
    }

    let dev = DevProcess::start().await?;
    let rsync = Rsync::start(&dev.directory().join("rsync")).await?;

    let mut full_size = 0;
    let mut deploys = Vec::new();
    let mut syncs = Vec::new();
    let mut uploaded = Vec::new();
    let mut synced = Vec::new();
    for round in 0..=rounds {
        let changed = u32::try_from(round)? * 97 % FILE_COUNT;
        let path = format!("{}/{changed}.txt", changed % DIRECTORY_COUNT);
        fs::write(root.join(path), text(changed, 1 + u32::try_from(round)?))?;

        let before = received_package_bytes(&dev).await?;
        let started = Instant::now();
        let deploy = ["deploy", "--no-promote", "--detach", site.argument()?];
        dev.pm(&deploy).await?.success()?;
        let elapsed = started.elapsed();
        let bytes = received_package_bytes(&dev).await? - before;

        // Run only one deployment at a time.
        eventually("the deployment has ended", || async {
            dev.application("bench").await.ok()?.job.is_none().then_some(())
        })
        .await?;

        let started = Instant::now();
        let sent = rsync.send(site.path()).await?;
        if round == 0 {
            full_size = bytes;
            continue;
        }
        syncs.push(milliseconds(started.elapsed()));
        synced.push(sent);
        deploys.push(milliseconds(elapsed));
        uploaded.push(bytes);
    }

    println!("{FILE_COUNT} files, {full_size} bytes as a package; one is changed\n");
    println!("{:<40}{:>12}{:>12}", "median of a round", "ms", "bytes");
    for (name, times, bytes) in
        [("pm deploy, to its answer", &mut deploys, &mut uploaded), ("rsync -a", &mut syncs, &mut synced)]
    {
        times.sort_by(f64::total_cmp);
        bytes.sort_unstable();
        let middle = times.len() / 2;
        println!("{name:<40}{:>12.0}{:>12}", times[middle], bytes[middle]);
    }
    dev.mark_passed();
    Ok(())
}

/// Words that compress as prose does.
fn text(file: u32, round: u32) -> String {
    let mut number = file.wrapping_mul(2_654_435_761) ^ round;
    let words = (0..WORDS_PER_FILE).map(|_| {
        number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        format!("word{}", number >> 20)
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Bytes of packages that the cluster was sent.
async fn received_package_bytes(dev: &DevProcess) -> Result<u64> {
    let metrics = dev.metrics().await?;
    let name = "packages_received_bytes_total ";
    let count = metrics.lines().filter(|line| !line.starts_with('#')).find_map(|line| Some(line.split_once(name)?.1));
    Ok(count.context("the cluster counts them")?.trim().parse()?)
}

/// A daemon that takes a directory.
struct Rsync {
    url: String,
    _daemon: Child,
}

impl Rsync {
    async fn start(directory: &Path) -> Result<Self> {
        let target = directory.join("target");
        fs::create_dir_all(&target)?;
        let port = *PortRange::take()?.ports().start();
        let settings = format!(
            "port = {port}\naddress = 127.0.0.1\nuse chroot = no\n[target]\npath = {}\nread only = no\nuid = {}\n",
            target.display(),
            nix::unistd::geteuid()
        );
        let path = directory.join("rsyncd.conf");
        fs::write(&path, settings)?;

        let daemon = Command::new("rsync")
            .args(["--daemon", "--no-detach", "--config"])
            .arg(&path)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("rsync is needed")?;
        eventually("the daemon listens", || async { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok() })
            .await?;
        Ok(Self { url: format!("rsync://127.0.0.1:{port}/target/"), _daemon: daemon })
    }

    /// Sends a directory, and returns the number of bytes sent.
    async fn send(&self, directory: &Path) -> Result<u64> {
        let from = format!("{}/", directory.display());
        let output =
            Command::new("rsync").args(["-a", "--stats", "--no-human-readable", &from, &self.url]).output().await?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let line = text.lines().find_map(|line| line.strip_prefix("Total bytes sent: "));
        Ok(line.context("it says how much it sent")?.trim().parse()?)
    }
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
