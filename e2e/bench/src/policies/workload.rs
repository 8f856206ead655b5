//! Generated workloads.

use forebay_cache::policy::{Entry, Request, Role};
use forebay_types::{ContentVersion, FileId, Ino, MountId};
use rand::{RngExt, SeedableRng, distr::weighted::WeightedIndex, rngs::StdRng, seq::SliceRandom};
use std::{collections::HashMap, ops::Range};

const SIZE: u64 = 100_000;

pub(super) struct Workload {
    pub(super) name: String,
    pub(super) requests: Vec<Request>,
    /// The requests at the start that are not counted.
    pub(super) skipped: usize,
    /// The sizes of the cache in the table, as shares of [`Workload::bytes`].
    pub(super) shares: &'static [f64],
}

impl Workload {
    /// The size of all its files.
    pub(super) fn bytes(&self) -> u64 {
        let sizes = self.requests.iter().map(|it| (it.id, it.entry.weight));
        sizes.collect::<HashMap<_, _>>().values().sum()
    }
}

pub(super) fn request(mount: u32, file: u64, weight: u64) -> Request {
    let id = FileId {
        ino: Ino(file),
        version: ContentVersion(1),
    };
    let entry = Entry {
        weight,
        mount: MountId(mount),
        role: Role::Home,
        is_requested: false,
    };
    Request { id, entry }
}

fn scan(mount: u32, files: Range<u64>) -> Vec<Request> {
    files.map(|file| request(mount, file, SIZE)).collect()
}

struct Generator(StdRng);

impl Generator {
    fn epochs(&mut self, count: usize, files: &[Request]) -> Vec<Request> {
        let mut requests = files.repeat(count);
        for epoch in requests.chunks_mut(files.len()) {
            epoch.shuffle(&mut self.0);
        }
        requests
    }

    /// Of 10,000 files from `first` on, with an exponent of 0.9.
    fn zipf(&mut self, count: usize, first: u64) -> Vec<Request> {
        let weights = (1..=10_000).map(|rank| f64::from(rank).powf(-0.9));
        let ranks = WeightedIndex::new(weights).expect("the weights are positive");
        let one = |_| request(1, first + self.0.sample(&ranks) as u64, SIZE);
        (0..count).map(one).collect()
    }

    /// Two jobs that start and end together, each with its number of epochs over its files.
    fn jobs(&mut self, jobs: [(usize, &[Request]); 2]) -> Vec<Request> {
        let jobs = jobs.map(|(count, files)| self.epochs(count, files));
        self.mix(jobs)
    }

    /// Both at the same time, each in its order.
    fn mix(&mut self, jobs: [Vec<Request>; 2]) -> Vec<Request> {
        let mut turns = [vec![0], vec![1]]
            .map(|job| job.repeat(jobs[job[0]].len()))
            .concat();
        turns.shuffle(&mut self.0);
        let mut jobs = jobs.map(Vec::into_iter);
        turns
            .into_iter()
            .filter_map(|job| jobs[job].next())
            .collect()
    }
}

pub(super) fn generated() -> Vec<Workload> {
    let mut it = Generator(StdRng::seed_from_u64(1));
    let dataset = scan(1, 0..2000);
    let small = scan(1, 0..800);
    let mixed: Vec<_> = (0..2000).map(|n| request(1, n, SIZE << (n % 9))).collect();
    let next = |it: &mut Generator, mount| {
        [
            it.epochs(3, &dataset),
            it.epochs(4, &scan(mount, 5000..5800)),
        ]
        .concat()
    };
    let jobs = [it.epochs(6, &dataset), it.epochs(6, &dataset)];
    let shifting = [0, 10_000, 20_000]
        .map(|first| it.zipf(15_000, first))
        .concat();
    let scanned = [it.zipf(30_000, 0), scan(1, 10_000..25_000)];
    let interrupted = [
        it.epochs(3, &small),
        scan(2, 1000..6000),
        it.epochs(3, &small),
    ]
    .concat();
    let workloads: [(&str, Vec<Request>, usize, &[f64]); 12] = [
        (
            "shuffled epochs 2 to 5",
            it.epochs(5, &dataset),
            2000,
            &[0.2, 0.5, 0.8],
        ),
        (
            "the same with mixed sizes",
            it.epochs(5, &mixed),
            2000,
            &[0.5],
        ),
        ("a loop in order", dataset.repeat(5), 2000, &[0.5]),
        ("two jobs on one dataset", it.mix(jobs), 4000, &[0.5]),
        (
            "epochs 2 to 4 of the next Dataset",
            next(&mut it, 2),
            6800,
            &[0.35, 0.8],
        ),
        (
            "the same within one mount",
            next(&mut it, 1),
            6800,
            &[0.35, 0.8],
        ),
        ("epochs after a scan", interrupted, 7400, &[0.2]),
        ("Zipf", it.zipf(40_000, 0), 5000, &[0.1, 0.3]),
        (
            "Zipf with changing favourites",
            shifting,
            5000,
            &[0.05, 0.35],
        ),
        ("Zipf during a scan", it.mix(scanned), 5000, &[0.05]),
        (
            "two jobs of different speed",
            it.jobs([(10, &dataset), (4, &dataset)]),
            4000,
            &[0.5],
        ),
        (
            "two jobs on two datasets of one mount",
            it.jobs([(9, &dataset), (6, &scan(1, 5000..7000))]),
            5000,
            &[0.5],
        ),
    ];
    let workload = |(name, requests, skipped, shares): (&str, _, _, _)| Workload {
        name: name.to_owned(),
        requests,
        skipped,
        shares,
    };
    workloads.map(workload).into()
}
