//! Least recently used.

use super::{
    Entry, Policy, VISITS, Victims,
    list::{Arena, List},
};
use forebay_types::FileId;

/// One queue, last used first.
#[derive(Default)]
pub(super) struct Lru {
    arena: Arena<()>,
    queue: List,
}

impl Policy for Lru {
    fn weigh(&mut self, id: FileId, Entry { weight, .. }: Entry) {
        if let Some(at) = self.arena.find(id) {
            self.queue.weigh(&mut self.arena, at, weight);
            return;
        }
        let at = self.arena.add(id, weight, ());
        self.queue.push_front(&mut self.arena, at);
    }

    fn touch(&mut self, id: FileId) {
        if let Some(at) = self.arena.find(id) {
            self.queue.remove(&mut self.arena, at);
            self.queue.push_front(&mut self.arena, at);
        }
    }

    fn remove(&mut self, id: FileId) {
        if let Some(at) = self.arena.find(id) {
            self.queue.remove(&mut self.arena, at);
            self.arena.free(at, [&mut self.queue]);
        }
    }

    fn victims(&mut self, need: u64, is_evictable: &mut dyn FnMut(FileId) -> bool) -> Victims {
        let mut victims = Victims::default();
        let mut got = 0;
        let visits = self.arena.len().min(VISITS);
        victims.more = self.arena.len() > visits;
        for _ in 0..visits {
            if got >= need {
                break;
            }
            let at = self.queue.back().expect("a queue with nodes has a back");
            let (id, weight) = (self.arena.at(at).id, self.arena.at(at).weight());
            if is_evictable(id) {
                self.remove(id);
                got += weight;
                victims.files.push(id);
            } else {
                self.touch(id);
            }
        }
        victims
    }

    fn spare(&mut self, id: FileId, Entry { weight, .. }: Entry) {
        self.remove(id);
        let at = self.arena.add(id, weight, ());
        self.queue.push_back(&mut self.arena, at);
    }

    fn memory(&self) -> u64 {
        self.arena.memory()
    }

    fn len(&self) -> usize {
        self.arena.len()
    }
}

#[cfg(test)]
impl Lru {
    /// The queues as text, next victims last.
    fn dump(&self) -> String {
        self.queue.dump(&self.arena, |()| 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::{entry, id, inos};

    #[test]
    fn the_one_used_longest_ago_goes_first() {
        let mut lru = Lru::default();
        for ino in 1..=4 {
            lru.weigh(id(ino), entry(10));
        }
        assert_eq!(lru.dump(), "4 3 2 1");
        lru.touch(id(1));
        lru.touch(id(3));
        assert_eq!(lru.dump(), "3 1 4 2");
        assert_eq!(inos(&lru.victims(15, &mut |_| true)), [2, 4]);
        assert_eq!(lru.dump(), "3 1");
    }

    #[test]
    fn a_growing_file_keeps_its_place_and_counts_with_its_new_weight() {
        let mut lru = Lru::default();
        lru.weigh(id(1), entry(10));
        lru.weigh(id(2), entry(10));
        lru.weigh(id(1), entry(100));
        assert_eq!(lru.dump(), "2 1");
        assert_eq!(inos(&lru.victims(100, &mut |_| true)), [1]);
    }

    #[test]
    fn a_refused_file_counts_as_used() {
        let mut lru = Lru::default();
        for ino in 1..=3 {
            lru.weigh(id(ino), entry(10));
        }
        assert_eq!(inos(&lru.victims(10, &mut |file| file != id(1))), [2]);
        assert_eq!(lru.dump(), "1 3");
    }
}
