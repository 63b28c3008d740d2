//! Finds this process's control groups, and reads their files, in versions 1 and 2.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Where the kernel shows control groups.
pub(crate) const ROOT: &str = "/sys/fs/cgroup";
/// The controllers that enforce limits. In version 2 they share a hierarchy, and in version 1 each has its own.
pub(crate) const CONTROLLERS: [&str; 3] = ["memory", "cpu", "pids"];
/// The controller that measures processor time in version 1.
pub(crate) const ACCOUNTING_CONTROLLER: &str = "cpuacct";

/// This process's group in each hierarchy of version 1, by controller, according to `/proc/self/cgroup`. None if the
/// controllers have version 2.
pub(crate) fn v1_paths(memberships: &str, root: &Path) -> Option<BTreeMap<String, PathBuf>> {
    let mut paths = BTreeMap::new();
    for line in memberships.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
            continue;
        };
        for controller in controllers.split(',') {
            if CONTROLLERS.contains(&controller) || controller == ACCOUNTING_CONTROLLER {
                paths.insert(controller.to_owned(), group_path(root.join(controller), group));
            }
        }
    }

    // The kernel may lack the memory controller.
    let is_unified = root.join("cgroup.controllers").exists();
    let has_only_v1 = !paths.is_empty() && !is_unified;
    (paths.contains_key("memory") || has_only_v1).then_some(paths)
}

/// This process's group in version 2, according to `/proc/self/cgroup`.
pub(crate) fn v2_path(memberships: &str, root: &Path) -> PathBuf {
    let group = memberships.lines().find_map(|line| line.strip_prefix("0::"));
    group_path(root.to_owned(), group.unwrap_or_default())
}

/// The directory of a group. In a container, the process's group is mounted as the root, but listed under its name
/// outside.
fn group_path(hierarchy: PathBuf, group: &str) -> PathBuf {
    let path = hierarchy.join(group.trim_start_matches('/'));
    if path.is_dir() { path } else { hierarchy }
}

/// The memory that a group uses, in bytes, without the part of the page cache that the kernel reclaims first.
pub(crate) fn used_memory(group: &Path, version: u32) -> Option<u64> {
    let (usage, cache) = match version {
        2 => ("memory.current", "inactive_file"),
        _ => ("memory.usage_in_bytes", "total_inactive_file"),
    };
    // Without the statistics, the cache counts as used.
    let statistics = fs::read_to_string(group.join("memory.stat")).unwrap_or_default();
    Some(read_u64(&group.join(usage))?.saturating_sub(field(&statistics, cache)))
}

/// The number in a file; `None` for `max`, which stands for no limit in version 2.
pub(crate) fn read_u64(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// The number after a name in lines of `NAME NUMBER`; zero if the name is missing.
pub(crate) fn field(text: &str, name: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(word, _)| *word == name)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_group_of_each_hierarchy_is_found() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("memory/session")).unwrap();
        let memberships = "9:name=systemd:/\n4:memory:/session\n3:cpu,cpuacct:/gone\n0::/\n";

        let paths = v1_paths(memberships, root.path()).unwrap();

        let expected = [("cpu", "cpu"), ("cpuacct", "cpuacct"), ("memory", "memory/session")]
            .map(|(controller, path)| (controller.to_owned(), root.path().join(path)));
        assert_eq!(paths, BTreeMap::from(expected));
        assert_eq!(v1_paths("0::/user.slice\n", root.path()), None);
        assert!(v1_paths("8:pids:/\n0::/\n", root.path()).is_some());
    }
}
