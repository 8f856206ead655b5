use super::*;
use crate::{
    PolicyKind,
    policy::{
        Request, SimulatedTier, new, replay,
        tests::{entry, id, inos},
    },
};
use std::{collections::BTreeSet, ops::Range};

fn request(file: u64) -> Request {
    Request {
        id: id(file),
        entry: entry(10),
    }
}

/// The files in another order for each seed.
fn epoch(files: Range<u64>, seed: u64) -> Vec<Request> {
    let mut files: Vec<u64> = files.collect();
    files.sort_by_key(|file| crate::file::map::hash(id(file * 7919 + (seed << 32))));
    files.into_iter().map(request).collect()
}

fn epochs(files: &Range<u64>, seeds: Range<u64>) -> Vec<Request> {
    seeds.flat_map(|seed| epoch(files.clone(), seed)).collect()
}

fn in_other_mount(mut requests: Vec<Request>) -> Vec<Request> {
    for request in &mut requests {
        request.entry.mount = MountId(2);
    }
    requests
}

/// For 1,000 files.
fn tier(kind: PolicyKind) -> SimulatedTier {
    SimulatedTier::new(new(kind), 10_000)
}

#[test]
fn shuffled_epochs_over_twice_the_cache_hit_what_it_holds() {
    let ratio = |kind| {
        let mut tier = tier(kind);
        replay(&mut tier, &epoch(0..2000, 0));
        replay(&mut tier, &epochs(&(0..2000), 1..8))
    };
    let steady = ratio(PolicyKind::Steady);
    let s3fifo = ratio(PolicyKind::S3Fifo);
    assert!(steady > 0.43 && s3fifo < 0.35, "{steady}, {s3fifo}");
}

#[test]
fn so_do_epochs_over_few_large_files() {
    let mut tier = SimulatedTier::new(Box::new(Steady::default()), 200);
    replay(&mut tier, &epoch(0..40, 0));
    let ratio = replay(&mut tier, &epochs(&(0..40), 1..20));
    assert!(ratio >= 0.42, "{ratio}");
}

#[test]
fn a_scan_displaces_nothing_and_the_next_dataset_takes_over() {
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &epochs(&(0..800), 0..2));
    replay(&mut tier, &epoch(10_000..15_000, 0));
    assert!(replay(&mut tier, &epoch(0..800, 2)) > 0.99);
    replay(&mut tier, &epochs(&(20_000..20_800), 0..2));
    assert!(replay(&mut tier, &epoch(20_000..20_800, 2)) > 0.9);
}

/// A victim with a lease is spared until that is recalled, while further files arrive.
#[test]
fn the_next_dataset_takes_over_although_victims_go_late() {
    let mut steady = Steady::default();
    let mut cached = BTreeSet::new();
    let mut recalled = BTreeMap::new();
    let mut hits = 0;
    let requests = [epochs(&(0..1024), 0..3), epochs(&(5000..5400), 0..5)].concat();
    for (now, Request { id, entry }) in requests.iter().copied().enumerate() {
        steady.touch(id);
        steady.weigh(id, entry);
        recalled.remove(&id);
        let is_hit = !cached.insert(id);
        hits += usize::from(is_hit && now >= requests.len() - 400);
        if cached.len() <= 486 {
            continue;
        }
        let need = (cached.len() as u64 - 460) * entry.weight;
        for victim in steady.victims(need, &mut |it| it != id).files {
            if now < *recalled.entry(victim).or_insert(now) + 3 {
                steady.spare(victim, entry);
            } else {
                cached.remove(&victim);
            }
        }
    }
    assert_eq!(hits, 400);
}

#[test]
fn homes_displace_cold_copies_and_hot_copies_stay() {
    let copy = |file| {
        let mut request = request(file);
        request.entry.role = Role::Copy;
        request
    };
    let mut tier = tier(PolicyKind::Steady);
    let hot: Vec<_> = (5000..5100).map(copy).collect();
    replay(&mut tier, &(1000..3000).map(copy).collect::<Vec<_>>());
    for part in epoch(0..750, 0).chunks(50) {
        replay(&mut tier, part);
        replay(&mut tier, &hot);
    }
    replay(&mut tier, &(3000..5000).map(copy).collect::<Vec<_>>());
    assert!(replay(&mut tier, &epoch(0..750, 1)) > 0.99);
    assert!(replay(&mut tier, &hot) > 0.99);
}

#[test]
fn an_open_copy_does_not_expose_homes_that_are_done() {
    let mut steady = Steady::default();
    for file in 0..4 {
        let resident = Entry {
            role: if file < 2 { Role::Copy } else { Role::Home },
            is_requested: true,
            ..entry(10)
        };
        steady.weigh(id(file), resident);
    }
    steady.touch(id(2));
    assert!(steady.done_resident().is_some());
    assert_eq!(inos(&steady.victims(1, &mut |it| it != id(0))), [1]);
}

#[test]
fn a_requested_file_is_a_resident_at_once() {
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &epoch(0..2000, 0));
    let mut warm: Vec<_> = (5000..5300).map(request).collect();
    for request in &mut warm {
        request.entry.is_requested = true;
    }
    replay(&mut tier, &warm);
    replay(&mut tier, &epoch(6000..7000, 0));
    assert!(replay(&mut tier, &warm) > 0.99);
}

#[test]
fn many_open_files_on_trial_do_not_stop_eviction() {
    let mut steady = Steady::default();
    let open = 3 * VISITS as u64;
    let requested = Entry {
        is_requested: true,
        ..entry(1)
    };
    steady.weigh(id(open), requested);
    for file in 0..open {
        steady.weigh(id(file), entry(1));
    }
    let calls = (0..4).flat_map(|_| inos(&steady.victims(1, &mut |it| it == id(open))));
    assert_eq!(calls.collect::<Vec<_>>(), [open]);
}

#[test]
fn residents_leave_room_for_large_open_files() {
    let mut steady = Steady::default();
    for file in 0..10 {
        steady.weigh(id(file), entry(10));
    }
    assert_eq!(inos(&steady.victims(5, &mut |_| true)), [9]);
    steady.weigh(id(10), entry(30));
    assert_eq!(inos(&steady.victims(30, &mut |it| it != id(10))), [0, 1, 2]);
    steady.weigh(id(11), entry(10));
    assert_eq!(inos(&steady.victims(35, &mut |_| true)), [10, 11]);
    steady.weigh(id(12), entry(10));
    steady.weigh(id(13), entry(10));
    assert_eq!(inos(&steady.victims(1, &mut |_| true)), [12]);
}

/// Both at the same time, each in its order, so that they end together.
fn mix(first: Vec<Request>, second: Vec<Request>) -> Vec<Request> {
    let timed = |job: Vec<Request>| {
        let len = job.len();
        let requests = job.into_iter().enumerate();
        requests.map(move |(at, request)| ((at << 20) / len, request))
    };
    let mut both: Vec<_> = timed(first).chain(timed(second)).collect();
    both.sort_by_key(|(time, _)| *time);
    both.into_iter().map(|(_, request)| request).collect()
}

/// The hit ratio of the requests after the first quarter.
fn settled(kind: PolicyKind, requests: &[Request]) -> f64 {
    let (first, rest) = requests.split_at(requests.len() / 4);
    let mut tier = tier(kind);
    replay(&mut tier, first);
    replay(&mut tier, rest)
}

#[test]
fn two_jobs_share_what_either_has_fetched() {
    for slow_epochs in [8, 5, 3] {
        let fast = epochs(&(0..2000), 0..8);
        let slow = epochs(&(0..2000), 100..100 + slow_epochs);
        let ratio = settled(PolicyKind::Steady, &mix(fast, slow));
        assert!(ratio > 0.52, "{slow_epochs}: {ratio}");
    }
}

#[test]
fn a_slow_dataset_does_not_displace_a_fast_one_of_its_mount() {
    let both = mix(epochs(&(0..1000), 0..9), epochs(&(1000..2000), 0..6));
    let ratio = settled(PolicyKind::Steady, &both);
    assert!(ratio > 0.44, "{ratio}");
}

#[test]
fn hot_files_stay_between_the_files_of_epochs() {
    let hot = epochs(&(5000..5020), 0..100);
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &mix(epochs(&(0..2000), 0..4), hot));
    let next = mix(epoch(0..2000, 4), epochs(&(5000..5020), 0..25));
    let missed = next.into_iter().filter(|request| !tier.read(*request));
    assert_eq!(missed.filter(|it| it.id.ino.0 >= 5000).count(), 0);
}

#[test]
fn the_second_epoch_of_another_mount_hits_a_full_tier() {
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &epochs(&(0..2000), 0..3));
    replay(&mut tier, &in_other_mount(epoch(5000..5400, 0)));
    let ratio = replay(&mut tier, &in_other_mount(epoch(5000..5400, 1)));
    assert!(ratio > 0.7, "{ratio}");
}

#[test]
fn a_scan_of_another_mount_displaces_a_third_at_most_and_only_for_one_epoch() {
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &epochs(&(0..880), 0..3));
    replay(&mut tier, &in_other_mount(epoch(10_000..30_000, 0)));
    let ratios = [3, 4].map(|seed| replay(&mut tier, &epoch(0..880, seed)));
    assert!(ratios[0] > 0.65 && ratios[1] > 0.97, "{ratios:?}");
}

#[test]
fn a_scan_beside_epochs_displaces_nothing() {
    let mut tier = tier(PolicyKind::Steady);
    replay(&mut tier, &epochs(&(0..800), 0..2));
    let both = mix(
        epochs(&(0..800), 2..6),
        in_other_mount(epoch(10_000..15_000, 0)),
    );
    replay(&mut tier, &both);
    assert!(replay(&mut tier, &epoch(0..800, 6)) > 0.99);
}

#[test]
fn a_loop_that_is_longer_than_the_history_hits_what_the_tier_holds() {
    let requests: Vec<_> = (0..8 * 8000).map(|at| request(at % 8000)).collect();
    let ratio = settled(PolicyKind::Steady, &requests);
    assert!(ratio > 0.105, "{ratio}");
}

/// Random reads of 600 files, of which the oldest is replaced after every third read.
fn moving_working_set() -> Vec<Request> {
    let moving = |at: u64| 100_000 + at / 3 + crate::file::map::hash(id(at)) % 600;
    (0..40_000).map(moving).map(request).collect()
}

#[test]
fn a_moving_working_set_hits_about_as_under_lru() {
    let steady = settled(PolicyKind::Steady, &moving_working_set());
    let lru = settled(PolicyKind::Lru, &moving_working_set());
    assert!(steady > lru - 0.03, "{steady}, {lru}");
}

#[test]
fn epochs_after_a_moving_working_set_hit_what_the_tier_holds() {
    for files in [2000, 3000, 10_000] {
        let looped: Vec<_> = (0..5 * files).map(|at| request(at % files)).collect();
        // The history forgets the files of a long loop, so only guests can replace the old residents.
        for requests in [epochs(&(0..files), 0..5), in_other_mount(looped)] {
            let mut tier = tier(PolicyKind::Steady);
            replay(&mut tier, &moving_working_set());
            let (first, last) = requests.split_at(4 * files as usize);
            replay(&mut tier, first);
            let hits = replay(&mut tier, last) * files as f64;
            assert!(hits > 800.0, "{files}: {hits}");
        }
    }
}

#[test]
fn every_search_for_victims_ends() {
    let mut steady = Steady::default();
    for at in 0..30_000 {
        let random = crate::file::map::hash(id(at));
        let file = id((at / 20 + random % 300) % 700);
        steady.touch(file);
        steady.weigh(file, entry(10));
        if steady.len() > 200 {
            let victims = steady.victims(100, &mut |it| !(it.ino.0 + at).is_multiple_of(3));
            assert_eq!((victims.files.len(), victims.more), (10, false));
        }
    }
}
