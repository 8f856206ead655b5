//! Replays a walk over a real tree, and checks that each rule for directories spares it waits and costs no further requests.
//!
//! A request is answered at once, so a *wait* is a directory that nobody had listed. `--nocapture` shows the figures.

#![expect(
    clippy::unwrap_used,
    reason = "the lint spares test functions, not what they share"
)]

use forebay_ahead::directories::{
    first_walk::{Step, Walk},
    refresh::Demand,
    siblings::Siblings,
    walks::History,
};
use forebay_types::{Ino, strict::Walker};
use std::{
    collections::{BTreeSet, HashMap},
    ops::Range,
    time::Instant,
};

/// Keys that a store lists with one request.
const PAGE: usize = 1_000;

/// A bucket whose directories have numbers in the order of the walk.
struct Store {
    /// Of each directory, from the top down to itself.
    paths: Vec<Vec<Ino>>,
    files: Vec<usize>,
    listed: BTreeSet<usize>,
    requests: usize,
    now: Instant,
}

impl Store {
    #[expect(clippy::disallowed_methods, reason = "the time stands still")]
    fn new() -> Store {
        let lines = include_str!("patterns/find.txt").lines().skip(1);
        let words = lines.flat_map(str::split_whitespace);
        let numbers: Vec<usize> = words.map(|it| it.parse().unwrap()).collect();
        let mut path = Vec::new();
        let paths = (0..).zip(numbers.iter().step_by(2)).map(|(dir, depth)| {
            path.truncate(*depth);
            path.push(Ino(dir));
            path.clone()
        });
        Store {
            paths: paths.collect(),
            files: numbers.iter().skip(1).step_by(2).copied().collect(),
            listed: BTreeSet::new(),
            requests: 0,
            now: Instant::now(),
        }
    }

    fn tree(&self, top: Ino) -> Range<usize> {
        let count = self.paths.iter().filter(|it| it.contains(&top)).count();
        top.0 as usize..top.0 as usize + count
    }

    fn pages(&self, dirs: Range<usize>) -> usize {
        self.files[dirs].iter().sum::<usize>().div_ceil(PAGE).max(1)
    }

    fn list(&mut self, dir: Ino) {
        self.requests += usize::from(self.listed.insert(dir.0 as usize));
    }

    /// Returns whether the tree has fitted.
    fn list_tree(&mut self, top: Ino, pages: usize) -> bool {
        let needed = self.pages(self.tree(top));
        self.requests += needed.min(pages);
        if needed <= pages {
            self.listed.extend(self.tree(top));
        }
        needed <= pages
    }

    fn unlisted_in(&self, dir: Ino) -> Vec<Ino> {
        let unlisted = self.tree(dir).filter(|it| !self.listed.contains(it));
        let is_child = |it: &usize| self.paths[*it].iter().nth_back(1) == Some(&dir);
        unlisted.filter(is_child).map(|it| Ino(it as u64)).collect()
    }
}

/// `visit` gets the path of each directory, and whether the walk waits for it. Without a rule, it would wait for each.
fn assert_pays(mut visit: impl FnMut(&mut Store, &[Ino], bool)) {
    let mut store = Store::new();
    let directories = store.paths.len();
    let mut waits = 0;
    for (dir, path) in store.paths.clone().into_iter().enumerate() {
        let is_wait = !store.listed.contains(&dir);
        waits += usize::from(is_wait);
        visit(&mut store, &path, is_wait);
        store.list(Ino(dir as u64));
    }
    let requests = store.requests;
    println!("{waits} waits and {requests} requests instead of {directories}");
    assert!(3 * waits <= 2 * directories && requests <= directories);
}

#[test]
fn a_first_walk_gets_the_next_directories() {
    let mut walk = Walk::new(Store::new().now);
    let descend = |walk: &mut Walk, store: &Store, dir| {
        let unlisted = store.unlisted_in(dir);
        if !walk.add_tree(dir, unlisted.len()) {
            walk.add(&unlisted);
        }
    };
    assert_pays(|store, path, is_wait| {
        if !is_wait {
            return;
        }
        walk.waited(store.now);
        descend(&mut walk, store, *path.last().unwrap());
        while let Some(step @ Step { dir, pages }) = walk.start_next() {
            if pages == 1 {
                store.list(dir);
                descend(&mut walk, store, dir);
            } else if !store.list_tree(dir, pages as usize) {
                walk.add(&store.unlisted_in(dir));
            }
            walk.finished(step);
        }
    });
}

#[test]
fn new_siblings_get_their_trees() {
    let mut parents = HashMap::<Ino, Siblings>::new();
    assert_pays(|store, path, is_wait| {
        if is_wait && let [.., parent, dir] = path {
            let siblings = parents.entry(*parent).or_default();
            if siblings.lists_tree() {
                siblings.tried(store.list_tree(*dir, 1));
            }
        }
    });
}

#[test]
fn a_walk_over_known_directories_gets_the_tree_around_it() {
    let mut history = History::default();
    assert_pays(|store, path, is_wait| {
        let since = history.visit(path, Walker::default(), store.now);
        if let Some(since) = since.filter(|_| is_wait) {
            let ahead = history.wait(path, since);
            let fits = |top: &Ino| store.pages(store.tree(*top)) <= ahead.pages;
            if let Some(top) = ahead.trees.iter().copied().find(fits) {
                store.list_tree(top, ahead.pages);
            }
        }
    });
}

#[test]
fn directories_that_are_due_share_a_page() {
    let mut demand = Demand::new(Store::new().now);
    assert_pays(|store, path, is_wait| {
        let dir = *path.last().unwrap();
        if is_wait && demand.waited(dir, store.now) {
            let first = dir.0 as usize;
            let next = first..store.paths.len();
            let covered = next.take_while(|last| store.pages(first..last + 1) == 1);
            let count = covered.count();
            store.listed.extend(first..first + count);
            store.requests += 1;
            demand.answered(count);
        }
    });
}
