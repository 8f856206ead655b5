//! Small files that are loaded before readers need them.

use crate::support::{MIB, Rig, content, put, until};
use forebay_ahead::Guess;
use forebay_client::LocalReader;
use forebay_types::{FileRef, MountId};
use forebay_ufs::memory::{MemStore, Operation};
use std::{ops::Range, sync::Arc};

const SIZE: u64 = 1_000;

async fn files(store: &MemStore, numbers: Range<u64>) -> Vec<FileRef> {
    let mut files = Vec::new();
    for n in numbers {
        files.push(put(store, &format!("{n:03}"), content(n, SIZE)).await);
    }
    files
}

async fn until_cached(rig: &Rig, files: &[FileRef]) {
    let is_whole = |file: &FileRef| rig.store.get(file.id).is_some_and(|file| file.is_whole());
    until("all are cached", || files.iter().all(is_whole)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_shares_a_running_request_and_overtakes_waiting_ones() {
    let store = MemStore::new();
    let files = files(&store, 0..300).await;
    let rig = Rig::new(Arc::new(store.clone()), 100 * MIB);
    store.stall(Operation::Read);
    rig.local.load_ahead(files.clone(), Guess::Hint);
    until("the first are asked for", || store.reads().len() >= 48).await;
    let running = files.iter().position(|file| file.key == store.reads()[0].0);
    let mut opened = Vec::new();
    for n in [running.unwrap(), 299] {
        opened.push((n, rig.local.open(&files[n]).await.unwrap()));
    }
    let is_asked = || store.reads().iter().any(|(key, _)| key == "299");
    until("the last one is asked for", is_asked).await;
    store.resume();
    for (n, open) in opened {
        let read = rig.read(&files[n], &open, 0..SIZE).await;
        assert_eq!(read, content(n as u64, SIZE));
    }
    until_cached(&rig, &files).await;
    assert_eq!(store.reads().len(), files.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_mount_does_not_hold_up_the_files_of_another() {
    let stalled = MemStore::new();
    let other = MemStore::new();
    let rig = Rig::new(Arc::new(stalled.clone()), 100 * MIB);
    let mount = MountId(2);
    rig.mount(mount, Arc::new(other.clone()));
    let waiting = files(&stalled, 0..300).await;
    let wanted = files(&other, 300..400).await.into_iter();
    let wanted: Vec<_> = wanted.map(|file| FileRef { mount, ..file }).collect();
    stalled.stall(Operation::Read);
    rig.local
        .load_ahead([&waiting[..], &wanted].concat(), Guess::Hint);
    until_cached(&rig, &wanted).await;
    stalled.resume();
    until_cached(&rig, &waiting).await;
}
