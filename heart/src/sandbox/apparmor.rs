//! Keeps the machine's AppArmor profiles away from the programs in a sandbox.
//!
//! An unconfined process gets the profile of whatever path it executes, even in an image. A process in our profile,
//! which allows everything, passes that on to its programs instead.

use std::{fs, io};

use rustix::process::geteuid;

use crate::machine::tools::run_tool;

const PROFILE_NAME: &str = "paasmaker-sandbox";

/// `file` includes executing any program in the same profile. The ABI is fixed, so that rules which later kernels add,
/// such as those for user namespaces, do not apply.
const PROFILE_RULES: &str = "flags=(attach_disconnected, mediate_deleted) {
    capability, network, file, mount, remount, umount, pivot_root, signal, ptrace, unix, dbus,
}";

/// Loads the profile if AppArmor is on. Only root may do that.
pub(crate) fn load_profile() -> io::Result<()> {
    let is_enabled = fs::read_to_string("/sys/module/apparmor/parameters/enabled").is_ok_and(|text| text.trim() == "Y");
    // Without this directory, as in most containers, the profiles belong to someone else.
    let is_managed_here = fs::exists("/sys/kernel/security/apparmor").unwrap_or(false);
    if !is_enabled || !is_managed_here || !geteuid().is_root() {
        return Ok(());
    }

    let profile = format!("abi <abi/3.0>,\nprofile {PROFILE_NAME} {PROFILE_RULES}\n");
    run_tool("apparmor_parser", &["--replace", "--skip-cache"], &profile).map(drop)
}

/// Makes the next program that the calling process executes run in the profile.
pub(super) fn enter_at_exec() {
    // This fails if AppArmor is off, or if the profile was not loaded. The node reports the second case.
    fs::write("/proc/self/attr/apparmor/exec", format!("exec {PROFILE_NAME}")).ok();
}
