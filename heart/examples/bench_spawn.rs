//! Compares a managed start with a bare `posix_spawn` of the same program, and a start in a sandbox with `bwrap`.
//!
//! `bench_spawn ROUNDS STARTS`: each round measures the peer, ours, ours, the peer (ABBA), with STARTS of each, first
//! with little memory touched by this process and then with a gigabyte. A start is over when the program has been
//! executed. A managed start knows the identity of the process by then; a bare one does not look it up, because
//! `/proc` would make it wait until the program is executed. The last column is the ratio of the times until the
//! program has ended, which is how long its user waits.
//!
//! Before each start, bare or managed, there is a short pause, as in a heart, so that the previous shim's cleanup is
//! not measured. The last line has no pauses: it measures a burst of starts.
//!
//! As root, it also compares an image (Debian's `busybox-static`, with a range of users and its own network) with an
//! ordinary sandbox.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use common::application::StopSignal;
use common::id::{InstanceId, NodeId};
use common::time::Span;
use heart::Config;
use heart::machine::processes::ProcessIdentity;
use heart::process::shim::{LogLimits, ProcessRecord, Secrets, Spawner, Specification, Started};
use heart::sandbox::network::Network;
use heart::sandbox::{Files, ImageRoot, Sandbox, UserRange};
use pacemaker_client::Client;

/// The program to start, which does nothing.
const PROGRAM: &str = "/bin/true";

/// Longer than a shim's cleanup takes.
const CLEANUP_DELAY: Duration = Duration::from_millis(5);

const SMALL_BYTES: usize = 10 << 20;
const LARGE_BYTES: usize = 1 << 30;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let mut number = |default: usize| -> Result<usize, Box<dyn Error>> {
        Ok(arguments.next().map_or(Ok(default), |text| text.parse())?)
    };
    let rounds = number(7)?;
    let starts = number(200)?;
    let bench = Bench::new()?;

    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "{:>10} {:>12} {:>12} {:>8} {:>14} {:>10}",
        "", "peer µs", "managed µs", "ratio", "spread", "to its end"
    )?;

    for (name, pair) in [
        ("bare", [StartMethod::Bare, StartMethod::Managed]),
        ("sandbox, bwrap", [StartMethod::Bubblewrap, StartMethod::Sandboxed]),
        ("image, sandbox", [StartMethod::Sandboxed, StartMethod::Image]),
    ] {
        if pair[1] == StartMethod::Image && bench.image.is_none() {
            continue;
        }

        writeln!(out, "{name}")?;
        for bytes in [SMALL_BYTES, LARGE_BYTES] {
            let memory = vec![1_u8; bytes];
            let line = bench.run_rounds(rounds, starts, CLEANUP_DELAY, pair)?;
            writeln!(out, "{:>7} MB {line}", bytes >> 20)?;
            drop(std::hint::black_box(memory));
        }
        let line = bench.run_rounds(rounds, starts, Duration::ZERO, pair)?;
        writeln!(out, "{:>10} {line}", "in a row")?;
    }

    bench.report_memory(&mut out)
}

/// How a program is started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartMethod {
    /// Directly.
    Bare,
    /// Under a shim.
    Managed,
    /// Under a shim, in a sandbox.
    Sandboxed,
    /// Under a shim, in an image with its own network.
    Image,
    /// In a sandbox of Debian's bubblewrap. It does not say when the program has been executed, so a start is over
    /// when the program ends.
    Bubblewrap,
}

/// The flags that come closest to our sandbox. It has no layers, no limits and no other user.
const BUBBLEWRAP_FLAGS: &str = "--unshare-pid --unshare-ipc --unshare-cgroup --die-with-parent --ro-bind /usr /usr \
    --symlink usr/bin /bin --symlink usr/lib /lib --symlink usr/lib64 /lib64 --ro-bind /etc /etc --ro-bind /sys /sys \
    --proc /proc --dev /dev --bind /var/tmp /tmp --bind /var/tmp /app --chdir /app";

/// The times from the call until the program has been executed, and until it has ended.
#[derive(Clone, Copy, Default)]
struct Times {
    to_start: Duration,
    to_end: Duration,
}

impl std::ops::Add for Times {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { to_start: self.to_start + other.to_start, to_end: self.to_end + other.to_end }
    }
}

struct Bench {
    spawner: Spawner,
    directory: PathBuf,
    sandbox: Sandbox,
    image: Option<Sandbox>,
}

/// The sandbox of an image that has only the program; none without root or BusyBox.
fn image_sandbox(config: &Config, spawner: &Spawner) -> Result<Option<Sandbox>, Box<dyn Error>> {
    let mut sandbox = heart::instances::sandbox_planner::sample(config, spawner)?;
    let (Some(user), Files::Layered { tree, .. }) = (sandbox.user, &sandbox.files) else {
        return Ok(None);
    };

    let programs = sandbox.heart.join(tree).join("bin");
    fs::create_dir_all(&programs)?;
    fs::copy("/bin/busybox", programs.join("true"))?;

    sandbox.home = "/".into();
    sandbox.mounts.clear();
    sandbox.image =
        Some(ImageRoot { hostname: "web".to_owned(), directory: "/".into(), is_init: true, ..ImageRoot::default() });
    sandbox.users = Some(UserRange { on_node: Some((user, 1 << 31)), ..UserRange::default() });
    sandbox.network = Some(Network {
        incoming: Some(((Ipv4Addr::LOCALHOST, 0).into(), 80)),
        peers: Vec::new(),
        peers_file: config.data_dir.join("peers"),
        name_servers: Vec::new(),
        node: Ipv4Addr::LOCALHOST.into(),
        instance_ports: (20_000, 30_000),
        tcp_ports: Vec::new(),
        has_veth: true,
        confined: None,
        air_gap: None,
        heart: config.data_dir.clone(),
        directory: config.data_dir.clone(),
    });

    Ok(Some(sandbox))
}

impl Bench {
    fn new() -> Result<Self, Box<dyn Error>> {
        let program = std::env::current_exe()?.with_file_name("shim");
        let directory = std::env::temp_dir().join(format!("bench-spawn-{}", std::process::id()));
        fs::create_dir_all(&directory)?;
        let spawner = Spawner::new(program.clone(), vec!["shim".into()]);
        let client = Client::new(&["http://127.0.0.1:1".to_owned()], "unused")?;
        let config = |name| Config::new(NodeId(1), directory.join(name), program.clone(), client.clone());
        Ok(Self {
            sandbox: heart::instances::sandbox_planner::sample(&config("ordinary"), &spawner)?,
            image: image_sandbox(&config("image"), &spawner)?,
            spawner,
            directory,
        })
    }

    fn run_rounds(
        &self,
        rounds: usize,
        starts: usize,
        rest: Duration,
        [peer, ours]: [StartMethod; 2],
    ) -> Result<String, Box<dyn Error>> {
        self.measure(starts, rest, ours)?;

        let mut bare = Vec::new();
        let mut managed = Vec::new();
        let mut ratios = Vec::new();
        let mut ratios_to_end = Vec::new();
        for _ in 0..rounds {
            let peer_times = self.measure(starts, rest, peer)?;
            let our_times = self.measure(starts, rest, ours)? + self.measure(starts, rest, ours)?;
            let peer_times = peer_times + self.measure(starts, rest, peer)?;
            let per_start = |time: Duration| time.as_secs_f64() * 1e6 / (2 * starts) as f64;
            bare.push(per_start(peer_times.to_start));
            managed.push(per_start(our_times.to_start));
            ratios.push(per_start(our_times.to_start) / per_start(peer_times.to_start));
            ratios_to_end.push(per_start(our_times.to_end) / per_start(peer_times.to_end));
        }

        for list in [&mut bare, &mut managed, &mut ratios, &mut ratios_to_end] {
            list.sort_by(f64::total_cmp);
        }
        let middle = rounds / 2;
        Ok(format!(
            "{:>12.0} {:>12.0} {:>8.2} {:>6.2} – {:.2} {:>11.2}",
            bare[middle],
            managed[middle],
            ratios[middle],
            ratios[0],
            ratios[rounds - 1],
            ratios_to_end[middle],
        ))
    }

    #[expect(clippy::disallowed_methods, reason = "the benchmark needs a pause, and has no event to wait for")]
    /// Measures `starts` starts. The shims' cleanup is awaited outside of the measurement.
    fn measure(&self, starts: usize, rest: Duration, kind: StartMethod) -> Result<Times, Box<dyn Error>> {
        let mut times = Times::default();
        for _ in 0..starts {
            std::thread::sleep(rest);
            times = times
                + match kind {
                    StartMethod::Bare => plain_start(&mut Command::new(PROGRAM))?,
                    StartMethod::Managed => self.managed_start(None)?,
                    StartMethod::Sandboxed => self.managed_start(Some(&self.sandbox))?,
                    StartMethod::Image => self.managed_start(self.image.as_ref())?,
                    StartMethod::Bubblewrap => {
                        let mut command = Command::new("bwrap");
                        command.args(BUBBLEWRAP_FLAGS.split_ascii_whitespace()).arg(PROGRAM);
                        let times = plain_start(&mut command)?;
                        Times { to_start: times.to_end, ..times }
                    }
                };
        }
        Ok(times)
    }

    fn managed_start(&self, sandbox: Option<&Sandbox>) -> Result<Times, Box<dyn Error>> {
        let run = self.directory.join("run");
        let mut specification = self.specification(&[PROGRAM]);
        if let Some(sandbox) = sandbox {
            specification.directory.clone_from(&sandbox.home);
        }
        specification.sandbox = sandbox.cloned();
        let request = specification.write(&run)?;

        let started = Instant::now();
        let record = expect_running(self.spawner.spawn(&request)?)?;
        let to_start = started.elapsed();
        wait_end(&record.application)?;
        let to_end = started.elapsed();
        wait_end(&record.shim)?;
        Ok(Times { to_start, to_end })
    }

    fn specification(&self, arguments: &[&str]) -> Specification {
        Specification {
            instance: InstanceId(1),
            arguments: arguments.iter().map(|&word| word.to_owned()).collect(),
            environment: BTreeMap::from([("PATH".to_owned(), "/usr/bin:/bin".to_owned())]),
            directory: self.directory.clone(),
            secrets: Secrets::default(),
            streams: None,
            stop_signal: StopSignal::Term,
            grace: Span::seconds(1),
            task_grace: None,
            log_directory: self.directory.join("log"),
            log_limits: LogLimits::default(),
            lease: None,
            sandbox: None,
        }
    }

    /// How much memory a shim uses while its application runs.
    fn report_memory(&self, out: &mut impl std::io::Write) -> Result<(), Box<dyn Error>> {
        let mut shims = Vec::new();
        for number in 0..20 {
            let run = self.directory.join(format!("memory-{number}"));
            let mut specification = self.specification(&["sleep", "1000"]);
            specification.log_directory = run.join("log");
            let request = specification.write(&run)?;
            shims.push((expect_running(self.spawner.spawn(&request)?)?.shim, run));
        }

        let mut private = 0;
        let mut proportional = 0;
        for (shim, _) in &shims {
            let rollup = fs::read_to_string(format!("/proc/{}/smaps_rollup", shim.pid))?;
            let kilobytes = |name: &str| -> u64 {
                rollup
                    .lines()
                    .filter_map(|line| line.strip_prefix(name))
                    .filter_map(|rest| rest.split_ascii_whitespace().next()?.parse::<u64>().ok())
                    .sum()
            };
            private += kilobytes("Private_Dirty:");
            proportional += kilobytes("Pss:");
        }

        let count = shims.len() as u64;
        writeln!(
            out,
            "memory of a shim: {} KiB private dirty, {} KiB proportional (mean of {count})",
            private / count,
            proportional / count
        )?;

        for (shim, run) in shims {
            heart::process::shim::kill_tree(&run, InstanceId(1))?;
            wait_end(&shim)?;
        }
        Ok(())
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        // If this fails, files remain in the temporary directory, which does no harm.
        fs::remove_dir_all(&self.directory).ok();
    }
}

fn expect_running(started: Started) -> Result<ProcessRecord, Box<dyn Error>> {
    match started {
        Started::Running(record) => Ok(record),
        Started::Failed { message, .. } => Err(message.into()),
    }
}

fn plain_start(command: &mut Command) -> Result<Times, Box<dyn Error>> {
    let started = Instant::now();
    let mut child = command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;

    let to_start = started.elapsed();
    child.wait()?;
    let to_end = started.elapsed();
    Ok(Times { to_start, to_end })
}

fn wait_end(process: &ProcessIdentity) -> Result<(), Box<dyn Error>> {
    if let Some(descriptor) = process.open_pidfd()? {
        let mut events = [rustix::event::PollFd::new(&descriptor, rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut events, None)?;
    }
    Ok(())
}
