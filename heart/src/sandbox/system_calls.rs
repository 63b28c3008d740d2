//! The filter of system calls in an isolated cluster, which allows about what Docker does by default.
//!
//! One filter makes unknown calls fail as on an older kernel, so that programs fall back to known ones. Another refuses
//! the parts of the kernel that applications do not need, and in which many of its flaws have been.

use std::collections::BTreeMap;
use std::io;

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    apply_filter,
};

/// The number of the newest call that is allowed: `removexattrat` of Linux 6.13. It is the same on all processors.
const NEWEST_ALLOWED_CALL: i64 = 466;
/// The number of `quotactl_fd`, which the C library's list lacks for some targets.
const QUOTACTL_FD: i64 = 443;

/// The calls that no application may make.
const REFUSED_CALLS: [i64; 28] = [
    libc::SYS_add_key,
    libc::SYS_keyctl,
    libc::SYS_request_key,
    libc::SYS_bpf,
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_fanotify_init,
    libc::SYS_kcmp,
    libc::SYS_pidfd_getfd,
    libc::SYS_process_madvise,
    libc::SYS_migrate_pages,
    libc::SYS_move_pages,
    libc::SYS_open_by_handle_at,
    libc::SYS_quotactl,
    QUOTACTL_FD,
    libc::SYS_syslog,
    libc::SYS_acct,
    libc::SYS_swapon,
    libc::SYS_swapoff,
    libc::SYS_reboot,
    libc::SYS_kexec_load,
    libc::SYS_init_module,
    libc::SYS_finit_module,
    libc::SYS_delete_module,
    libc::SYS_vhangup,
];

/// The calls for namespaces and mounts, which only the build of a Dockerfile needs.
const FOR_CONTAINERS: [i64; 12] = [
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_pivot_root,
    libc::SYS_open_tree,
    libc::SYS_move_mount,
    libc::SYS_mount_setattr,
    libc::SYS_fsopen,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fspick,
];

/// The sockets that lead past a sandbox's own network to the hypervisor, or into the kernel's cryptography.
const REFUSED_FAMILIES: [libc::c_int; 2] = [libc::AF_VSOCK, libc::AF_ALG];

/// The calls that a process may make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallFilter {
    /// The calls of ordinary programs.
    Application,
    /// The calls of `Application`, plus the calls that a Dockerfile builder needs to run its steps.
    ImageBuild,
}

type Rules = BTreeMap<i64, Vec<SeccompRule>>;

impl CallFilter {
    /// Installs the filter in the calling process, for good. Programs for another processor, such as those for 32 bits,
    /// are killed.
    pub(super) fn install(self) -> io::Result<()> {
        let error = |number: i32| SeccompAction::Errno(number.unsigned_abs());
        let refused = self.refusal_rules().map_err(io::Error::other)?;
        install(self.known(), error(libc::ENOSYS), SeccompAction::Allow)?;
        install(refused, SeccompAction::Allow, error(libc::EPERM))
    }

    fn known(self) -> Rules {
        // A filter cannot read the flags of `clone3`. C libraries use `clone` if it is missing.
        let is_hidden = |call: &i64| self == Self::Application && *call == libc::SYS_clone3;
        without_conditions((0..=NEWEST_ALLOWED_CALL).filter(|call| !is_hidden(call)))
    }

    fn refusal_rules(self) -> Result<Rules, seccompiler::BackendError> {
        let first_argument = |comparison, value: libc::c_int| {
            let value = value.unsigned_abs().into();
            SeccompRule::new(vec![SeccompCondition::new(0, SeccompCmpArgLen::Dword, comparison, value)?])
        };

        let mut rules = without_conditions(REFUSED_CALLS);
        let families = REFUSED_FAMILIES.map(|family| first_argument(SeccompCmpOp::Eq, family));
        rules.insert(libc::SYS_socket, families.into_iter().collect::<Result<_, _>>()?);

        if self == Self::Application {
            rules.extend(without_conditions(FOR_CONTAINERS));
            // The other namespaces need a capability, which only a new user namespace would give.
            let has_flag = SeccompCmpOp::MaskedEq(libc::CLONE_NEWUSER.unsigned_abs().into());
            rules.insert(libc::SYS_clone, vec![first_argument(has_flag, libc::CLONE_NEWUSER)?]);
        }

        Ok(rules)
    }
}

/// Makes the kernel take an action at these calls of this process and its children, for good.
pub(crate) fn filter_calls(calls: impl IntoIterator<Item = i64>, action: SeccompAction) -> io::Result<()> {
    install(without_conditions(calls), SeccompAction::Allow, action)
}

fn without_conditions(calls: impl IntoIterator<Item = i64>) -> Rules {
    calls.into_iter().map(|call| (call, Vec::new())).collect()
}

fn install(rules: Rules, otherwise: SeccompAction, on_match: SeccompAction) -> io::Result<()> {
    let compile = || {
        let processor = std::env::consts::ARCH.try_into()?;
        BpfProgram::try_from(SeccompFilter::new(rules, otherwise, on_match, processor)?)
    };
    apply_filter(&compile().map_err(io::Error::other)?).map_err(io::Error::other)
}
