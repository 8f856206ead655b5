//! Keeps half of the descriptors of the process for reading, and for uploading the files that it has accepted.

use super::shared::Volume;
use forebay_client::{Error, Result};
use forebay_types::Code;
use rustix::{
    fs::{Mode, OFlags, open},
    process::{Resource, getrlimit},
};
use std::os::fd::AsRawFd as _;

/// A new descriptor gets the lowest free number.
fn is_lower_half_used() -> bool {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let probe = open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    !probe.is_ok_and(|probe| (probe.as_raw_fd() as u64) < limit / 2)
}

impl Volume {
    /// Fails unless another draft fits. Closed dirty files give way, because their programs cannot.
    pub(super) async fn require_descriptor(&self) -> Result<()> {
        if !is_lower_half_used() {
            return Ok(());
        }
        Box::pin(self.publish_closed(None)).await;
        if is_lower_half_used() {
            let text =
                "too many files are open for writing: close some, or raise 'ulimit -n' of Forebay";
            return Err(Error::new(Code::TooManyFiles, text));
        }
        Ok(())
    }
}
