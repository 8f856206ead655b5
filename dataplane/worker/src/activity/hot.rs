//! The most opened files, in constant memory (Space-Saving: Metwally, Agrawal and El Abbadi, ICDT 2005). Pure.

use forebay_types::Ino;
use std::time::{Duration, Instant};

const KEPT: usize = 64;
/// A file without an open for so long gives up its slot, however often it was opened before.
const IDLE: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct HotFiles(Vec<Slot>);

struct Slot {
    ino: Ino,
    count: u64,
    /// The part of `count` that other files have left in the slot.
    inherited: u64,
    /// Since when it is known to have had no open.
    idle_since: Option<Instant>,
}

impl HotFiles {
    pub(super) fn count(&mut self, ino: Ino) {
        if let Some(slot) = self.0.iter_mut().find(|slot| slot.ino == ino) {
            slot.count += 1;
            slot.idle_since = None;
        } else if self.0.len() < KEPT {
            self.0.push(Slot {
                ino,
                count: 1,
                inherited: 0,
                idle_since: None,
            });
        } else if let Some(slot) = self.0.iter_mut().min_by_key(|slot| slot.count) {
            *slot = Slot {
                ino,
                count: slot.count + 1,
                inherited: slot.count,
                idle_since: None,
            };
        }
    }

    pub(super) fn forget_idle(&mut self, now: Instant) {
        self.0
            .retain_mut(|slot| now - *slot.idle_since.get_or_insert(now) < IDLE);
    }

    /// Each file with the opens that it has had at least.
    pub(super) fn opens(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0
            .iter()
            .map(|slot| (slot.ino.0, slot.count - slot.inherited))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_was_busy_makes_room_for_one_that_is() {
        let (mut hot, start) = (HotFiles::default(), Instant::now());
        for ino in [1, 1, 1, 2] {
            hot.count(Ino(ino));
        }
        hot.forget_idle(start);
        hot.count(Ino(2));
        hot.forget_idle(start + IDLE);
        assert_eq!(hot.opens().collect::<Vec<_>>(), [(2, 2)]);
    }

    #[test]
    fn a_frequent_file_outlasts_a_scan_and_no_count_is_too_high() {
        let mut hot = HotFiles::default();
        for n in 1..=10_000 {
            hot.count(Ino(if n % 20 == 0 { 0 } else { n }));
        }
        assert_eq!(hot.opens().count(), KEPT);
        assert_eq!(
            hot.opens()
                .filter(|(_, opens)| *opens > 1)
                .collect::<Vec<_>>(),
            [(0, 500)]
        );
    }
}
