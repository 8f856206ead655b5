//! The scheduling policy of threads (`sched(7)`).

use libc::{SCHED_BATCH, SCHED_OTHER, c_int};

/// Gives this thread the policy `SCHED_BATCH`, unless the user has chosen one. It keeps its share of the processor, but
/// no longer preempts a program when it wakes. While all cores are busy, each wake-up may then take milliseconds.
pub fn stop_preempting() {
    change(SCHED_OTHER, SCHED_BATCH);
}

/// For a new thread: undoes [`stop_preempting`] of the thread that has started it.
pub fn keep_preempting() {
    if policy(std::process::id().cast_signed()) == SCHED_OTHER {
        change(SCHED_BATCH, SCHED_OTHER);
    }
}

/// The policy of a thread; 0 is the calling one.
#[expect(unsafe_code, reason = "rustix has no scheduling policies")]
fn policy(thread: libc::pid_t) -> c_int {
    // SAFETY: the call takes no pointer.
    unsafe { libc::sched_getscheduler(thread) }
}

/// Changes the policy of this thread if it is `from`. A failure changes nothing.
#[expect(unsafe_code, reason = "rustix has no scheduling policies")]
fn change(from: c_int, to: c_int) {
    if policy(0) == from {
        // SAFETY: zeros are valid parameters, and they outlive the call.
        unsafe { libc::sched_setscheduler(0, to, &std::mem::zeroed()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[test]
    fn a_new_thread_gets_back_the_policy_of_the_process() {
        let usual = policy(0);
        let started = || {
            let inherited = policy(0);
            keep_preempting();
            (inherited, policy(0))
        };
        let starter = thread::spawn(move || {
            stop_preempting();
            thread::spawn(started).join().unwrap()
        });
        let batch = if usual == SCHED_OTHER {
            SCHED_BATCH
        } else {
            usual
        };
        assert_eq!(starter.join().unwrap(), (batch, usual));
    }
}
