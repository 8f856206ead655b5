//! The parts of a file that have changed.

use std::ops::Range;

/// Beyond this many, the closest two are joined.
const MAX_RANGES: usize = 1024;

/// Sorted ranges with gaps between them. They may cover more than was added, but never less.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(Vec<Range<u64>>);

impl Ranges {
    /// Returns the length of the range that it has become a part of.
    pub fn add(&mut self, mut range: Range<u64>) -> u64 {
        if range.is_empty() {
            return 0;
        }
        let touched = self.0.partition_point(|it| it.end < range.start)
            ..self.0.partition_point(|it| it.start <= range.end);
        if !touched.is_empty() {
            range = range.start.min(self.0[touched.start].start)
                ..range.end.max(self.0[touched.end - 1].end);
        }
        let length = range.end - range.start;
        self.0.splice(touched, [range]);
        if self.0.len() > MAX_RANGES
            && let Some(at) =
                (1..self.0.len()).min_by_key(|at| self.0[*at].start - self.0[at - 1].end)
        {
            self.0[at - 1].end = self.0.remove(at).end;
        }
        length
    }

    /// Their parts within `window`.
    pub fn within(&self, window: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let rest = &self.0[self.0.partition_point(|it| it.end <= window.start)..];
        rest.iter()
            .map(move |it| it.start.max(window.start)..it.end.min(window.end))
            .take_while(|it| !it.is_empty())
    }

    pub fn all(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().cloned()
    }

    /// How many bytes of `window` they cover.
    pub fn bytes(&self, window: Range<u64>) -> u64 {
        self.within(window).map(|it| it.end - it.start).sum()
    }

    /// What they leave of the bytes before `end`.
    pub fn gaps(&self, end: u64) -> impl Iterator<Item = Range<u64>> {
        let mut start = 0;
        self.within(0..end)
            .chain(std::iter::once(end..end))
            .map(move |it| std::mem::replace(&mut start, it.end)..it.start)
            .filter(|gap| !gap.is_empty())
    }
}

impl Extend<Range<u64>> for Ranges {
    fn extend<T: IntoIterator<Item = Range<u64>>>(&mut self, ranges: T) {
        for range in ranges {
            self.add(range);
        }
    }
}

impl FromIterator<Range<u64>> for Ranges {
    fn from_iter<T: IntoIterator<Item = Range<u64>>>(ranges: T) -> Ranges {
        let mut all = Ranges::default();
        all.extend(ranges);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_touch_are_joined() {
        let ranges: Ranges = [10..20, 40..50, 20..25, 5..12, 60..70, 45..65, 30..30]
            .into_iter()
            .collect();
        assert!(ranges.all().eq([5..25, 40..70]));
        assert!(ranges.within(20..41).eq([20..25, 40..41]));
        assert!(ranges.gaps(80).eq([0..5, 25..40, 70..80]));
        assert_eq!((ranges.bytes(25..40), ranges.bytes(0..41)), (0, 21));
    }

    #[test]
    fn too_many_ranges_lose_no_byte() {
        let added = (0..5_000).map(|n| n * 7919 % 100_003).map(|at| at..at + 2);
        let ranges: Ranges = added.clone().collect();
        assert!(ranges.all().count() <= MAX_RANGES);
        assert!(added.into_iter().all(|range| ranges.bytes(range) == 2));
    }
}
