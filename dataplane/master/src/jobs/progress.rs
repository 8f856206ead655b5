//! The progress of a load job.

use forebay_namespace::jobs::file_list::FileList;
use forebay_proto::v1;
use forebay_types::Code;

/// Failures that are reported one by one; others are only counted.
const MAX_FAILURES: usize = 1_000;

/// The counters of a job, and the failures that were not reported yet.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    now: v1::JobProgress,
    reported: usize,
}

impl Progress {
    pub(crate) fn found(&mut self, size: u64) {
        self.now.files_total += 1;
        self.now.bytes_total = self.now.bytes_total.saturating_add(size);
    }

    /// Counts files and bytes that an earlier attempt has loaded.
    pub(crate) fn skipped(&mut self, (files, bytes): (u64, u64)) {
        let now = &mut self.now;
        for sum in [
            &mut now.files_total,
            &mut now.files_done,
            &mut now.files_cached_before,
        ] {
            *sum += files;
        }
        for sum in [&mut now.bytes_total, &mut now.bytes_done] {
            *sum = sum.saturating_add(bytes);
        }
    }

    pub(crate) fn has_failures(&self) -> bool {
        self.now.files_failed > 0
    }

    pub(crate) fn listed(&mut self) {
        self.now.listed = true;
    }

    pub(crate) fn done(&mut self, size: u64, cached_before: bool) {
        self.now.files_done += 1;
        self.now.bytes_done = self.now.bytes_done.saturating_add(size);
        self.now.files_cached_before += u64::from(cached_before);
    }

    /// Counts a file, or a directory with everything in it, that could not be loaded. `path` is called only if
    /// the failure is reported.
    pub(crate) fn failed(&mut self, path: impl FnOnce() -> Vec<u8>, code: Code, reason: &str) {
        self.now.files_failed += 1;
        if self.reported < MAX_FAILURES {
            self.reported += 1;
            let reason = format!("{code}: {reason}");
            self.now.failures.push(v1::Failure {
                path: path().into(),
                reason,
            });
        }
    }

    /// Counts the entries of a list that name no file.
    pub(crate) fn missed(&mut self, list: &FileList) {
        for (entry, why) in &list.missing {
            self.failed(|| entry.clone(), why.code, &why.message);
        }
        self.now.files_failed += list.missing_count - list.missing.len() as u64;
        self.now.files_total += list.missing_count;
    }

    /// The next report; takes the failures.
    pub(crate) fn take(&mut self) -> v1::JobProgress {
        let failures = std::mem::take(&mut self.now.failures);
        v1::JobProgress {
            failures,
            ..self.now.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_all_counted_and_reported_once_up_to_a_limit() {
        let mut progress = Progress::default();
        for _ in 0..MAX_FAILURES + 5 {
            progress.failed(|| b"/a".to_vec(), Code::Stale, "changed");
        }
        let message = progress.take();
        assert_eq!(message.failures.len(), MAX_FAILURES);
        assert_eq!(message.failures[0].reason, "Stale: changed");
        progress.done(7, true);
        let last = progress.take();
        assert_eq!(last.failures, []);
        assert_eq!(last.files_failed, MAX_FAILURES as u64 + 5);
        assert_eq!(
            (last.files_done, last.bytes_done, last.files_cached_before),
            (1, 7, 1)
        );
    }
}
