//! Undoes `pm up` on this machine. Each part can be repeated, and the program goes last.

use std::path::{Path, PathBuf};
use std::{fs, io};

use agent::{NodeDirectory, applications};
use client::commands::machine::DataChoice;
use client::error::{CommandError, CommandResult};
use host::remove_if_present;

use super::changes::{Changes, FORWARDING_SWITCHES, PROGRAM_PATH, RECORD_FILE, REDIS_MASK, SETTINGS_DIRECTORY};
use super::{facts, room, service};
use crate::error::explain;

const POSTGRES_SETTING: &str = "/etc/postgresql-common/createcluster.d/paasmaker.conf";
/// The directory with uploaded and earlier programs.
const PROGRAMS_DIRECTORY: &str = "/usr/local/lib/paasmaker";
/// The beginnings of the names that a node uses in its data directory. Anything else there is not ours.
const NODE_ENTRIES: [&str; 16] = [
    "heart",
    "pacemaker",
    "pacemakers.json",
    "router",
    "tunnel",
    "statistics",
    "pm.log",
    "addresses.json",
    "founding.json",
    "handover",
    "join-token",
    "restoring",
    "disk-check",
    "lock",
    "tls",
    "node.json",
];

/// Uninstalls, and returns one phrase for each thing that is left.
pub(super) async fn run(choice: DataChoice) -> CommandResult<Vec<String>> {
    let failed = |error| CommandError::file("uninstall pm", &error);
    let data = facts::data_directory()?;
    let changes = Changes::read().map_err(failed)?;
    let is_own_unit = service::has_own_unit();

    if service::has_unit() {
        service::systemctl(&["disable", "--now"])?;
    }
    // An agent that was started by hand has the lock.
    let _lock = data.exists().then(|| NodeDirectory::lock(&data)).transpose().map_err(explain)?;
    let heart = data.join("heart");
    applications::stop(&heart, &applications::running(&heart)).await.map_err(explain)?;
    heart::mesh::stop(&heart).map_err(failed)?;
    heart::fence::process::stop(&heart).map_err(failed)?;

    let mut left = restore_kernel(changes.as_ref(), &heart).map_err(failed)?;
    heart::remove_firewall_rules().map_err(failed)?;
    remove_control_groups();
    if room::uninstall(&data)? && choice == DataChoice::Keep {
        left.push("the room for copies of databases: after `pm up`, `pm node room` mounts it again".to_owned());
    }

    let is_ours = |path: &str| changes.as_ref().is_some_and(|changes| changes.absent.contains(Path::new(path)));
    remove_if_present(Path::new(POSTGRES_SETTING)).map_err(failed)?;
    if fs::read_link(REDIS_MASK).is_ok_and(|target| target == Path::new("/dev/null")) {
        if is_ours(REDIS_MASK) {
            fs::remove_file(REDIS_MASK).map_err(failed)?;
        } else if changes.is_none() {
            left.push("the mask of Debian's Redis: `systemctl unmask redis-server` removes it".to_owned());
        }
    }

    if choice == DataChoice::Delete {
        delete_data(&data).map_err(failed)?;
    }
    service::remove_unit()?;
    let is_own_program = is_ours(PROGRAM_PATH) || (changes.is_none() && is_own_unit);
    if is_own_program {
        remove_if_present(Path::new(PROGRAM_PATH)).map_err(failed)?;
    }
    if choice == DataChoice::Delete {
        remove_if_present(Path::new(if is_ours(SETTINGS_DIRECTORY) { SETTINGS_DIRECTORY } else { RECORD_FILE }))
            .map_err(failed)?;
    }
    remove_if_present(Path::new(PROGRAMS_DIRECTORY)).map_err(failed)?;

    left.extend(remaining_files(&data, choice));
    match changes {
        Some(Changes { packages, .. }) if packages.is_empty() => {}
        Some(Changes { packages, .. }) => left.push(format!("the packages {}", Vec::from_iter(packages).join(" "))),
        None => left.push("the packages that `pm up` has installed, of which it had no record".to_owned()),
    }
    Ok(left)
}

/// Turns forwarding off if the heart has turned it on, and nothing else seems to need it. Returns what stays.
fn restore_kernel(changes: Option<&Changes>, heart: &Path) -> io::Result<Vec<String>> {
    let is_on = |switch: &str| fs::read_to_string(switch).is_ok_and(|value| value.trim() == "1");
    let has_bridge = fs::read_dir("/sys/class/net")
        .into_iter()
        .flatten()
        .flatten()
        .any(|device| device.path().join("bridge").exists());

    let mut left = Vec::new();
    for ((switch, folder), is_ours) in FORWARDING_SWITCHES.into_iter().zip(heart::has_enabled_forwarding(heart)) {
        if !is_on(switch) {
            continue;
        }

        let reason = match changes {
            Some(_) if !is_ours => continue,
            Some(_) if has_bridge => "a bridge, such as Docker's, may need it",
            None => "an older `pm up` has not recorded its value",
            Some(changes) => {
                fs::write(switch, "0")?;
                for (path, value) in &changes.kernel {
                    let is_dependent = path.starts_with(folder) && path != Path::new(switch);
                    if is_dependent && path.exists() {
                        fs::write(path, value)?;
                    }
                }
                continue;
            }
        };
        left.push(format!(
            "forwarding, because {reason}. The machine now routes packets for others: `echo 0 >{switch}` ends that"
        ));
    }
    Ok(left)
}

/// Removes the empty control groups. A group that stays does no harm, and is gone after the next boot.
fn remove_control_groups() {
    fn remove(group: &Path) {
        let entries = fs::read_dir(group).into_iter().flatten().flatten().map(|entry| entry.path());
        for child in entries.filter(|path| path.is_dir()) {
            remove(&child);
        }
        // A group that still has processes cannot be removed, and stays.
        fs::remove_dir(group).ok();
    }

    let root = PathBuf::from("/sys/fs/cgroup");
    let hierarchies: Vec<PathBuf> =
        fs::read_dir(&root).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    for hierarchy in hierarchies.into_iter().chain([root]) {
        remove(&hierarchy.join("paasmaker"));
        remove(&hierarchy.join("paasmaker-background"));
    }
}

/// Deletes the node's data, and its identity last, so that a repeated run still knows the cluster.
fn delete_data(data: &Path) -> io::Result<()> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let mut mount_points = mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(Path::new);
    let real_data = data.canonicalize().unwrap_or_else(|_| data.to_owned());
    if let Some(point) = mount_points.find(|point| point.starts_with(&real_data) && *point != real_data) {
        return Err(io::Error::other(format!(
            "{} is mounted in the data directory: unmount it first",
            point.display()
        )));
    }

    for prefix in NODE_ENTRIES {
        for entry in fs::read_dir(data).into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name();
            let rest = name.to_str().and_then(|name| name.strip_prefix(prefix));
            if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.')) {
                remove_if_present(&entry.path())?;
            }
        }
    }

    // The directory stays if it is a mount point, or has other files.
    fs::remove_dir(data).ok();
    Ok(())
}

fn remaining_files(data: &Path, choice: DataChoice) -> Vec<String> {
    let data_text = match choice {
        DataChoice::Keep => "with all data and keys of the node",
        DataChoice::Delete => "with files that are not the node's",
    };
    let has_entries = fs::read_dir(data).is_ok_and(|mut entries| entries.next().is_some());

    let mut left = Vec::new();
    if has_entries {
        left.push(format!("{}, {data_text}", data.display()));
    }
    for (path, text) in [
        (SETTINGS_DIRECTORY, "with the settings"),
        (PROGRAM_PATH, "which `pm up` has not installed"),
        (service::UNIT_FILE, "which `pm up` has not written; it is disabled"),
        (service::PACKAGE_UNIT, "which is disabled: `apt remove paasmaker` removes it"),
    ] {
        if Path::new(path).exists() {
            left.push(format!("{path}, {text}"));
        }
    }
    left
}
