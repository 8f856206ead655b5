//! Where a listing has which inode. The masters number the objects of a directory in the order of their names, so a few
//! runs describe most listings. Pure.

use forebay_types::Ino;

/// Inodes of a group. No run crosses the end of one.
const GROUP: u64 = 64;
/// Bytes of a run, and of an entry in the index of all groups.
const RUN_BYTES: u64 = 48;

pub(super) fn group_of(ino: Ino) -> u64 {
    ino.0 / GROUP
}

#[derive(Clone, Copy, Debug)]
struct Run {
    first: Ino,
    length: u32,
    position: u32,
}

#[derive(Debug, Default)]
pub(in crate::namespace) struct Inodes {
    runs: Vec<Run>,
    /// The lowest and the highest.
    span: Option<(Ino, Ino)>,
    /// The runs took too much memory, so only the span is known.
    pub(super) is_scattered: bool,
}

impl Inodes {
    pub(super) fn push(&mut self, ino: Ino, position: usize) {
        self.span = Some(
            self.span
                .map_or((ino, ino), |(low, high)| (low.min(ino), high.max(ino))),
        );
        match self.runs.last_mut() {
            _ if self.is_scattered => {}
            Some(run)
                if group_of(run.first) == group_of(ino)
                    && ino.0.checked_sub(run.first.0) == Some(run.length.into()) =>
            {
                run.length += 1;
            }
            _ => self.runs.push(Run {
                first: ino,
                length: 1,
                position: position as u32,
            }),
        }
    }

    pub(super) fn memory(&self) -> u64 {
        self.runs.len() as u64 * RUN_BYTES
    }

    pub(super) fn limit(&mut self, bytes: u64) {
        if self.memory() > bytes {
            (self.runs, self.is_scattered) = (Vec::new(), true);
        }
    }

    /// Must precede all questions.
    pub(super) fn finish(&mut self) {
        self.runs.sort_unstable_by_key(|run| run.first);
        self.runs.shrink_to_fit();
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = u64> {
        self.runs.iter().map(|run| group_of(run.first))
    }

    pub(super) fn position(&self, ino: Ino) -> Option<usize> {
        // Hard links make runs overlap.
        let before = self.runs[..self.runs.partition_point(|run| run.first <= ino)]
            .iter()
            .rev();
        let run = before
            .take_while(|run| group_of(run.first) == group_of(ino))
            .find(|run| ino.0 - run.first.0 < run.length.into())?;
        Some(run.position as usize + (ino.0 - run.first.0) as usize)
    }

    pub(super) fn may_contain(&self, ino: Ino) -> bool {
        self.span
            .is_some_and(|(low, high)| (low..=high).contains(&ino))
            && (self.is_scattered || self.position(ino).is_some())
    }
}
