//! Decides which first listings include all that is below. A store returns that as fast as the directory alone, if it fits in
//! one page.
//!
//! That pays for readers of many small directories. So it is tried only once several directories of the same parent are
//! listed for the first time, and ever more rarely while the trees turn out to be larger than a page.

/// The first listings of the directories in one parent.
#[derive(Clone, Copy, Debug)]
pub struct Siblings {
    /// Listings before the next attempt.
    pause: u32,
    /// Trees in a row that were too large.
    failed: u32,
}

impl Default for Siblings {
    fn default() -> Siblings {
        Siblings {
            pause: 1,
            failed: 0,
        }
    }
}

impl Siblings {
    /// Counts a first listing. Returns whether it includes the whole tree.
    pub fn lists_tree(&mut self) -> bool {
        let is_due = self.pause == 0;
        self.pause = self.pause.saturating_sub(1);
        is_due
    }

    /// Records whether a tree has fitted in one page.
    pub fn tried(&mut self, has_fitted: bool) {
        self.failed = if has_fitted {
            0
        } else {
            (self.failed + 1).min(16)
        };
        self.pause = if has_fitted { 0 } else { 1 << self.failed };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trees_are_tried_after_the_first_sibling_and_more_rarely_while_they_are_large() {
        let mut siblings = Siblings::default();
        let mut tries = |count: usize, fits: bool| {
            let tried = (0..count).filter(|_| {
                let pays = siblings.lists_tree();
                if pays {
                    siblings.tried(fits);
                }
                pays
            });
            tried.count()
        };
        assert_eq!(tries(1, true), 0);
        assert_eq!(tries(10, true), 10);
        assert_eq!(tries(1000, false), 9);
    }
}
