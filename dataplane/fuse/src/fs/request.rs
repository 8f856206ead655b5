//! How a successor of this process recognizes what its predecessor has done already.

use super::failure::Result;
use forebay_types::Code;

/// Set by the kernel when it repeats a request (`FUSE_UNIQUE_RESEND` of `fuse.h`).
const REPEATED: u64 = 1 << 63;

/// A request of the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Whether a predecessor of this process got it, too, and ended before the kernel had its answer. It may have done what
    /// was asked.
    pub fn is_repeated(self) -> bool {
        self.0 & REPEATED != 0
    }

    /// This request as a successor gets it.
    pub(crate) fn repeated(self) -> RequestId {
        RequestId(self.0 | REPEATED)
    }

    /// Takes the failure `code` of a repeated request for success: it means that a predecessor has done it.
    pub fn unless_done(self, done: Result<()>, code: Code) -> Result<()> {
        match done {
            Err(failure) if self.is_repeated() && failure.errno == code.errno() => Ok(()),
            done => done,
        }
    }

    /// For one of up to seven parts of a request, each of which is recognized by itself.
    #[must_use]
    pub fn step(self, step: usize, is_repeated: bool) -> RequestId {
        let repeated = if is_repeated { REPEATED } else { 0 };
        RequestId(self.number() | ((step as u64 + 1) << 60) | repeated)
    }

    /// The number of the request, the same when it is repeated.
    pub fn number(self) -> u64 {
        self.0 & !REPEATED
    }
}
