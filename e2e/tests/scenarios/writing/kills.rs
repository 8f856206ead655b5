//! Programs write while their mount is killed at random moments.

use super::{BACK, PATIENCE, noise};
use crate::{store::Store, world::eventually};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::Write,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

/// After a kill during a rename or removal, writes to that name wait for 25 s, and with them all that
/// need the lock of its directory.
const NEXT_CHANGE: Duration = PATIENCE.saturating_add(Duration::from_secs(25));

/// What a program knows of a file that it writes.
#[derive(Clone, Default)]
struct Known {
    /// The content after its last call with an answer.
    acknowledged: Option<Vec<u8>>,
    /// The content after a call without an answer, if there is one.
    pending: Vec<Option<Vec<u8>>>,
}

#[test]
fn kills_lose_nothing_that_was_acknowledged() {
    const ROUNDS: u64 = 25;
    const WRITERS: u64 = 4;
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    for store in Store::all() {
        let mut ledgers = vec![BTreeMap::<String, Known>::new(); WRITERS as usize];
        let writes_back = store.options == BACK;
        for round in 0..ROUNDS {
            let mut local = store.mount();
            for (name, known) in ledgers.iter().flatten() {
                // What had no answer shows after the interval.
                eventually("the mount shows the store", PATIENCE, || {
                    fs::read(store.world.at(name)).ok() == known.acknowledged
                });
            }
            let killed = AtomicBool::new(false);
            let (changed, changes) = mpsc::channel();
            let has_progressed = thread::scope(|scope| {
                for (writer, ledger) in (0u64..).zip(&mut ledgers) {
                    let killed = &killed;
                    let store = &store;
                    let changed = &changed;
                    let rng = StdRng::seed_from_u64(seed ^ (round << 8) ^ writer);
                    scope.spawn(move || write(store, writer, rng, ledger, killed, changed));
                }
                // Each kill has acknowledged changes to lose, however slow the machine is.
                let has_progressed =
                    (0..=WRITERS).all(|_| changes.recv_timeout(NEXT_CHANGE).is_ok());
                thread::sleep(Duration::from_millis(rng.random_range(0..350)));
                killed.store(true, Ordering::SeqCst);
                local.process.kill();
                has_progressed
            });
            let mut logs = local.process.stderr();
            assert!(has_progressed, "{store}: the writers are stuck\n{logs}");
            // Not before: the writers would write to the directory below.
            drop(local);
            if writes_back {
                // The next start stores what the cache has kept.
                let mut next = store.mount();
                assert!(next.process.terminate().unwrap().success());
                logs += &next.process.stderr();
            }
            eventually("what was sent before the kill is done", PATIENCE, || {
                store.world.server.is_idle()
            });
            for (name, known) in ledgers.iter_mut().flatten() {
                let found = store.get(name);
                let pending = std::mem::take(&mut known.pending);
                // As on a disk, a part of what was appended may be there.
                let is_part = |whole: &Option<Vec<u8>>| {
                    matches!((&known.acknowledged, &found, whole), (Some(old), Some(new), Some(whole))
                        if new.starts_with(old) && whole.starts_with(new))
                };
                assert!(
                    found == known.acknowledged
                        || pending.contains(&found)
                        || writes_back && pending.iter().any(is_part),
                    "{store}, {name} in round {round}: the store has {:?} bytes, acknowledged were {:?}, sent {:?}\nkeys: {:?}\n{logs}",
                    found.as_ref().map(Vec::len),
                    known.acknowledged.as_ref().map(Vec::len),
                    pending.first().map(|bytes| bytes.as_ref().map(Vec::len)),
                    store.keys(),
                );
                known.acknowledged = found;
            }
        }
    }
}

/// Changes files until the mount is dead, and reports each change that succeeded.
fn write(
    store: &Store,
    writer: u64,
    mut rng: StdRng,
    ledger: &mut BTreeMap<String, Known>,
    killed: &AtomicBool,
    changed: &mpsc::Sender<()>,
) {
    loop {
        let name = |n| format!("{writer}-{n}");
        let from = name(rng.random_range(0..3));
        let to = name(rng.random_range(3..6));
        let size = rng.random_range(0..100_000);
        let bytes = noise(rng.random(), size);
        let known = ledger.entry(from.clone()).or_default().acknowledged.clone();
        let path = store.world.at(&from);
        let (action, after) = match (rng.random_range(0..4), &known) {
            (0, Some(_)) => (0, None),
            (1, Some(old)) => (1, Some([&old[..], &bytes].concat())),
            (2, Some(_)) => (2, None),
            _ => (3, Some(bytes.clone())),
        };
        let expect = |ledger: &mut BTreeMap<String, Known>, name: &str, after| {
            ledger.entry(name.to_owned()).or_default().pending = vec![after];
        };
        expect(ledger, &from, after);
        if action == 2 {
            expect(ledger, &to, known);
        }
        let done = match action {
            0 => fs::remove_file(&path),
            1 => OpenOptions::new()
                .append(true)
                .open(&path)
                .and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all())),
            2 => fs::rename(&path, store.world.at(&to)),
            _ => File::create(&path)
                .and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all())),
        };
        if let Err(error) = done {
            assert!(
                killed.load(Ordering::SeqCst),
                "{from}, action {action}: {error}"
            );
            return;
        }
        changed.send(()).unwrap();
        for known in ledger.values_mut() {
            if let Some(after) = known.pending.pop() {
                known.acknowledged = after;
            }
        }
    }
}
