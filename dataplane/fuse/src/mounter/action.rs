//! The privileged actions, which are also the requests to a mounter.

use crate::kernel::{closing, cpu_latency, features::KernelFeatures, mount};
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Check(PathBuf),
    Mount {
        at: PathBuf,
        writable: bool,
        selinux_context: Option<String>,
    },
    RaiseReadAhead(PathBuf),
    Unmount(PathBuf),
    DetectFeatures(PathBuf),
    KeepCoresAwake,
    /// Reading the descriptors of other users' processes takes `CAP_SYS_PTRACE`.
    StaysOpen {
        opener: u32,
        thread: u32,
        file: closing::ClosedFile,
    },
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    Done,
    Flag(bool),
    Path(PathBuf),
    Features(KernelFeatures),
}

impl Action {
    /// Also returns the device that it has opened, if any.
    pub(super) fn perform(&self) -> io::Result<(Outcome, Option<File>)> {
        Ok(match self {
            Action::Check(at) => (
                Outcome::Path(mount::check(at).map_err(io::Error::other)?),
                None,
            ),
            Action::Mount {
                at,
                writable,
                selinux_context,
            } => (
                Outcome::Done,
                Some(mount::mount_at(
                    at,
                    true,
                    *writable,
                    selinux_context.as_deref(),
                )?),
            ),
            Action::RaiseReadAhead(at) => {
                mount::raise_read_ahead(at);
                (Outcome::Done, None)
            }
            Action::Unmount(at) => (Outcome::Flag(mount::unmount(at)?), None),
            Action::DetectFeatures(at) => (Outcome::Features(KernelFeatures::detect(at)?), None),
            Action::KeepCoresAwake => (
                Outcome::Done,
                Some(cpu_latency::ask(Path::new(cpu_latency::DEVICE))?),
            ),
            Action::StaysOpen {
                opener,
                thread,
                file,
            } => (
                Outcome::Flag(closing::stays_open(*opener, *thread, file)),
                None,
            ),
        })
    }
}
