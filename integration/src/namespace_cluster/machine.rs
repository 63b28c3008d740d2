//! One machine: its directory, its roles and the agent's process.

use std::fs::{OpenOptions, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::network::{Disk, Network};
use crate::pm::pm_program;
use crate::receiver::shared_directory;

use crate::preloaded::{Fault, FaultLibrary};

/// Restarts the agent as `packaging/paasmaker.service` does. When stopped, it stops only the agent.
const SERVICE_SCRIPT: &str = r#"trap 'kill "$agent" 2>/dev/null; wait "$agent"; exit' TERM
ulimit -n "$(ulimit -Hn)"
while :; do
    "$@" & agent=$!
    wait "$agent"
    echo "service: the agent ended with $?" >&2
    sleep 0.5 & wait $!
done"#;

/// A machine and its persistent files.
#[derive(Debug)]
pub(super) struct Machine {
    number: u8,
    directory: PathBuf,
    /// The directory that the applications of all machines share.
    shared: PathBuf,
    roles: String,
    /// True if the machine is told its address.
    has_fixed_address: bool,
    /// True if the agent reports shortages, although it shares the real machine with other tests.
    pub(super) sees_shortages: bool,
    /// The agent's value of [`host::INTERVALS_VARIABLE`].
    pub(super) intervals: &'static str,
    agent: Option<Child>,
    boot_count: u32,
    /// A disk for the pacemaker's directory or for all data, if the test needs one.
    disk: Option<Disk>,
    /// The library that fakes faults, if the test needs one.
    preloaded: Option<FaultLibrary>,
    /// The machine's own `pm`, if it has one; its agent is then a service.
    program: Option<PathBuf>,
}

/// The data directory of a machine.
pub(super) fn data(cluster: &Path, machine: u8) -> PathBuf {
    directory(cluster, machine).join("data")
}

/// The log of a machine's agent.
pub(super) fn log(cluster: &Path, machine: u8) -> PathBuf {
    data(cluster, machine).join("pm.log")
}

/// The standard output and error of a machine's agent and service.
pub(super) fn output(cluster: &Path, machine: u8) -> PathBuf {
    directory(cluster, machine).join("agent.log")
}

/// The `pm` of a machine that has its own.
pub(super) fn program(cluster: &Path, machine: u8) -> PathBuf {
    directory(cluster, machine).join("pm")
}

/// The directory that the applications of all machines share.
pub(super) fn shared(cluster: &Path) -> PathBuf {
    cluster.join("shared")
}

/// The name of a machine's node.
pub(super) fn name(machine: u8) -> String {
    format!("machine-{machine}")
}

fn directory(cluster: &Path, machine: u8) -> PathBuf {
    cluster.join(format!("machine-{machine}"))
}

impl Machine {
    /// Creates a new machine.
    pub(super) fn set_up(cluster: &Path, number: u8, roles: &str) -> Result<Self> {
        let directory = directory(cluster, number);
        std::fs::create_dir_all(&directory).context("making a machine's directory")?;
        let shared = shared(cluster);
        std::fs::create_dir_all(&shared)
            .and_then(|()| std::fs::set_permissions(&shared, Permissions::from_mode(0o777)))
            .context("making a directory for applications")?;

        let machine = Self {
            number,
            directory,
            shared,
            roles: roles.to_owned(),
            has_fixed_address: true,
            sees_shortages: false,
            intervals: "archive=5000",
            agent: None,
            boot_count: 0,
            disk: None,
            preloaded: None,
            program: None,
        };
        machine.write_boot_id()?;
        Ok(machine)
    }

    /// The name of the node.
    pub(super) fn name(&self) -> String {
        name(self.number)
    }

    /// The roles, as text for the command line.
    pub(super) fn roles(&self) -> &str {
        &self.roles
    }

    fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn boot_id(&self) -> PathBuf {
        self.directory.join("boot_id")
    }

    /// Writes a new, unique boot ID.
    fn write_boot_id(&self) -> Result<()> {
        let text = format!("{:08x}-{:04x}-4000-8000-{:012x}\n", self.boot_count, self.number, std::process::id());
        std::fs::write(self.boot_id(), text).context("writing a boot id")
    }

    /// Lets the agent find out its address by itself.
    pub(super) fn find_address(&mut self) {
        self.has_fixed_address = false;
    }

    /// Starts the agent with `--advertise` from now on.
    pub(super) fn configure_address(&mut self) {
        self.has_fixed_address = true;
    }

    /// Starts the agent.
    pub(super) fn start(&mut self, network: &Network, advertise: SocketAddr, token: Option<&str>) -> Result<()> {
        ensure!(!self.is_running()?, "the agent of {} runs", self.name());
        let output = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.directory.join("agent.log"))
            .context("opening a file for the agent's output")?;

        let mut command = match &self.program {
            Some(program) => {
                let mut service = self.command(network, Path::new("bash"));
                service.args(["-c", SERVICE_SCRIPT]).arg(program).arg(program);
                service
            }
            None => self.command(network, &pm_program()?),
        };

        command
            .arg("agent")
            .arg("--data-dir")
            .arg(self.data())
            .args(["--roles", &self.roles])
            .args(["--name", &self.name()])
            // Use a variable, because the program of the first release would reject the flag.
            .env("PM_ROUTER_HTTPS_PORT", super::HTTPS_PORT.to_string());
        if !self.roles.contains("router") {
            // This port must not appear in any URL: URLs use the ports of the routers.
            command.env("PM_ROUTER_PORT", "1");
        }
        if self.has_fixed_address {
            command.args(["--advertise", &advertise.to_string()]);
        }
        if let Some(library) = &self.preloaded {
            library.show_to(&mut command);
        }
        if self.sees_shortages {
            command.env_remove(host::SHARED_DISKS_VARIABLE);
        }
        if let Some(token) = token {
            command.args(["--join", token]);
        }

        let host_directories = [&self.shared, &shared_directory()?].map(|path| path.display().to_string()).join(",");
        command
            .env("XDG_CONFIG_HOME", self.directory.join("config"))
            .env("PM_HOST_DIRECTORIES", host_directories)
            .env("PM_TOOLCHAINS", "off")
            .env(host::INTERVALS_VARIABLE, self.intervals)
            .stdin(Stdio::null())
            .stdout(output.try_clone().context("sharing the output file")?)
            .stderr(output);

        self.agent = Some(command.spawn().context("starting pm agent")?);
        Ok(())
    }

    /// A command that runs on this machine, and finds programs in its directory first.
    fn command(&self, network: &Network, program: &Path) -> Command {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut directories = vec![self.directory.clone()];
        directories.extend(std::env::split_paths(&path));
        let mut command = network.command(self.number, &self.boot_id(), self.disk.as_ref(), program);
        if let Ok(path) = std::env::join_paths(directories) {
            command.env("PATH", path);
        }
        command
    }

    /// A command that a user runs on this machine, with its `pm` and its data directory.
    pub(super) fn user_command(&self, network: &Network, program: &str) -> Command {
        let mut command = self.command(network, Path::new(program));
        command.env("PM_DATA_DIR", self.data());
        command
    }

    /// True while the agent's process exists.
    pub(super) fn is_running(&mut self) -> Result<bool> {
        let Some(agent) = &mut self.agent else {
            return Ok(false);
        };
        let ended = agent.try_wait().context("looking after the agent")?;
        Ok(ended.is_none())
    }

    /// The process ID of the agent.
    pub(super) fn pid(&self) -> Result<u32> {
        let agent = self.agent.as_ref().context("the agent runs")?;
        Ok(agent.id())
    }

    /// Sends a signal to the agent only.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.pid()?).context("a process id fits")?;
        kill(Pid::from_raw(pid), signal).context("sending a signal to the agent")
    }

    /// Waits for the agent's process, which was killed.
    pub(super) fn reap(&mut self) -> Result<()> {
        let mut agent = self.agent.take().context("the agent was started")?;
        agent.wait().context("waiting for the agent").map(|_| ())
    }

    /// Adds a disk for the pacemaker's directory. The agent must not be running.
    pub(super) fn put_on_disk(&mut self, mebibytes: u64) -> Result<()> {
        ensure!(!self.is_running()?, "the agent of {} runs", self.name());
        let directory = self.data().join("pacemaker");
        self.disk = Some(Disk::replace(&directory, mebibytes)?);
        Ok(())
    }

    /// Adds a disk for all data, a clock that can be set, and a service that restarts the agent. The machine has to
    /// find out its own address.
    pub(super) fn make_realistic(&mut self, mebibytes: u64) -> Result<()> {
        self.find_address();
        let data = self.data();
        std::fs::create_dir_all(&data).context("making a data directory")?;
        self.disk = Some(Disk::replace(&data, mebibytes)?);
        self.set_fault(Fault::Clock, 0)?;
        self.install(&pm_program()?)
    }

    /// Replaces the machine's `pm`, as a package manager does.
    pub(super) fn install(&mut self, program: &Path) -> Result<()> {
        let staged = self.directory.join("pm.new");
        let target = self.directory.join("pm");
        // A link saves writing hundreds of megabytes, but cannot cross file systems.

        host::remove_if_present(&staged)?;
        std::fs::hard_link(program, &staged)
            .or_else(|_| std::fs::copy(program, &staged).map(drop))
            .context("copying pm to a machine")?;
        std::fs::rename(&staged, &target).context("installing pm on a machine")?;
        self.program = Some(target);
        Ok(())
    }

    /// Sets a fault that the agent sees, at its next start at the latest.
    pub(super) fn set_fault(&mut self, fault: Fault, seconds: i64) -> Result<()> {
        let library = match &self.preloaded {
            Some(library) => library,
            None => self.preloaded.insert(FaultLibrary::build(&self.directory)?),
        };
        library.set(fault, seconds)
    }

    /// The machine's disk.
    pub(super) fn disk(&self) -> Result<&Disk> {
        self.disk.as_ref().with_context(|| format!("{} has a disk of its own", self.name()))
    }

    /// Deletes the files of the machine. Its processes must have exited.
    pub(super) async fn destroy(mut self) -> Result<()> {
        if self.agent.is_some() {
            self.reap()?;
        }
        if let Some(disk) = &self.disk {
            disk.wait_released().await?;
        }
        std::fs::remove_dir_all(&self.directory).context("removing a machine's directory")
    }

    /// The next start is a new boot.
    pub(super) fn boot(&mut self) -> Result<()> {
        self.boot_count += 1;
        self.write_boot_id()
    }
}
