//! Watches for the system's security updates, and for a due reboot. It installs nothing.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use common::assignment::SystemUpdates;
use tokio::sync::watch;

use super::software::manager;
use super::tools::run_tool;

const SCRIPT: &str = include_str!("updates.sh");
/// The paths that change when packages are installed, or their lists are fetched.
const PACKAGE_FILES: [&str; 4] =
    ["/run/reboot-required", "/var/lib/dpkg/status", "/var/lib/apt/lists", "/var/lib/rpm/rpmdb.sqlite"];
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
pub(crate) fn watch_system() -> watch::Receiver<Option<SystemUpdates>> {
    let (sender, receiver) = watch::channel(None);
    let groups = fs::read_to_string("/proc/self/cgroup");
    // The containers of tests run the service, but have the packages of the developer's machine.
    let is_test = cfg!(debug_assertions) && Path::new("/run/systemd/container").exists();
    if !is_test
        && groups.is_ok_and(|groups| groups.contains("/paasmaker.service"))
        && let Some(manager) = manager()
    {
        host::spawn(follow(manager, sender));
    }
    receiver
}

async fn follow(manager: &str, sender: watch::Sender<Option<SystemUpdates>>) {
    let mut next_refresh = Instant::now() + RETRY_DELAY;
    let (mut checked, mut has_stale_lists) = (None, false);
    while !sender.is_closed() {
        if next_refresh <= Instant::now() {
            has_stale_lists = ask(format!("refresh-{manager}")).await.is_none();
            (next_refresh, checked) = (Instant::now() + REFRESH_INTERVAL, None);
        }
        let times = modification_times();
        host::delay(POLL_INTERVAL).await;
        // While the files keep changing, an installation is in progress.
        if checked == Some(times) || times != modification_times() {
            continue;
        }
        checked = Some(times);
        let listed = ask(format!("list-{manager}")).await;
        let reboot = ask("reboot".to_owned()).await;
        if has_stale_lists || listed.is_none() || reboot.is_none() {
            next_refresh = next_refresh.min(Instant::now() + RETRY_DELAY);
        }
        let count = listed.map(|output| output.lines().count());
        sender.send_replace(Some(SystemUpdates {
            // Old lists cannot show that nothing is due.
            packages: count.filter(|count| *count > 0 || !has_stale_lists),
            uses_dnf: manager == "dnf",
            reboot: reboot.and_then(|output| output.lines().next().map(str::to_owned)),
        }));
    }
}

fn modification_times() -> [Option<SystemTime>; 4] {
    PACKAGE_FILES.map(|path| fs::metadata(path).ok()?.modified().ok())
}

/// The script's output; none after a failure, which is logged.
async fn ask(question: String) -> Option<String> {
    let output = host::blocking(move || run_script(&question, "/")).await;
    output.inspect_err(|error| tracing::warn!(%error, "could not check the system for updates")).ok()
}

fn run_script(question: &str, root: &str) -> io::Result<String> {
    let arguments = ["timeout", SCRIPT_TIMEOUT, "sh", "-c", SCRIPT, question, root];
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

        let [ours, other] = ["0::/system.slice/paasmaker.service\n", "0::/system.slice/cron.service\n"]
            .map(|group| reboot_reason(&[("proc/stat", "btime 1\n"), ("proc/7/cgroup", group), ("proc/7/maps", maps)]));

        assert!(ours.contains("libraries that were replaced"), "{ours}");
        assert_eq!(other, "");
    }

    #[test]
    fn node_of_a_developer_does_not_watch_the_system() {
        let updates = watch_system();

        assert!(updates.has_changed().is_err() && updates.borrow().is_none());
    }
}
