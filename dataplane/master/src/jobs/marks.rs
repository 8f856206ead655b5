//! Finds the position of a walk up to which a load has ended all files. Pure.

use forebay_meta::WarmupPosition;
use forebay_types::Ino;
use std::collections::{HashSet, VecDeque};

/// Files between two marks at least.
const DISTANCE: u64 = 4_096;

#[derive(Default)]
pub(super) struct Marks {
    received: u64,
    /// A position whose files are on their way from the walk, with the number that completes them.
    announced: Option<(WarmupPosition, u64)>,
    last: u64,
    /// Positions with the number that `dispatched` has to reach.
    queued: VecDeque<(WarmupPosition, u64)>,
    dispatched: u64,
    /// One whose last files are with the workers.
    loading: Option<(WarmupPosition, HashSet<Ino>)>,
}

impl Marks {
    /// Further files have come from the walk, after which `waiting` are not dispatched.
    pub(super) fn received(
        &mut self,
        files: usize,
        waiting: usize,
        reached: impl FnOnce() -> Option<(WarmupPosition, u64)>,
    ) {
        self.received += files as u64;
        if self.announced.is_none() && self.received >= self.last + DISTANCE {
            (self.announced, self.last) = (reached(), self.received);
        }
        if let Some((position, _)) = self.announced.take_if(|(_, files)| *files <= self.received) {
            self.queued
                .push_back((position, self.dispatched + waiting as u64));
        }
    }

    pub(super) fn dispatched(&mut self) {
        self.dispatched += 1;
    }

    pub(super) fn ended(&mut self, ino: Ino) {
        if let Some((_, files)) = &mut self.loading {
            files.remove(&ino);
        }
    }

    /// A further position, if one was passed. `under_way`: the dispatched files that have not ended.
    pub(super) fn passed(
        &mut self,
        under_way: impl FnOnce() -> HashSet<Ino>,
    ) -> Option<WarmupPosition> {
        if self.loading.is_none() {
            let ready = self
                .queued
                .partition_point(|(_, files)| *files <= self.dispatched);
            self.loading = self
                .queued
                .drain(..ready)
                .next_back()
                .map(|(position, _)| (position, under_way()));
        }
        self.loading
            .take_if(|(_, files)| files.is_empty())
            .map(|(position, _)| position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_passed_when_its_files_have_come_and_ended() {
        let (mut marks, position) = (Marks::default(), WarmupPosition::default());
        marks.received(5_000, 0, || Some((position.clone(), 5_001)));
        assert_eq!(marks.passed(HashSet::new), None);
        marks.received(1, 1, || None);
        assert_eq!(marks.passed(HashSet::new), None);
        marks.dispatched();
        assert_eq!(marks.passed(|| [Ino(7)].into()), None);
        marks.ended(Ino(7));
        assert_eq!(marks.passed(HashSet::new), Some(position));
    }
}
