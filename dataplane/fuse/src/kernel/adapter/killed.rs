//! Whether the program that waits for an answer was killed, or has got another signal.
//!
//! The kernel keeps a killed thread until its request is answered. Its interrupts do not tell which signal has come, so
//! they are declined, and threads whose requests take long are checked in `/proc`. That works for threads that this
//! process can see: in its own PID namespace and those within (on Kubernetes the FUSE host has the node's).

use crate::kernel::closing::field;
use std::{fs, future::pending, time::Duration};
use tokio::time::sleep;

/// How often a thread is checked …
const LOOK: Duration = Duration::from_millis(500);
/// … and how often during a wait for a lock, which programs end with a timer.
const LOOK_OFTEN: Duration = Duration::from_millis(50);
/// SIGKILL in the mask of pending signals. Every other signal that ends a program becomes one.
const SIGKILL: u64 = 1 << 8;

/// Resolves when the thread that made a request was killed. `thread` is 0 if it cannot be seen.
pub(crate) async fn killed(thread: u32) {
    watch(thread, LOOK, is_killed).await;
}

/// Resolves when the thread that made a request has a signal to handle.
pub(crate) async fn interrupted(thread: u32) {
    watch(thread, LOOK_OFTEN, is_interrupted).await;
}

async fn watch(thread: u32, pause: Duration, is_over: fn(&str) -> bool) {
    if thread == 0 {
        return pending().await;
    }
    loop {
        sleep(pause).await;
        match fs::read_to_string(format!("/proc/{thread}/status")) {
            Ok(status) if is_over(&status) => return,
            Ok(_) => {}
            // The thread that caused a read-ahead may have ended.
            Err(_) => return pending().await,
        }
    }
}

/// By the text of `/proc/THREAD/status`.
fn is_killed(status: &str) -> bool {
    field(status, "SigPnd:", 16).is_some_and(|mask| mask & SIGKILL != 0)
}

/// Reads the text of `/proc/THREAD/status`. The kernel gives a signal for the whole process to its main thread, unless that blocks it.
fn is_interrupted(status: &str) -> bool {
    let mask = |name| field(status, name, 16).unwrap_or(0);
    let is_main = field(status, "Pid:", 10) == field(status, "Tgid:", 10);
    let shared = if is_main { mask("ShdPnd:") } else { 0 };
    (mask("SigPnd:") | shared) & !mask("SigBlk:") != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_sigkill_is_seen() {
        let status = |mask| format!("Name:\tcat\nSigQ:\t0/1\nSigPnd:\t{mask}\nShdPnd:\t0\n");
        assert!(is_killed(&status("0000000000000100")));
        assert!(is_killed(&status("0000000000004101")));
        assert!(!is_killed(&status("0000000000004000")));
        let own = fs::read_to_string("/proc/thread-self/status").unwrap();
        assert!(!is_killed(&own));
    }

    #[test]
    fn only_a_signal_that_the_thread_will_handle_interrupts_it() {
        let is = |thread, own, shared, blocked| {
            is_interrupted(&format!(
                "Tgid:\t7\nPid:\t{thread}\nSigPnd:\t{own}\nShdPnd:\t{shared}\nSigBlk:\t{blocked}\n"
            ))
        };
        assert!(is(7, 0, 2, 0) && is(8, 2, 0, 4));
        assert!(!is(7, 0, 0, 0) && !is(8, 0, 2, 0) && !is(7, 2, 4, 6));
    }
}
