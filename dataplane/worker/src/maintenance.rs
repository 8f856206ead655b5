//! Keeps the store below its watermarks and looks for damaged files, in the background.

use crate::engine::Engine;
use forebay_service::Shutdown;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

/// Longest pause between rounds: only they notice a directory that vanished.
const ROUND: Duration = Duration::from_secs(1);
/// Shortest pause between rounds, so that files that cannot be evicted do not cause a busy loop.
const PAUSE: Duration = Duration::from_millis(10);

/// After checking for failed reads, pause this many times as long as the check took.
const REST: u32 = 100;
/// Files between two such pauses.
const CHECKED_AT_ONCE: usize = 256;

pub fn start(engine: Arc<Engine>, shutdown: &Shutdown) {
    shutdown.spawn(find_damage(engine.clone()));
    let pressure = Arc::new(Notify::new());
    let wake = pressure.clone();
    engine.store.on_pressure(move || wake.notify_one());
    shutdown.spawn(async move {
        loop {
            let round = engine.clone();
            let round = move || {
                let in_the_way = round.store.maintain();
                round.recall(&in_the_way);
            };
            engine.disk.blocking(round).await;
            engine.filler.made_room();
            sleep(PAUSE).await;
            if !engine.store.needs_maintenance() {
                // Run a round in either case, woken or timed out.
                let _ = timeout(ROUND, pressure.notified()).await;
            }
        }
    });
}

/// Checks the files that readers on this node have open for failed reads of the kernel, and drops those.
async fn find_damage(engine: Arc<Engine>) {
    loop {
        let next_round = sleep(ROUND);
        let files: Vec<_> = engine.leases.files().into_values().collect();
        for files in files.chunks(CHECKED_AT_ONCE) {
            let (store, files) = (engine.store.clone(), files.to_vec());
            let check = move || {
                let begun = Instant::now();
                for error in files
                    .iter()
                    .filter_map(|file| store.check_reads(file).err())
                {
                    tracing::debug!(%error, "cannot check for failed reads");
                }
                begun.elapsed()
            };
            sleep(engine.disk.blocking(check).await * REST).await;
        }
        next_round.await;
    }
}
