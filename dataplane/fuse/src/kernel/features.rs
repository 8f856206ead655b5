//! The FUSE features of this node's kernel.

use super::{
    mount,
    protocol::{abi::capability, init::Offer},
};
use serde::{Deserialize, Serialize};
use std::{env, fs, io, path::Path, sync::LazyLock};

/// Whether `FOREBAY_KERNEL_FEATURES=off` says to use nothing that the oldest supported kernel lacks.
pub(crate) fn are_off() -> bool {
    static ARE_OFF: LazyLock<bool> = LazyLock::new(|| {
        env::var_os("FOREBAY_KERNEL_FEATURES").is_some_and(|value| value == "off")
    });
    *ARE_OFF
}

/// FUSE features that a kernel may lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KernelFeatures {
    /// It reads files that are whole on the node without the FUSE host.
    pub(crate) passthrough: bool,
    /// It repeats requests that a FUSE host has not answered, so that the FUSE host need not record them.
    pub(crate) takeover: bool,
    /// It ends the lease of a name without dropping the name, so that all names of a mount can be invalidated.
    pub(crate) invalidation: bool,
}

impl KernelFeatures {
    fn new(offer: Offer) -> KernelFeatures {
        KernelFeatures {
            passthrough: offer.capabilities & capability::PASSTHROUGH != 0,
            takeover: offer.capabilities & capability::HAS_RESEND != 0,
            invalidation: offer.capabilities & capability::HAS_EXPIRE_ONLY != 0,
        }
    }

    /// Detects them by the kernel's first message to a mount, which is made at the directory `at` and removed.
    pub(crate) fn detect(at: &Path) -> io::Result<KernelFeatures> {
        fs::create_dir_all(at)?;
        let device = mount::mount_at(at, true, false, None)?;
        let offer = Offer::read(&device);
        mount::unmount(at)?;
        fs::remove_dir(at)?;
        offer.map(KernelFeatures::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_names_the_features() {
        let message = |length: usize, minor: u32, flags: u64| {
            let mut message = vec![0; length];
            message[4..8].copy_from_slice(&26_u32.to_ne_bytes());
            message[44..48].copy_from_slice(&minor.to_ne_bytes());
            message[52..56].copy_from_slice(&(flags as u32).to_ne_bytes());
            if length > 56 {
                message[56..60].copy_from_slice(&((flags >> 32) as u32).to_ne_bytes());
            }
            Offer::parse(&message).map(KernelFeatures::new)
        };
        let can = |passthrough, takeover, invalidation| {
            Some(KernelFeatures {
                passthrough,
                takeover,
                invalidation,
            })
        };
        // Linux 5.15 (Ubuntu 22.04), 6.8 (Ubuntu 24.04), 6.12 and 6.18, each with some of its other flags.
        assert_eq!(message(56, 34, 0x3fff_fffb), can(false, false, false));
        assert_eq!(message(104, 39, 0x1f_7fff_fffb), can(false, false, true));
        assert_eq!(message(104, 41, 0x1ff_7fff_fffb), can(true, true, true));
        assert_eq!(message(104, 45, 0x5ff_7fff_fffb), can(true, true, true));
        assert!(Offer::parse(&[0; 40]).is_none());
    }
}
