//! The memory that control groups allow this process.
//!
//! In a container or service with a limit, a heart can only use what the tightest group above it has left, not what
//! the machine has. Processors are not read here, because the standard library already respects their quota.

use std::path::Path;

use crate::machine::control_groups::{read_u64, used_memory, v1_paths, v2_path};
use crate::machine::memory::limit_file;

/// Version 1 shows a number near this if there is no limit.
const UNLIMITED: u64 = 1 << 62;

/// The memory of a process's groups; none if no group has a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Memory {
    /// The tightest limit, in bytes.
    pub(super) limit: Option<u64>,
    /// The smallest free part of a limit, in bytes.
    pub(super) available: Option<u64>,
}

impl Memory {
    /// Reads the groups of the process whose `/proc/self/cgroup` is `memberships`.
    pub(super) fn read(memberships: &str, root: &Path) -> Self {
        let v1_group = v1_paths(memberships, root).and_then(|mut groups| groups.remove("memory"));
        let (version, deepest) = match v1_group {
            Some(group) => (1, group),
            None => (2, v2_path(memberships, root)),
        };

        let limited_groups: Vec<LimitedGroup> = deepest
            .ancestors()
            .take_while(|level| level.starts_with(root))
            .filter_map(|level| LimitedGroup::read(level, version))
            .collect();
        Self {
            limit: limited_groups.iter().map(|group| group.limit).min(),
            available: limited_groups.iter().map(|group| group.available).min(),
        }
    }
}

/// The memory of one group that has a limit, in bytes.
struct LimitedGroup {
    limit: u64,
    available: u64,
}

impl LimitedGroup {
    /// Reads a group; none if it has no limit.
    fn read(group: &Path, version: u32) -> Option<Self> {
        let limit = read_u64(&group.join(limit_file(version))).filter(|limit| *limit < UNLIMITED)?;
        let used = used_memory(group, version).unwrap_or(0);
        Some(Self { limit, available: limit.saturating_sub(used) })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn write(root: &Path, files: &[(&str, &str)]) {
        for (name, content) in files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
    }

    #[test]
    fn tightest_cgroup_v2_limit_applies() {
        let root = tempfile::tempdir().unwrap();
        write(
            root.path(),
            &[
                ("a/memory.max", "1000\n"),
                ("a/memory.current", "400\n"),
                ("a/memory.stat", "anon 1\ninactive_file 100\n"),
                ("a/b/memory.max", "max\n"),
                ("a/b/memory.current", "5\n"),
                ("a/b/c/memory.max", "800\n"),
                ("a/b/c/memory.current", "50\n"),
            ],
        );

        let memory = Memory::read("0::/a/b/c\n", root.path());

        let expected = Memory { limit: Some(800), available: Some(700) };
        assert_eq!(memory, expected);
    }

    #[test]
    fn cgroup_v1_memory_limit_is_read_and_unlimited_is_recognized() {
        let root = tempfile::tempdir().unwrap();
        write(
            root.path(),
            &[
                ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
                ("memory/app/memory.limit_in_bytes", "1000\n"),
                ("memory/app/memory.usage_in_bytes", "900\n"),
                ("memory/app/memory.stat", "inactive_file 1\ntotal_inactive_file 300\n"),
            ],
        );
        let read = |group: &str| {
            let text = format!("5:cpu,cpuacct:/\n4:memory:{group}\n0::/unified\n");
            Memory::read(&text, root.path())
        };

        let expected = Memory { limit: Some(1000), available: Some(400) };
        assert_eq!(read("/app"), expected);
        assert_eq!(read("/"), Memory::default());
        assert_eq!(read("/named/outside"), Memory::default());
        assert_eq!(Memory::read("", root.path()), Memory::default());
    }
}
