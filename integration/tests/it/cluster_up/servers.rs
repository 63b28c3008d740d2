//! Empty servers: a root from `debootstrap` with systemd and `sshd`, each in its own network namespace.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::{Connection, Network, PmOutput, eventually, lasts, pm_program};
use tempfile::TempDir;
use testing::{need, require};
use tokio::process::{Child, Command};

use crate::support::run_in_shell;

/// The wildcard DNS service of the tests. Only the user's own list of hosts has its names.
pub(crate) const WILDCARD_DNS: &str = "wildcard.test";

/// The exit code of `systemd-nspawn` when its container has shut down for a reboot.
const REBOOT_REQUESTED: i32 = 133;
/// The time between two checks for servers that have shut down.
const POWER_INTERVAL: Duration = Duration::from_millis(250);

/// The names of the machines for `ssh`, from machine 1 on.
pub(crate) const NAMES: [&str; 8] = ["one", "two", "three", "four", "five", "six", "seven", "eight"];

/// Servers that are called `one`, `two` and so on, and the computer of their administrator.
pub(crate) struct Servers {
    pub(crate) network: Network,
    system: System,
    /// The container of each machine that was switched on, with the machine's number.
    machines: Vec<(u8, Child)>,
    directory: TempDir,
}

/// The administrator's computer: a home directory with `bin/pm` and `hosts`.
#[derive(Clone)]
pub(crate) struct Computer(pub(crate) PathBuf);

/// The software of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum System {
    Empty,
    /// It also has the programs of this machine, such as database servers.
    WithPrograms,
    /// Empty, with the next release of Debian.
    Debian13,
}

impl Servers {
    /// Boots up to eight servers.
    pub(crate) async fn boot(count: u8) -> Result<Self> {
        Self::boot_with(count, System::Empty).await
    }

    pub(crate) async fn boot_with(count: u8, system: System) -> Result<Self> {
        let mut servers = Self::switched_off(count, system).await?;
        servers.switch_on(&Vec::from_iter(1..=count)).await?;
        Ok(servers)
    }

    /// Prepares servers that stay off until [`Self::switch_on`].
    pub(crate) async fn switched_off(count: u8, system: System) -> Result<Self> {
        require(&[need::ROOT, need::NSPAWN, need::SSH]);
        // Two more namespaces are for what tests put around the servers.
        let network = Network::build(count + 2)?;
        let directory = tempfile::tempdir()?;
        let dir = directory.path();

        let mut config = String::new();
        let mut hosts = String::new();
        for (machine, name) in (1..=count).zip(NAMES) {
            let address = network.address(machine);
            config += &format!("Host {name}\nHostName {address}\n");
            hosts += &format!("{address} paasmaker.{}\n", hostname(&network, machine));
        }
        config += "Host *\nUser root\nBatchMode yes\nLogLevel error\nStrictHostKeyChecking no\n\
             UserKnownHostsFile /dev/null\n";
        config += &format!("IdentitiesOnly yes\nIdentityFile {}/key\n", dir.display());
        // With the default algorithms, SSH takes a sixth of the processor time of an upgrade.
        config += "Ciphers ^aes128-gcm@openssh.com\nKexAlgorithms ^curve25519-sha256\n";
        fs::write(dir.join("ssh_config"), config)?;
        fs::write(dir.join("hosts"), hosts)?;

        // The program is stripped of its debugging information, so that there is less to upload.
        let program = pm_program()?;
        let line = format!("ssh-keygen -qt ed25519 -N '' -f key; mkdir bin; strip -o bin/pm '{}'", program.display());
        run_in_shell(Command::new("bash"), dir, &line).await?.success()?;

        Ok(Self { network, system, machines: Vec::new(), directory })
    }

    /// Boots machines from their disks, and waits for their `sshd`.
    pub(crate) async fn switch_on(&mut self, machines: &[u8]) -> Result<()> {
        let dir = self.directory.path();
        let network = &self.network;
        let debian = match self.system {
            System::Debian13 => need::DEBIAN_13_SERVER.path(),
            System::Empty | System::WithPrograms => need::DEBIAN_SERVER.path(),
        };

        for machine in machines {
            let namespace = network.namespace(*machine);
            let gateway = network.observer();
            let route = format!("ip -n {namespace} route replace default via {gateway}");
            run_in_shell(Command::new("bash"), dir, &route).await?.success()?;

            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/cluster_up/boot.sh");
            let log = File::create(dir.join(format!("{namespace}.log")))?;
            let container = Command::new("unshare")
                .args(["--mount", "bash"])
                .args([&script, &debian, &dir.join(&namespace)])
                .arg(&namespace)
                .arg(dir.join("key.pub"))
                .arg(format!("{:?}", self.system))
                .stdin(Stdio::null())
                .stdout(log)
                .kill_on_drop(true)
                .spawn()?;
            self.machines.push((*machine, container));
        }

        for machine in machines {
            let sshd = (network.address(*machine), 22);
            eventually("sshd listens", || async { tokio::net::TcpStream::connect(sshd).await.ok() }).await?;
        }
        Ok(())
    }

    /// Takes a machine that has shut down for a reboot. It stays off until [`Self::switch_on`].
    fn take_rebooting(&mut self) -> Result<Option<u8>> {
        for index in 0..self.machines.len() {
            let (_, container) = &mut self.machines[index];
            if container.try_wait()?.is_some_and(|status| status.code() == Some(REBOOT_REQUESTED)) {
                let (machine, _) = self.machines.remove(index);
                return Ok(Some(machine));
            }
        }
        Ok(None)
    }

    /// Boots each container that has shut down for a reboot. Returns only if that fails.
    pub(crate) async fn complete_reboots(&mut self) -> Result<()> {
        loop {
            if let Some(machine) = self.take_rebooting()? {
                println!("machine {machine} has shut down");
                // The network namespace outlives the container, but a real kernel forgets its rules.
                let namespace = self.network.namespace(machine);
                self.run(&format!("ip netns exec {namespace} nft flush ruleset")).await?;
                self.switch_on(&[machine]).await?;
            }
            lasts(POWER_INTERVAL).await;
        }
    }

    /// Copies BuildKit into the data directories of nodes, which have no way out to fetch it.
    pub(crate) async fn copy_builder(&self, machines: &[u8]) -> Result<()> {
        let builder = need::BUILDKIT.path();
        for machine in machines {
            let store = format!("{}/data/heart/builder", self.network.namespace(*machine));
            let line = format!("mkdir -p {store} && cp -r '{}' {store}/current", builder.display());
            run_in_shell(Command::new("bash"), self.directory(), &line).await?.success()?;
        }
        Ok(())
    }

    /// The administrator's working directory.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn computer(&self) -> Computer {
        Computer(self.directory().to_owned())
    }

    /// Runs a command line on the administrator's computer.
    pub(crate) async fn try_run(&self, line: &str) -> Result<PmOutput> {
        self.computer().try_run(line).await
    }

    /// Runs a command line that must succeed. Returns all of its output.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        self.computer().run(line).await
    }

    /// Runs each of these functions of a script in this directory, after some assignments of variables.
    pub(crate) async fn run_steps(&self, script: &str, variables: &str, steps: &str) -> Result<()> {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/cluster_up");
        for step in steps.split_whitespace() {
            let started = std::time::Instant::now();
            let output = self.run(&format!("{variables}; . {directory}/{script}; {step}")).await?;
            println!("--- {step}: {:?}\n{output}", started.elapsed());
        }
        Ok(())
    }

    /// The hostname of a cluster that begins on this machine.
    pub(crate) fn hostname(&self, machine: u8) -> String {
        hostname(&self.network, machine)
    }

    pub(crate) fn port(&self, machine: u8, port: u16) -> SocketAddr {
        (self.network.address(machine), port).into()
    }

    /// Waits until a machine responds to a request for `host` and `path` with this text.
    pub(crate) async fn serves(&self, machine: u8, (host, path): (&str, &str), text: &str) -> Result<()> {
        let poll = || async {
            let mut connection = Connection::open(self.port(machine, 80)).await.ok()?;
            let response = connection.get(host, path).await.ok()?;
            (response.status == 200 && response.text().contains(text)).then_some(())
        };
        eventually(&format!("{host}{path} has `{text}`"), poll).await
    }
}

impl Computer {
    /// The computer's `bash`, and the commands that must run before each line.
    pub(crate) fn shell(&self) -> (Command, &'static str) {
        let dir = &self.0;
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "bash"])
            .env_clear()
            .env("HOME", dir)
            .env("PATH", format!("{}/bin:/usr/sbin:/usr/bin:/sbin:/bin", dir.display()))
            .env("PM_SSH_CONFIG", dir.join("ssh_config"))
            .env("PM_WILDCARD_DNS", WILDCARD_DNS)
            .env("PM_CHECK_TARGET", "ns.example.test:53");

        let prelude = r#"mount --bind hosts /etc/hosts; ssh() { command ssh -F "$PM_SSH_CONFIG" "$@"; }"#;
        (command, prelude)
    }

    /// Runs a command line.
    pub(crate) async fn try_run(&self, line: &str) -> Result<PmOutput> {
        let (shell, prelude) = self.shell();
        run_in_shell(shell, &self.0, &format!("{prelude}\n{line}")).await
    }

    /// Runs a command line that must succeed. Returns all of its output.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        let output = self.try_run(line).await?.success().context(line.to_owned())?;
        Ok(output.stderr + &output.stdout)
    }
}

fn hostname(network: &Network, machine: u8) -> String {
    let address = network.address(machine).to_string().replace('.', "-");
    format!("{address}.{WILDCARD_DNS}")
}
