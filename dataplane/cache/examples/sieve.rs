//! An eviction policy in one file: `cargo run --release -p forebay-cache --example sieve`.
//!
//! SIEVE (Zhang, Yang, Yue, Vigfusson, Rashmi: SIEVE is Simpler than LRU, NSDI 2024) keeps files in the order of their
//! arrival. A hand moves from the oldest to the newest, and evicts those that were not used since it last passed.

use forebay_cache::{
    PolicyKind, Store, StoreConfig, TierConfig,
    policy::{self, Entry, Policy, Request, Role, SimulatedTier, VISITS, Victims, replay},
};
use forebay_kv::MemKv;
use forebay_types::{ContentVersion, FileId, Ino, Medium, MountId, PAGE_SIZE};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

struct File {
    arrival: u64,
    weight: u64,
    is_used: bool,
}

#[derive(Default)]
struct Sieve {
    files: HashMap<FileId, File>,
    by_arrival: BTreeMap<u64, FileId>,
    arrivals: u64,
    hand: u64,
}

impl Policy for Sieve {
    fn weigh(&mut self, id: FileId, entry: Entry) {
        let file = self.files.entry(id).or_insert_with(|| {
            self.arrivals += 1;
            self.by_arrival.insert(self.arrivals, id);
            File {
                arrival: self.arrivals,
                weight: 0,
                is_used: false,
            }
        });
        file.weight = entry.weight;
    }

    fn touch(&mut self, id: FileId) {
        if let Some(file) = self.files.get_mut(&id) {
            file.is_used = true;
        }
    }

    fn remove(&mut self, id: FileId) {
        if let Some(file) = self.files.remove(&id) {
            self.by_arrival.remove(&file.arrival);
        }
    }

    fn victims(&mut self, need: u64, is_evictable: &mut dyn FnMut(FileId) -> bool) -> Victims {
        let (mut victims, mut got) = (Victims::default(), 0);
        for _ in 0..VISITS {
            let next = self.by_arrival.range(self.hand..).next();
            let next = next.or(self.by_arrival.first_key_value());
            let Some((&arrival, &id)) = next.filter(|_| got < need) else {
                return victims;
            };
            self.hand = arrival + 1;
            let file = self
                .files
                .get_mut(&id)
                .expect("both maps have the same files");
            if !std::mem::take(&mut file.is_used) && is_evictable(id) {
                got += file.weight;
                self.remove(id);
                victims.files.push(id);
            }
        }
        victims.more = true;
        victims
    }

    fn spare(&mut self, id: FileId, entry: Entry) {
        self.weigh(id, entry);
        self.hand = self.files[&id].arrival;
    }

    fn len(&self) -> usize {
        self.files.len()
    }
}

fn id(number: u64) -> FileId {
    FileId {
        ino: Ino(number),
        version: ContentVersion(1),
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // 600 files that are read again and again, during a scan.
    let entry = Entry {
        weight: 1,
        mount: MountId(1),
        role: Role::Home,
        is_requested: false,
    };
    let files = (0..20_000).flat_map(|n| [n / 2 % 600, 1000 + n]);
    let requests: Vec<_> = files.map(|n| Request { id: id(n), entry }).collect();
    let sieve: Box<dyn Policy> = Box::new(Sieve::default());
    for (name, policy) in [("SIEVE", sieve), ("LRU", policy::new(PolicyKind::Lru))] {
        let ratio = replay(&mut SimulatedTier::new(policy, 1000), &requests);
        println!("{name}: hit ratio {ratio:.2}");
    }

    // The same policy in a real store.
    let dir = tempfile::tempdir()?;
    let config = StoreConfig {
        tiers: vec![TierConfig {
            medium: Medium::Ssd,
            dir: dir.path().to_owned(),
            quota: 10 * PAGE_SIZE,
            min_free_percent: 0,
        }],
        policy: PolicyKind::Steady,
        high_watermark: 0.8,
        low_watermark: 0.7,
    };
    let factory = Arc::new(|| Box::new(Sieve::default()) as Box<dyn Policy>);
    let store = Store::open_with(config, Arc::new(MemKv::new()), factory)?;
    for number in 0..20 {
        let file = store.get_or_create(id(number), MountId(1), PAGE_SIZE)?;
        store
            .writer(&file, 0..PAGE_SIZE)?
            .write(&vec![0; PAGE_SIZE as usize])?;
        store.maintain();
    }
    println!("{} of 20 files are cached", store.tiers()[0].files);
    Ok(())
}
