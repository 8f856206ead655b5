//! Finds out what a future is waiting for. That costs nothing until it has to wait.

use futures::FutureExt as _;
use parking_lot::Mutex;
use std::{cell::Cell, future::poll_fn};

thread_local! {
    /// The first named future that was pending in the present poll.
    static AWAITED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Names what a future waits for, such as `the masters`.
pub fn waiting_for<F: Future + Unpin>(
    what: &'static str,
    mut future: F,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let poll = future.poll_unpin(context);
        if poll.is_pending() && AWAITED.get().is_none() {
            AWAITED.set(Some(what));
        }
        poll
    })
}

/// What some work has last waited for.
#[derive(Default)]
pub struct Awaited(Mutex<Option<&'static str>>);

impl Awaited {
    /// Does the work, and notes the futures within it that have a [name](waiting_for).
    pub fn by<F: Future + Unpin>(&self, mut work: F) -> impl Future<Output = F::Output> {
        poll_fn(move |context| {
            AWAITED.set(None);
            let poll = work.poll_unpin(context);
            if let Some(what) = AWAITED.take() {
                *self.0.lock() = Some(what);
            }
            poll
        })
    }

    pub fn name(&self) -> Option<&'static str> {
        *self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        future::{pending, ready},
        pin::pin,
    };

    #[test]
    fn the_innermost_pending_future_gives_the_name() {
        let work = pin!(async {
            waiting_for("the masters", ready(())).await;
            waiting_for("an upload", waiting_for("the worker", pending::<()>())).await;
        });
        let awaited = Awaited::default();
        assert_eq!(awaited.by(work).now_or_never(), None);
        assert_eq!(awaited.name(), Some("the worker"));
    }
}
