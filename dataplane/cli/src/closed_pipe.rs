//! Ends a command quietly when the reader of its output has gone, as after `| head`.
//!
//! `println!` panics then. That one panic unwinds, so the command stops its child processes and removes its files.

use std::{
    panic::{self, AssertUnwindSafe},
    thread,
};

/// Runs `command`; `None` if its output was closed. Other panics still go to the installed hook, which ends the process.
pub(crate) fn catch<T>(command: impl FnOnce() -> T) -> Option<T> {
    let (hook, caller) = (panic::take_hook(), thread::current().id());
    panic::set_hook(Box::new(move |info| {
        let text = info.payload_as_str().unwrap_or_default();
        let is_closed = text.starts_with("failed printing to std") && text.contains("Broken pipe");
        if thread::current().id() != caller || !is_closed {
            hook(info);
        }
    }));
    panic::catch_unwind(AssertUnwindSafe(command)).ok()
}
