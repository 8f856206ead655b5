//! Decides which worker loads which file next. Pure.
//!
//! Each extent of a file goes to one home after the other, so that the under store is read once. A file for every
//! worker goes to all at once, which then get it from each other; with a bandwidth limit, its home loads it first. A
//! worker has at most [`WINDOW`] files at a time. When it is lost, its files go to their next homes. Each zone
//! with homes of its own gets its own copies.

use forebay_client::{HomeSet, Topology, WorkerInfo};
use forebay_types::{
    Code, FileRef, Ino, PAGE_SIZE, PageIndex,
    page::{extents, page_count},
};
use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    ops::Range,
};

/// Unanswered files of a worker.
pub(crate) const WINDOW: usize = 256;

/// Files in memory per worker, including those in its window.
const HELD: usize = 4 * WINDOW;

/// Files in memory, however many workers there are.
const HELD_MAX: usize = 1 << 18;

/// How many workers should cache a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    Some(usize),
    All,
}

impl Copies {
    /// The number of copies with this many workers.
    pub(crate) fn of(self, workers: usize) -> usize {
        match self {
            Copies::Some(copies) => copies,
            Copies::All => workers,
        }
    }
}

/// Whether a worker had the file before, or why it cannot load it.
pub(crate) type Answer = Result<bool, (Code, String)>;

/// A file that is being loaded.
#[derive(Debug)]
struct Item {
    file: FileRef,
    /// How often it was found under another name.
    twins: u64,
    cached_before: bool,
    /// Why the last worker could not load it.
    fault: Option<(Code, String)>,
    parts: Vec<Part>,
    /// Lanes that have yet to answer.
    pending: usize,

    /// All other lanes have got it, too.
    is_spread: bool,
}

/// Pages with the same homes.
#[derive(Debug)]
struct Part {
    pages: Range<PageIndex>,
    /// The position of the set of these homes.
    set: usize,
    /// Workers with a copy.
    placed: usize,
    /// Lanes that have got it on its own, and the one of them that is asked now.
    tried: Vec<usize>,
    lane: Option<usize>,
}

impl Item {
    fn placed(&self) -> usize {
        self.parts.iter().map(|part| part.placed).min().unwrap_or(0)
    }
}

/// The pages that are loaded together: each extent, unless nodes cannot read the file from each other.
pub(crate) fn parts(size: u64, is_isolated: bool) -> Vec<Range<PageIndex>> {
    if is_isolated {
        std::iter::once(0..page_count(size)).collect()
    } else {
        extents(size).collect()
    }
}

/// A file that needs no further worker.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) file: FileRef,
    /// How often it was added.
    pub(crate) times: u64,
    /// Whether all workers with a copy had it before, or why it lacks copies.
    pub(crate) result: Answer,
}

/// A file to be sent to a worker.
pub(crate) struct Order<'a> {
    pub(crate) lane: usize,
    pub(crate) file: &'a FileRef,
    /// Empty: all.
    pub(crate) pages: Vec<Range<PageIndex>>,
    /// No worker has it yet, and only this one is asked.
    pub(crate) is_first: bool,
    /// All workers are asked.
    pub(crate) is_spread: bool,
}

pub(crate) struct Dispatch {
    topology: Topology,
    sets: Vec<HomeSet>,
    copies: Copies,
    /// The first copy must be complete before others are made.
    is_paced: bool,
    is_isolated: bool,
    items: HashMap<Ino, Item>,
    lanes: Vec<Lane>,
    /// Lanes that are lost.
    lost: usize,
    /// Files in lanes.
    held: usize,
    /// The lane to look at next.
    turn: usize,
}

#[derive(Default)]
struct Lane {
    lost: bool,
    waiting: VecDeque<Ino>,
    sent: HashSet<Ino>,
}

impl Dispatch {
    /// Creates a lane for each worker, in the order of the topology.
    pub(crate) fn new(topology: Topology, copies: Copies, is_paced: bool) -> Dispatch {
        let lanes = topology.workers.iter().map(|_| Lane::default()).collect();
        Dispatch {
            sets: topology.home_sets(),
            topology,
            copies,
            is_paced,
            is_isolated: false,
            items: HashMap::new(),
            lanes,
            lost: 0,
            held: 0,
            turn: 0,
        }
    }

    /// See [`parts`].
    pub(crate) fn isolated(self, is_isolated: bool) -> Dispatch {
        Dispatch {
            is_isolated,
            ..self
        }
    }

    pub(crate) fn worker(&self, lane: usize) -> &WorkerInfo {
        &self.topology.workers[lane]
    }

    /// The number of lanes that are not lost, at least 1.
    pub(crate) fn live(&self) -> usize {
        (self.lanes.len() - self.lost).max(1)
    }

    /// The number of workers that get each page.
    pub(crate) fn copies(&self) -> usize {
        match self.copies {
            Copies::Some(copies) => copies * self.sets.len(),
            Copies::All => self.live(),
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.held < (HELD * self.lanes.len().max(1)).min(HELD_MAX)
    }

    /// The files that have not ended.
    pub(crate) fn files(&self) -> HashSet<Ino> {
        self.items.keys().copied().collect()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.held == 0
    }

    /// Queues a file for its first workers; returns it if there are none.
    #[must_use]
    pub(crate) fn add(&mut self, file: FileRef) -> Option<Ended> {
        let ino = file.id.ino;
        if let Some(item) = self.items.get_mut(&ino) {
            item.twins += 1;
            return None;
        }
        let in_each_set = |pages: Range<PageIndex>| {
            (0..self.sets.len()).map(move |set| Part {
                pages: pages.clone(),
                set,
                placed: 0,
                tried: Vec::new(),
                lane: None,
            })
        };
        let parts = parts(file.size(), self.is_isolated).into_iter();
        let item = Item {
            parts: parts.flat_map(in_each_set).collect(),
            file,
            twins: 0,
            cached_before: true,
            fault: None,
            pending: 0,
            is_spread: false,
        };
        self.advance(item, None)
    }

    /// Queues a file for its next workers once the last ones have answered, or ends it. `loss` says which worker was lost.
    fn advance(&mut self, mut item: Item, loss: Option<&str>) -> Option<Ended> {
        let ino = item.file.id.ino;
        if item.pending == 0 {
            for lane in self.next_lanes(&mut item) {
                self.lanes[lane].waiting.push_back(ino);
                item.pending += 1;
            }
            self.held += item.pending;
        }
        if item.pending > 0 {
            self.items.insert(ino, item);
            return None;
        }
        let is_done = match self.copies {
            Copies::Some(copies) => item.placed() >= copies,
            Copies::All => item.placed() > 0 && item.fault.is_none(),
        };
        let vacancy = || {
            let text = loss.unwrap_or("there are fewer workers than copies");
            (Code::Unavailable, text.to_owned())
        };
        Some(Ended {
            file: item.file,
            times: 1 + item.twins,
            result: if is_done {
                Ok(item.cached_before)
            } else {
                Err(item.fault.unwrap_or_else(vacancy))
            },
        })
    }

    fn next_lanes(&self, item: &mut Item) -> Vec<usize> {
        let is_all = self.copies == Copies::All;
        // Other workers may have space.
        let may_pass = |code: Code| code.is_transient() || is_all && code == Code::NoSpace;
        let is_hopeless = item
            .fault
            .as_ref()
            .is_some_and(|(code, _)| !may_pass(*code));
        if is_hopeless || item.is_spread || item.placed() >= self.copies.of(usize::MAX) {
            return Vec::new();
        }
        let is_free =
            |lane: usize, part: &Part| !self.lanes[lane].lost && !part.tried.contains(&lane);
        if is_all && (item.placed() > 0 || !self.is_paced) {
            let lanes = (0..self.lanes.len())
                .filter(|lane| item.parts.iter().any(|part| is_free(*lane, part)))
                .collect();
            item.is_spread = true;
            return lanes;
        }
        let least = item.placed();
        for part in &mut item.parts {
            let homes = self.sets[part.set].first_homes(
                item.file.id,
                u64::from(part.pages.start) * PAGE_SIZE,
                1 + part.tried.len() + self.lost,
            );
            part.lane = homes
                .into_iter()
                .find(|lane| part.placed == least && is_free(*lane, part));
            part.tried.extend(part.lane);
        }
        let lanes: BTreeSet<_> = item.parts.iter().filter_map(|part| part.lane).collect();
        lanes.into_iter().collect()
    }

    /// The next file to send.
    pub(crate) fn next(&mut self) -> Option<Order<'_>> {
        for _ in 0..self.lanes.len() {
            let at = self.turn % self.lanes.len();
            self.turn = at + 1;
            let lane = &mut self.lanes[at];
            if lane.lost || lane.sent.len() >= WINDOW {
                continue;
            }
            if let Some(ino) = lane.waiting.pop_front() {
                lane.sent.insert(ino);
                let item = &self.items[&ino];
                let own = item.parts.iter().filter(|part| {
                    part.lane == Some(at) && item.parts.len() > self.sets.len() && !item.is_spread
                });
                return Some(Order {
                    pages: own.map(|part| part.pages.clone()).collect(),
                    lane: at,
                    file: &item.file,
                    is_first: item.placed() == 0 && !item.is_spread,
                    is_spread: item.is_spread,
                });
            }
        }
        None
    }

    /// The file that a worker was sent. `None` if it was not, or the worker is lost.
    pub(crate) fn sent(&self, lane: usize, ino: Ino) -> Option<&FileRef> {
        let item = self.items.get(&ino);
        item.filter(|_| self.lanes[lane].sent.contains(&ino))
            .map(|item| &item.file)
    }

    /// Takes in the answer of a worker, and returns the file if that was its last one.
    pub(crate) fn answered(&mut self, lane: usize, ino: Ino, answer: Answer) -> Option<Ended> {
        self.lanes[lane].sent.take(&ino)?;
        let mut item = self.take(ino)?;
        match answer {
            Ok(cached_before) => {
                for part in item
                    .parts
                    .iter_mut()
                    .filter(|part| item.is_spread || part.lane == Some(lane))
                {
                    part.placed += 1;
                }
                item.cached_before &= cached_before;
            }
            Err(fault) => item.fault = Some(fault),
        }
        self.advance(item, None)
    }

    /// A file that has left a lane.
    fn take(&mut self, ino: Ino) -> Option<Item> {
        let mut item = self.items.remove(&ino)?;
        item.pending -= 1;
        self.held -= 1;
        Some(item)
    }

    pub(crate) fn is_lost(&self, lane: usize) -> bool {
        self.lanes[lane].lost
    }

    /// Moves the files of a lost worker to their next homes; returns those that need or have none.
    pub(crate) fn lost(&mut self, lane: usize, reason: &str) -> Vec<Ended> {
        let lane = &mut self.lanes[lane];
        self.lost += usize::from(!std::mem::replace(&mut lane.lost, true));
        let files: Vec<Ino> = lane.waiting.drain(..).chain(lane.sent.drain()).collect();
        let pass_on = |ino| {
            let item = self.take(ino)?;
            self.advance(item, Some(reason))
        };
        files.into_iter().filter_map(pass_on).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::{ContentVersion, FileId, WorkerId};

    fn dispatch(workers: u64, copies: Copies, is_paced: bool, files: u64) -> Dispatch {
        let worker = |id| WorkerInfo {
            id: WorkerId(id * 7919),
            address: format!("127.0.0.1:{id}").parse().unwrap(),
            capacity: 100,
            joined_s: 0,
            zone: forebay_proto::v1::Zone::default(),
        };
        let topology = Topology::new(String::new(), vec![], (1..=workers).map(worker).collect());
        let mut dispatch = Dispatch::new(topology, copies, is_paced);
        for ino in 0..files {
            assert_eq!(dispatch.add(file(ino)), None);
        }
        dispatch
    }

    fn file(ino: u64) -> FileRef {
        let id = FileId {
            ino: Ino(ino),
            version: ContentVersion(1),
        };
        FileRef::unlocated(id, 1)
    }

    fn send(dispatch: &mut Dispatch) -> Vec<(usize, Ino)> {
        let next = || dispatch.next().map(|order| (order.lane, order.file.id.ino));
        std::iter::from_fn(next).collect()
    }

    /// Answers until nothing is left. Returns the results, and the number of files sent in each wave.
    fn finish(
        dispatch: &mut Dispatch,
        answer: impl Fn(usize) -> Answer,
    ) -> (Vec<Answer>, Vec<usize>) {
        let (mut results, mut waves) = (Vec::new(), Vec::new());
        while !dispatch.is_idle() {
            let sent = send(dispatch);
            waves.push(sent.len());
            for (lane, ino) in sent {
                let ended = dispatch.answered(lane, ino, answer(lane));
                results.extend(ended.map(|ended| ended.result));
            }
        }
        (results, waves)
    }

    #[test]
    fn files_go_to_their_homes_and_windows_hold() {
        let mut dispatch = dispatch(3, Copies::Some(1), false, 3000);
        let sent = send(&mut dispatch);
        assert_eq!(sent.len(), 3 * WINDOW);
        for (lane, ino) in &sent {
            let home = dispatch.topology.homes(file(ino.0).id, 0)[0].id;
            assert_eq!(home, dispatch.worker(*lane).id);
        }
        let (lane, ino) = sent[1];
        assert!(dispatch.answered(lane, ino, Ok(false)).is_some());
        assert!(
            dispatch.answered(lane, ino, Ok(false)).is_none(),
            "answered twice"
        );
        assert_eq!(dispatch.next().map(|order| order.lane), Some(lane));
    }

    #[test]
    fn each_extent_goes_to_its_home_and_then_to_the_next() {
        let (mut dispatch, id) = (dispatch(4, Copies::Some(2), false, 0), file(0).id);
        assert_eq!(dispatch.add(FileRef::unlocated(id, (20 << 30) - 5)), None);
        let mut ended = None;
        for rank in 0..2 {
            let orders: Vec<_> =
                std::iter::from_fn(|| dispatch.next().map(|order| (order.lane, order.pages)))
                    .collect();
            assert_eq!(
                orders
                    .iter()
                    .flat_map(|(_, pages)| pages.clone())
                    .flatten()
                    .count(),
                20 << 10
            );
            for (lane, pages) in orders {
                for pages in pages {
                    assert_eq!(
                        dispatch.topology.homes(id, u64::from(pages.start) << 20)[rank].id,
                        dispatch.worker(lane).id
                    );
                }
                assert_eq!(
                    std::mem::replace(&mut ended, dispatch.answered(lane, id.ino, Ok(false))),
                    None
                );
            }
        }
        assert_eq!(ended.unwrap().result, Ok(false));
    }

    #[test]
    fn copies_are_made_in_turn_and_a_broadcast_at_once() {
        for (copies, is_paced, waves) in [
            (Copies::Some(3), false, &[10, 10, 10][..]),
            (Copies::All, false, &[50]),
            (Copies::All, true, &[10, 40]),
        ] {
            let mut dispatch = dispatch(5, copies, is_paced, 10);
            let done = (vec![Ok(false); 10], waves.to_vec());
            assert_eq!(finish(&mut dispatch, |_| Ok(false)), done, "{copies:?}");
        }
    }

    #[test]
    fn a_lost_workers_files_go_to_the_next_home() {
        for copies in [Copies::Some(1), Copies::All] {
            let mut dispatch = dispatch(2, copies, false, 100);
            assert_eq!(dispatch.lost(0, "lost"), []);
            assert!(dispatch.is_lost(0) && !dispatch.is_lost(1));
            assert_eq!(finish(&mut dispatch, |_| Ok(true)).0, vec![Ok(true); 100]);
            assert_eq!(dispatch.add(file(0)), None);
            assert_eq!(dispatch.add(file(0)), None);
            let ended = dispatch.lost(1, "none is left").pop().unwrap();
            assert_eq!(
                ended.result,
                Err((Code::Unavailable, "none is left".to_owned()))
            );
            assert_eq!(ended.times, 2);
        }
    }

    #[test]
    fn a_file_fails_without_all_its_copies() {
        let full = || (Code::NoSpace, "full".to_owned());
        let answer = |lane| if lane == 1 { Err(full()) } else { Ok(false) };
        let mut all = dispatch(3, Copies::All, false, 1);
        assert_eq!(finish(&mut all, answer), (vec![Err(full())], vec![3]));
        let mut more = dispatch(2, Copies::Some(3), false, 1);
        assert!(finish(&mut more, |_| Ok(false)).0[0].is_err());
        let mut refused = dispatch(3, Copies::Some(1), false, 1);
        assert_eq!(finish(&mut refused, |_| Err(full())).1, [1]);
    }
}
