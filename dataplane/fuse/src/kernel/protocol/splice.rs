//! Sends a reply from the page cache of a file, without a copy in this process.

use super::abi::OutHeader;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use std::{
    cell::Cell,
    fs::File,
    io,
    ops::{Range, RangeInclusive},
    os::fd::OwnedFd,
};
use zerocopy::IntoBytes as _;

/// The largest pipe that needs no privilege.
const PIPE: usize = 1 << 20;
/// Fewer bytes are copied faster. More leave no page for the header.
pub(crate) const LENGTHS: RangeInclusive<u64> = 128 << 10..=768 << 10;

thread_local! { static EMPTY_PIPE: Cell<Option<(OwnedFd, OwnedFd)>> = const { Cell::new(None) }; }

pub(super) fn write(
    device: &File,
    unique: u64,
    file: &File,
    mut range: Range<u64>,
) -> io::Result<()> {
    let (output, input) = if let Some(pipe) = EMPTY_PIPE.take() {
        pipe
    } else {
        let pipe = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        fcntl_setpipe_size(&pipe.1, PIPE)?;
        pipe
    };
    let length = size_of::<OutHeader>() + (range.end - range.start) as usize;
    rustix::io::write(
        &input,
        OutHeader {
            len: length as u32,
            error: 0,
            unique,
        }
        .as_bytes(),
    )?;
    while !range.is_empty() {
        let left = (range.end - range.start) as usize;
        if splice(
            file,
            Some(&mut range.start),
            &input,
            None,
            left,
            SpliceFlags::NONBLOCK,
        )? == 0
        {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    splice(&output, None, device, None, length, SpliceFlags::empty())?;
    EMPTY_PIPE.set(Some((output, input)));
    Ok(())
}
