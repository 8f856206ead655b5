//! Notices that a store takes no upload at all. Then `close` waits for it, so that programs get its error. Pure.

use forebay_types::{Code, MountId};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// Long enough to replace a key.
const PATIENCE: Duration = Duration::from_mins(1);

/// Since when the store of a mount has denied every upload.
#[derive(Debug, Default)]
pub(super) struct Denials(HashMap<MountId, Instant>);

impl Denials {
    pub(super) fn note(&mut self, mount: MountId, upload: Result<(), Code>, now: Instant) {
        match upload {
            Ok(()) => drop(self.0.remove(&mount)),
            Err(Code::PermissionDenied) => drop(self.0.entry(mount).or_insert(now)),
            Err(_) => {}
        }
    }

    pub(super) fn are_lasting(&self, mount: MountId, now: Instant) -> bool {
        let since = self.0.get(&mount);
        since.is_some_and(|since| now - *since >= PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_minute_without_any_success_counts() {
        let mount = MountId(1);
        let start = Instant::now();
        let mut denials = Denials::default();
        denials.note(MountId(2), Err(Code::Unavailable), start);
        denials.note(mount, Err(Code::PermissionDenied), start);
        denials.note(mount, Err(Code::PermissionDenied), start + PATIENCE / 2);
        assert!(!denials.are_lasting(mount, start + PATIENCE / 2));
        assert!(denials.are_lasting(mount, start + PATIENCE));
        assert!(!denials.are_lasting(MountId(2), start + PATIENCE));

        denials.note(mount, Ok(()), start + PATIENCE);
        assert!(!denials.are_lasting(mount, start + PATIENCE));
    }
}
