//! Watches for the system's security updates, and for a due reboot. It installs nothing.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use common::assignment::SystemUpdates;
use tokio::sync::watch;

use super::software::manager;
use super::tools::run_tool;

const SCRIPT: &str = include_str!("updates.sh");
/// The data directory that `pm up` gives a server.
const SERVER_DIRECTORY: &str = "/var/lib/paasmaker";
/// The file with which packages and administrators ask for a reboot.
const REBOOT_MARKER: &str = "/run/reboot-required";
/// The paths that change when packages are installed, or their lists are fetched.
const PACKAGE_FILES: [&str; 3] = [
    "/var/lib/dpkg/status",
    "/var/lib/apt/lists",
    "/var/lib/rpm/rpmdb.sqlite",
];
/// The time between two looks at these files. It is short, because `pm cluster reboot` often follows an update.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The time between two fetches of the package lists. A plain Debian never fetches them by itself.
const REFRESH_INTERVAL: Duration = Duration::from_hours(24);
/// The time before the first fetch, which must not compete with starting instances, and after a failure.
const RETRY_DELAY: Duration = Duration::from_mins(30);
/// The longest run of the script, for `timeout`. A stalled mirror must not hold apt's lock for ever.
const SCRIPT_TIMEOUT: &str = "5m";

/// Publishes the needed updates for as long as they have a receiver.
///
/// Only systemd's service examines the system. The nodes of `pm dev` and of tests are guests on their machine.
pub(crate) fn watch_system(data: &Path) -> watch::Receiver<Option<SystemUpdates>> {
    let (sender, receiver) = watch::channel(None);
    let is_service = fs::read_to_string("/proc/self/cgroup")
        .is_ok_and(|groups| groups.contains("/paasmaker.service"));
    if is_service || data.starts_with(SERVER_DIRECTORY) {
        let check = SystemCheck {
            manager: if is_service { manager() } else { None },
            updates: SystemUpdates {
                packages: Some(0),
                ..SystemUpdates::default()
            },
            next_refresh: Instant::now() + RETRY_DELAY,
            has_stale_lists: false,
        };
        host::spawn(check.run(sender));
    }
    receiver
}

/// The state between two checks.
struct SystemCheck {
    /// Without a package manager, only [`REBOOT_MARKER`] is read.
    manager: Option<&'static str>,
    updates: SystemUpdates,
    next_refresh: Instant,
    has_stale_lists: bool,
}

impl SystemCheck {
    async fn run(mut self, sender: watch::Sender<Option<SystemUpdates>>) {
        let (mut previous, mut checked) = (modification_times(), None);
        while !sender.is_closed() {
            let times = modification_times();
            // While the files keep changing, an installation is in progress.
            if let Some(manager) = self.manager
                && times == previous
                && (checked != Some(times) || self.next_refresh <= Instant::now())
            {
                self.examine(manager).await;
                checked = Some(times);
            }
            previous = times;
            let mut updates = self.updates.clone();
            if updates.reboot.is_none() && Path::new(REBOOT_MARKER).exists() {
                updates.reboot = Some("the system asks for a reboot".to_owned());
            }
            sender.send_replace(Some(updates));
            host::delay(POLL_INTERVAL).await;
        }
    }

    async fn examine(&mut self, manager: &str) {
        if self.next_refresh <= Instant::now() {
            self.has_stale_lists = ask(format!("refresh-{manager}")).await.is_none();
            self.next_refresh = Instant::now() + REFRESH_INTERVAL;
        }
        let listed = ask(format!("list-{manager}")).await;
        let reboot = ask("reboot".to_owned()).await;
        if self.has_stale_lists || listed.is_none() || reboot.is_none() {
            self.next_refresh = self.next_refresh.min(Instant::now() + RETRY_DELAY);
        }
        // Old lists cannot show that nothing is due.
        let count = listed.map(|output| output.lines().count());
        self.updates.packages = count.filter(|count| *count > 0 || !self.has_stale_lists);
        self.updates.uses_dnf = manager == "dnf";
        if let Some(output) = reboot {
            self.updates.reboot = output.lines().next().map(str::to_owned);
        }
    }
}

fn modification_times() -> [Option<SystemTime>; 3] {
    PACKAGE_FILES.map(|path| fs::metadata(path).ok()?.modified().ok())
}

/// The script's output; none after a failure, which is logged.
async fn ask(question: String) -> Option<String> {
    let output = host::blocking(move || run_script(&question, "/")).await;
    output
        .inspect_err(|error| tracing::warn!(%error, "could not check the system for updates"))
        .ok()
}

fn run_script(question: &str, root: &str) -> io::Result<String> {
    let arguments = [
        "timeout",
        SCRIPT_TIMEOUT,
        "sh",
        "-c",
        SCRIPT,
        question,
        root,
    ];
    run_tool("nice", &arguments, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reboot_reason(files: &[(&str, &str)]) -> String {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        run_script("reboot", root.path().to_str().unwrap()).unwrap()
    }

    /// S6
    #[test]
    fn new_kernel_needs_a_reboot_until_the_next_boot() {
        let reasons = ["btime 1000\n", "btime 9000000000\n"]
            .map(|stat| reboot_reason(&[("proc/stat", stat), ("boot/vmlinuz-6.12.9", "")]));

        assert_eq!(reasons, ["a new kernel is installed\n", ""]);
    }

    /// X16
    #[test]
    fn replaced_library_needs_a_reboot_only_in_our_unit() {
        let maps = "7f00-7f10 r-xp 0 08:01 12   /usr/lib/x86_64-linux-gnu/libc.so.6 (deleted)\n";

        let [ours, other] = [
            "0::/system.slice/paasmaker.service\n",
            "0::/system.slice/cron.service\n",
        ]
        .map(|group| {
            reboot_reason(&[
                ("proc/stat", "btime 1\n"),
                ("proc/7/cgroup", group),
                ("proc/7/maps", maps),
            ])
        });

        assert!(ours.contains("libraries that were replaced"), "{ours}");
        assert_eq!(other, "");
    }

    #[test]
    fn node_of_a_developer_does_not_watch_the_system() {
        let updates = watch_system(Path::new("/tmp/dev/heart"));

        assert!(updates.has_changed().is_err() && updates.borrow().is_none());
    }
}
