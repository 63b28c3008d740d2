//! The memory that applications may use together.

use std::fs;
use std::path::Path;

use super::control_groups::read_u64;

/// The bounds of the eighth of a machine that applications do not get. The agent, its shims and the kernel need the
/// smaller amount even on the smallest server.
const RESERVE_BYTES: (u64, u64) = (192 << 20, 1 << 30);

/// The value in bytes of a line such as `MemTotal:   16384 kB` in `/proc/meminfo`.
pub(crate) fn meminfo_field(text: &str, name: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .and_then(|rest| rest.split_ascii_whitespace().next()?.parse::<u64>().ok())
        .map_or(0, |kibibytes| kibibytes.saturating_mul(1024))
}

/// The file with the memory limit of a control group.
pub(crate) const fn limit_file(version: u32) -> &'static str {
    match version {
        2 => "memory.max",
        _ => "memory.limit_in_bytes",
    }
}

/// The memory for the runs below a control group: that of the machine, or of the container, without the reserve.
pub(crate) fn budget(group: &Path, version: u32) -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let limits = group.ancestors().skip(1).filter_map(|level| read_u64(&level.join(limit_file(version))));
    without_reserve(limits.fold(meminfo_field(&meminfo, "MemTotal:"), u64::min))
}

fn without_reserve(total: u64) -> u64 {
    let reserve = (total / 8).clamp(RESERVE_BYTES.0, RESERVE_BYTES.1);
    total - reserve.min(total / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applications_get_less_than_the_machine_has() {
        let budgets = [256, 1024, 4096, 65_536].map(|total| without_reserve(total << 20) >> 20);

        assert_eq!(budgets, [128, 832, 3584, 64_512]);
    }
}
