//! Decides when a connection has taken too long, or sent too large headers. Pure.

use std::time::{Duration, Instant};

/// Most bytes of a request line with its headers, …
pub(super) const MAX_HEAD: usize = 16 << 10;
/// … and how long they may take, as may a TLS handshake.
pub(super) const HEAD: Duration = Duration::from_secs(10);
/// How long a body may make no progress.
pub(crate) const STALL: Duration = Duration::from_secs(30);
/// How long a socket may take no more bytes. It does so only when megabytes have left, so it is the kernel that applies
/// [`STALL`] to a response.
const BLOCKED: Duration = Duration::from_mins(30);
/// How long a connection stays open between requests: longer than the SDKs keep theirs.
const IDLE: Duration = Duration::from_secs(100);
/// How long a connection stays open between requests while others wait for its place.
const IDLE_IN_CROWD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Between requests; the end of a response may still be on its way.
    Idle(Instant),
    /// So many bytes of the next request have come.
    Head(Instant, usize),
    /// From the headers of a request to the end of its response.
    Busy,
    /// Everything was sent. What the client still sends is discarded, so that it gets no reset before it has read that.
    Closing(Instant),
}

impl Phase {
    /// How many bytes may be read.
    pub(super) fn room(self) -> usize {
        match self {
            Phase::Idle(_) => MAX_HEAD,
            Phase::Head(_, read) => MAX_HEAD - read,
            Phase::Busy | Phase::Closing(_) => usize::MAX,
        }
    }

    pub(super) fn after_reading(self, bytes: usize, now: impl FnOnce() -> Instant) -> Phase {
        match self {
            Phase::Idle(_) if bytes > 0 => Phase::Head(now(), bytes),
            Phase::Head(since, read) => Phase::Head(since, read + bytes),
            phase => phase,
        }
    }

    /// Whether it should make room for connections that wait.
    pub(super) fn is_dispensable(self, blocked: Option<Instant>, now: Instant) -> bool {
        matches!((self, blocked), (Phase::Idle(since), None) if now >= since + IDLE_IN_CROWD)
    }

    /// `blocked`: since when the client has not taken what is written.
    pub(super) fn is_late(self, blocked: Option<Instant>, now: Instant) -> bool {
        match (self, blocked) {
            (_, Some(since)) => now >= since + BLOCKED,
            (Phase::Closing(since), _) => now >= since + STALL,
            (Phase::Idle(since), _) => now >= since + IDLE,
            (Phase::Head(since, _), _) => now >= since + HEAD,
            (Phase::Busy, _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_that_trickle_in_do_not_extend_their_time() {
        let start = Instant::now();
        let first = Phase::Idle(start).after_reading(1, || start + IDLE / 2);
        let later = first.after_reading(99, || start + IDLE);
        assert_eq!(later.room(), MAX_HEAD - 100);
        assert!(!later.is_late(None, start + IDLE / 2 + HEAD / 2));
        assert!(later.is_late(None, start + IDLE / 2 + HEAD));
        assert!(!Phase::Busy.is_late(None, start + IDLE * 9));
        assert!(Phase::Busy.is_late(Some(start), start + BLOCKED));
        assert!(!Phase::Idle(start).is_late(Some(start + IDLE), start + IDLE));
    }
}
