//! What readers, writers and faults share, and what they found.

use super::{
    fault::Fault,
    history::{History, Time, Window},
    place::{Dataset, Volume},
    tally::{Action, Tally, errno_name},
    timeline::Timeline,
};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// Of one kind of violation, this many are described, the others only counted.
const DESCRIBED: u64 = 5;

/// A promise that may be broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Promise {
    /// Bytes are those of the version that was opened.
    Bytes,
    /// The store gets what was closed.
    Acknowledged,
    /// A name that the store has is there.
    Names,
    /// Nothing older than the sync interval is shown.
    Fresh,
    /// Errors have a cause outside Forebay: this errno has none.
    Errors(i32),
    /// Whoever reads gets an answer at last.
    Answers,
    /// A fault slows down only those whom it concerns.
    Neighbours,
    /// What was taken is given back.
    Resources,
}

impl Promise {
    /// What it means that it was broken.
    pub(super) fn broken(self) -> String {
        let what = match self {
            Promise::Bytes => "wrong bytes",
            Promise::Acknowledged => "lost writes",
            Promise::Names => "lost names",
            Promise::Fresh => "old state",
            Promise::Errors(errno) => return format!("unexcused {}", errno_name(errno)),
            Promise::Answers => "no answer",
            Promise::Neighbours => "slowed by another one's fault",
            Promise::Resources => "not given back",
        };
        what.to_owned()
    }
}

/// A promise was broken.
#[derive(Clone, Debug, Default)]
pub(super) struct Broken {
    pub(super) times: u64,
    /// The first ones, each on a line.
    pub(super) described: Vec<String>,
}

/// What readers, writers and faults share.
pub(super) struct Scene {
    begun: Instant,
    ended: AtomicBool,
    histories: Vec<RwLock<History>>,
    timeline: RwLock<Timeline>,
    tally: Mutex<Tally>,
    broken: Mutex<BTreeMap<Promise, Broken>>,
}

impl Scene {
    pub(super) fn new() -> Scene {
        Scene {
            begun: Instant::now(),
            ended: AtomicBool::new(false),
            histories: Dataset::all().map(|_| RwLock::default()).collect(),
            timeline: RwLock::default(),
            tally: Mutex::default(),
            broken: Mutex::default(),
        }
    }

    /// Time since the start of the run.
    pub(super) fn now(&self) -> Time {
        self.begun.elapsed()
    }

    /// Readers and writers finish what they are at.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed)
    }

    pub(super) fn history(&self, dataset: Dataset) -> &RwLock<History> {
        &self.histories[dataset.index()]
    }

    /// A fault begins.
    pub(super) fn strike(&self, fault: Fault) {
        self.timeline.write().begin(fault, self.now());
    }

    /// A fault has been lifted.
    pub(super) fn lift(&self, fault: Fault) {
        self.timeline.write().end(fault, self.now());
    }

    /// A directory was listed.
    pub(super) fn listed(&self, dataset: Dataset, directory: &str, window: &Window) {
        self.timeline.write().listed(dataset, directory, window);
    }

    /// What may be shown at a path, or of what is in that directory, within `window`: the state of any time in the answer.
    pub(super) fn visible(&self, dataset: Dataset, path: &str, window: &Window) -> Window {
        let directory = path.split('/').next().unwrap_or_default();
        let timeline = self.timeline.read();
        timeline.oldest(dataset, directory, *window.start())..=*window.end()
    }

    /// What may have been replaced when an open within `window` has returned: usually nothing from before it, but without
    /// masters or the store, nobody could know.
    pub(super) fn unnoticed(&self, dataset: Dataset, path: &str, window: &Window) -> Time {
        if self.timeline.read().hides_changes(dataset, window) {
            *self.visible(dataset, path, window).start()
        } else {
            *window.start()
        }
    }

    /// Whether readers of a dataset may see errors that come from the store.
    pub(super) fn allows_errors(&self, dataset: Dataset, window: &Window) -> bool {
        self.timeline.read().allows_errors(dataset, window)
    }

    /// A reader has done something.
    pub(super) fn over(
        &self,
        volume: Volume,
        action: Action,
        window: &Window,
        error: Option<&std::io::Error>,
    ) {
        let timeline = self.timeline.read();
        let faults: Vec<Fault> = timeline.during(window).map(|t| t.fault).collect();
        drop(timeline);
        let mut tally = self.tally.lock();
        tally.enter(volume, action, window, error, &faults);
    }

    /// What was done so far.
    pub(super) fn tally(&self) -> Tally {
        self.tally.lock().clone()
    }

    /// A promise was broken; `what` says by whom and how.
    pub(super) fn complain(&self, promise: Promise, window: &Window, what: &str) {
        let faults = self.timeline.read();
        let faults = faults.during(window).map(|trouble| {
            let seconds = |time: Duration| time.as_secs_f64();
            let until = trouble
                .until
                .map_or_else(String::new, |u| format!("{:.1}", seconds(u)));
            format!(
                "{} ({:.1} s to {until})",
                trouble.fault,
                seconds(trouble.from)
            )
        });
        let mut faults = faults.collect::<Vec<_>>().join(", ");
        if faults.is_empty() {
            faults.push_str("none");
        }
        let (from, to) = (window.start().as_secs_f64(), window.end().as_secs_f64());
        let line = format!("{from:.2} s to {to:.2} s: {what}; faults: {faults}");
        let mut broken = self.broken.lock();
        let entry = broken.entry(promise).or_default();
        entry.times += 1;
        if entry.times <= DESCRIBED {
            eprintln!("{}: {line}", promise.broken().to_uppercase());
            entry.described.push(line);
        }
    }

    /// The promises that were broken.
    pub(super) fn broken(&self) -> BTreeMap<Promise, Broken> {
        self.broken.lock().clone()
    }
}
