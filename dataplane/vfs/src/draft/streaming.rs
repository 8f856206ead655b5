//! Decides which bytes of a draft are uploaded while it is still being written. Pure.
//!
//! A file that is written from its start without gaps is announced to the worker step by step. One change
//! to announced bytes ends that for good, so no part of an upload is ever sent with two contents.

use std::ops::Range;

/// Bytes that are announced at once.
const STEP: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Streaming {
    /// The lengths of the prefixes that are written without a gap, and announced.
    On {
        written: u64,
        announced: u64,
    },
    /// Announced bytes have changed, and the worker does not know it yet.
    Broken,
    Off,
}

impl Streaming {
    pub(super) const NEW: Streaming = Streaming::On {
        written: 0,
        announced: 0,
    };

    /// Records a write, after it was made.
    pub(super) fn wrote(&mut self, range: Range<u64>) {
        match self {
            Streaming::On { announced, .. } if range.start < *announced => {
                *self = Streaming::Broken;
            }
            Streaming::On { written, .. } if range.start <= *written => {
                *written = range.end.max(*written);
            }
            _ => {}
        }
    }

    /// Records that bytes at `offset` or later were discarded.
    pub(super) fn discarded(&mut self, offset: u64) {
        match self {
            Streaming::On { announced, .. } if offset < *announced => *self = Streaming::Broken,
            Streaming::On { written, .. } => *written = offset.min(*written),
            _ => {}
        }
    }

    /// Records that writes will go unseen from now on.
    pub(super) fn stop(&mut self) {
        *self = match self {
            Streaming::On { announced: 0, .. } | Streaming::Off => Streaming::Off,
            _ => Streaming::Broken,
        };
    }

    /// The next bytes to announce: whole steps that the writer has left behind.
    pub(super) fn announce(&mut self) -> Option<Range<u64>> {
        let Streaming::On { written, announced } = self else {
            return None;
        };
        let range = *announced..written.saturating_sub(1) / STEP * STEP;
        *announced = range.end.max(*announced);
        (!range.is_empty()).then_some(range)
    }

    /// Ends the stream. Returns whether all announced bytes are unchanged.
    pub(super) fn finish(&mut self) -> bool {
        matches!(
            std::mem::replace(self, Streaming::Off),
            Streaming::On { .. }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_to_announced_bytes_break_a_stream() {
        let mut stream = Streaming::NEW;
        stream.wrote(0..STEP);
        stream.wrote(0..8);
        stream.wrote(4 * STEP..5 * STEP);
        assert_eq!(stream.announce(), None);
        stream.wrote(STEP..2 * STEP + 1);
        assert_eq!(stream.announce(), Some(0..2 * STEP));
        stream.discarded(2 * STEP);
        assert_eq!(stream.announce(), None);
        let [mut overwritten, mut truncated] = [stream; 2];
        overwritten.wrote(2 * STEP - 1..9 * STEP);
        truncated.discarded(2 * STEP - 1);
        assert_eq!([overwritten, truncated], [Streaming::Broken; 2]);
        let [mut unseen, mut fresh] = [stream, Streaming::NEW];
        unseen.stop();
        fresh.stop();
        assert_eq!([unseen, fresh], [Streaming::Broken, Streaming::Off]);
        assert!(stream.finish() && !stream.finish() && !truncated.finish());
    }
}
