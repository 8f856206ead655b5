//! Takes from the FUSE host what `CAP_SYS_ADMIN` allows besides passthrough, for which the kernel demands it.
//! The process installs the filter itself, because a profile in the pod would have to be a file on each node.

use anyhow::Context as _;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter_all_threads};

/// `open_tree_attr` (Linux 6.15), on all architectures.
const OPEN_TREE_ATTR: i64 = 467;
/// Marks system calls of the x32 ABI, which have the same numbers otherwise.
const X32: i64 = 1 << 30;

const FORBIDDEN: [i64; 26] = [
    // Mounts.
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_fsmount,
    libc::SYS_open_tree,
    OPEN_TREE_ATTR,
    libc::SYS_move_mount,
    libc::SYS_mount_setattr,
    libc::SYS_pivot_root,
    // Other namespaces, processes and programs.
    libc::SYS_setns,
    libc::SYS_unshare,
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_getfd,
    libc::SYS_execve,
    libc::SYS_execveat,
    // The kernel, and files outside of the container.
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_fanotify_init,
    libc::SYS_open_by_handle_at,
    libc::SYS_quotactl,
    libc::SYS_quotactl_fd,
    libc::SYS_swapon,
    libc::SYS_swapoff,
];

/// Makes these system calls fail with `EPERM` in all threads.
pub(super) fn confine() -> anyhow::Result<()> {
    let calls = FORBIDDEN.into_iter().flat_map(|call| [call, call | X32]);
    let filter = SeccompFilter::new(
        calls.map(|call| (call, Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EPERM as u32),
        std::env::consts::ARCH.try_into()?,
    )?;
    apply_filter_all_threads(&BpfProgram::try_from(filter)?)
        .context("cannot install the seccomp filter")
}
