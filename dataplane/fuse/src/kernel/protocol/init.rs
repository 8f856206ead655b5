//! The handshake, with which the kernel starts each mount.

use super::{
    abi::{InHeader, InitIn, InitOut, capability},
    reply,
    request::Arguments,
};
use crate::kernel::features;
use std::{
    fs::File,
    io::{self, Read as _},
};
use zerocopy::IntoBytes as _;

/// The opcode.
const INIT: u32 = 26;
/// The least that the kernel accepts for a read of its device.
const MESSAGE: usize = 8192;
/// Background requests of the kernel (read-ahead) under way at once.
const MAX_BACKGROUND: u16 = 512;

/// The minor version and the capabilities of Linux 5.6.
const OLDEST: (u32, u64) = (31, (1 << 26) - 1);

/// What the kernel offers in its first message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer {
    unique: u64,
    max_readahead: u32,
    /// The minor version of its protocol.
    pub(crate) minor: u32,
    /// See [`capability`].
    pub(crate) capabilities: u64,
}

impl Offer {
    /// Waits for the first message of a new mount.
    pub(crate) fn read(mut device: &File) -> io::Result<Offer> {
        let mut message = vec![0; MESSAGE];
        let length = device.read(&mut message)?;
        let invalid = || io::Error::other("the kernel's first FUSE request is not INIT");
        let mut offer = Offer::parse(&message[..length]).ok_or_else(invalid)?;
        if features::are_off() {
            (offer.minor, offer.capabilities) = (OLDEST.0, offer.capabilities & OLDEST.1);
        }
        Ok(offer)
    }

    pub(crate) fn parse(message: &[u8]) -> Option<Offer> {
        let mut arguments = Arguments(message);
        let (header, init): (InHeader, InitIn) = (arguments.take()?, arguments.take()?);
        let is_extended = u64::from(init.flags) & capability::INIT_EXT != 0;
        let more: u32 = if is_extended { arguments.take()? } else { 0 };
        (header.opcode == INIT).then_some(Offer {
            unique: header.unique,
            max_readahead: init.max_readahead,
            minor: init.minor,
            capabilities: u64::from(init.flags) | u64::from(more) << 32,
        })
    }

    /// Accepts those `wanted` capabilities that are offered. `max_request`: bytes of the largest read or write.
    pub(crate) fn accept(self, device: &File, wanted: u64, max_request: u32) -> io::Result<()> {
        let always = capability::INIT_EXT | capability::BIG_WRITES | capability::MAX_PAGES;
        let flags = self.capabilities & (wanted | always);
        let init = InitOut {
            major: 7,
            minor: 40,
            max_readahead: self.max_readahead,
            flags: flags as u32,
            flags2: (flags >> 32) as u32,
            max_background: MAX_BACKGROUND,
            congestion_threshold: MAX_BACKGROUND / 4 * 3,
            max_write: max_request,
            max_pages: (max_request as usize).div_ceil(rustix::param::page_size()) as u16,
            // Nanoseconds.
            time_gran: 1,
            // One level, which leaves the second and last one to an overlay above the mount.
            max_stack_depth: (flags & capability::PASSTHROUGH != 0).into(),
            ..InitOut::default()
        };
        reply::write(device, self.unique, 0, init.as_bytes())
    }
}
