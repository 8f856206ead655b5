//! Keeps the wake-up latency of idle cores low while the mount is busy.
//!
//! A request that is answered from memory costs a few microseconds of work and two wake-ups: the
//! session's thread, then the requester. In a virtual machine an idle core has halted, and waking it
//! is an exit to the hypervisor that takes longer than all the rest. While requests come, the kernel
//! is therefore asked for a wake-up latency of zero (PM `QoS`, `Documentation/power/pm_qos_interface.rst`),
//! which makes its idle loop poll. The request ends with the descriptor that made it, so also when
//! this process is killed. On bare metal a core wakes in a microsecond or two and nothing is asked.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};
use tokio::sync::Notify;

/// Where the kernel takes the request.
pub(crate) const DEVICE: &str = "/dev/cpu_dma_latency";
/// Which driver idles the cores.
const DRIVER: &str = "/sys/devices/system/cpu/cpuidle/current_driver";
/// The one that only guests of a hypervisor have.
const GUEST: &str = "haltpoll";
/// Requests in a window that make a mount busy: some 1,600 a second.
const BUSY: u32 = 32;
/// Further requests that a deferred one counts as. A read from another node takes twelve wake-ups instead of two, so with
/// halting cores it is too slow to ever make its mount busy.
const DEFERRED: u32 = 5;
/// How long cores stay awake for, at least.
const WINDOW: Duration = Duration::from_millis(20);

/// Counts requests, and keeps idle cores from halting while there are many.
#[derive(Debug, Default)]
pub(crate) struct CpuLatencyGuard {
    requests: AtomicU32,
    busy: Notify,
}

impl CpuLatencyGuard {
    /// A request came. Costs one addition.
    pub(crate) fn request(&self) {
        self.count(1);
    }

    /// A request has to wait for other threads or processes.
    pub(crate) fn deferred(&self) {
        self.count(DEFERRED);
    }

    fn count(&self, requests: u32) {
        let before = self.requests.fetch_add(requests, Ordering::Relaxed);
        if (BUSY.saturating_sub(requests)..BUSY).contains(&before) {
            self.busy.notify_one();
        }
    }

    /// Runs until dropped. `ask` makes the request.
    pub(crate) async fn run(&self, ask: impl Fn() -> io::Result<File>) {
        loop {
            self.busy.notified().await;
            // The notification is from a window that is over.
            if self.requests.load(Ordering::Relaxed) < BUSY {
                continue;
            }
            let awake = match ask() {
                Ok(awake) => awake,
                Err(error) => {
                    tracing::debug!(%error, "idle cores keep halting");
                    return;
                }
            };
            // The requests that came while the window was open decide about the next one.
            self.requests.store(0, Ordering::Relaxed);
            while {
                tokio::time::sleep(WINDOW).await;
                self.requests.swap(0, Ordering::Relaxed) >= BUSY
            } {}
            drop(awake);
        }
    }
}

/// Whether this machine gains by it: it is the guest of a hypervisor.
pub(crate) fn helps() -> bool {
    fs::read_to_string(DRIVER).is_ok_and(|driver| driver.trim() == GUEST)
}

/// Cores poll until the file is closed.
pub(crate) fn ask(device: &Path) -> io::Result<File> {
    let mut file = File::options().write(true).open(device)?;
    file.write_all(&0_i32.to_ne_bytes())?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// Descriptors of this process on `path`.
    fn open(path: &Path) -> usize {
        fs::read_dir("/proc/self/fd")
            .unwrap()
            .filter(|fd| fs::read_link(fd.as_ref().unwrap().path()).is_ok_and(|at| at == path))
            .count()
    }

    /// Waits until `count` descriptors are open.
    async fn until(path: &Path, count: usize) {
        let begun = std::time::Instant::now();
        while open(path) != count {
            assert!(begun.elapsed() < Duration::from_secs(20), "{count} never");
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn asks_while_many_requests_come_and_no_longer() {
        let dir = tempfile::tempdir().unwrap();
        let device = dir.path().canonicalize().unwrap().join("device");
        fs::write(&device, "").unwrap();
        let guard = Arc::new(CpuLatencyGuard::default());
        let burst = |count| (0..count).for_each(|_| guard.request());
        let running = tokio::spawn({
            let (guard, device) = (guard.clone(), device.clone());
            async move { guard.run(|| ask(&device)).await }
        });
        for _ in 0..2 {
            burst(BUSY - 1);
            tokio::time::sleep(WINDOW).await;
            assert_eq!(open(&device), 0, "a few requests are no burst");
            burst(1);
            until(&device, 1).await;
            assert_eq!(fs::read(&device).unwrap(), [0; 4]);
            until(&device, 0).await;
        }
        (0..BUSY.div_ceil(DEFERRED)).for_each(|_| guard.deferred());
        until(&device, 1).await;
        running.abort();
    }

    #[tokio::test]
    async fn without_the_right_to_ask_nothing_happens() {
        let guard = CpuLatencyGuard::default();
        (0..BUSY).for_each(|_| guard.request());
        guard.run(|| ask(Path::new("/nonexistent/device"))).await;
    }
}
