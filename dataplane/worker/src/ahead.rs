//! Caches files that will probably be read soon, in the order in which they are named.
//!
//! Small files wait in a queue for each mount, and a few tasks fetch many of them at a time. A task for each file would cost
//! a tenth more processor time. A reader who needs a file that still waits there fetches it without the queue.

use crate::{
    engine::{Engine, is_single_page},
    load::Load,
};
use forebay_ahead::Guess;
use forebay_types::{FileRef, MountId};
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    iter,
    sync::Arc,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Most files that wait or are being loaded.
const MAX_FILES: usize = 1024;
/// Tasks that take files from one queue.
const TASKS: usize = 2;
/// Files that each of them fetches at a time: as many as a mount may request ahead from one kind of source.
const AT_ONCE: usize = 48;

/// The files that a worker loads ahead of readers.
pub(crate) struct Ahead {
    room: Arc<Semaphore>,
    small: Mutex<Queues<(FileRef, Guess, OwnedSemaphorePermit)>>,
}

impl Ahead {
    pub(crate) fn new() -> Ahead {
        Ahead {
            room: Arc::new(Semaphore::new(MAX_FILES)),
            small: Mutex::new(Queues(HashMap::new())),
        }
    }
}

/// Only mounts whose queue has a task have an entry.
struct Queues<T>(HashMap<MountId, Queue<T>>);

struct Queue<T> {
    waiting: VecDeque<T>,
    tasks: usize,
}

impl<T> Queues<T> {
    /// Returns whether the caller must start a task, which calls [`Queues::pop`] until that returns `None`.
    fn push(&mut self, mount: MountId, file: T) -> bool {
        let queue = self.0.entry(mount).or_insert_with(|| Queue {
            waiting: VecDeque::new(),
            tasks: 0,
        });
        queue.waiting.push_back(file);
        let starts = queue.tasks < TASKS;
        queue.tasks += usize::from(starts);
        starts
    }

    fn pop(&mut self, mount: MountId) -> Option<T> {
        let queue = self.0.get_mut(&mount)?;
        let file = queue.waiting.pop_front();
        queue.tasks -= usize::from(file.is_none());
        if queue.tasks == 0 {
            self.0.remove(&mount);
        }
        file
    }
}

impl Engine {
    /// What readers wait for goes first, and files beyond the limit are left out. Never waits.
    pub(crate) fn load_ahead(self: &Arc<Self>, files: Vec<FileRef>, guess: Guess) {
        let files = files.into_iter().filter(|file| {
            self.cached_original(file).is_none() && self.drafts.own_scratch(file).is_none()
        });
        let room = || self.ahead.room.clone().try_acquire_owned().ok();
        let admitted = files.map_while(|file| Some((file, room()?)));
        let (small, large): (Vec<_>, Vec<_>) = admitted.partition(|(file, _)| is_single_page(file));
        let mut starting = Vec::new();
        let mut queues = self.ahead.small.lock();
        for (file, permit) in small {
            let mount = file.mount;
            if queues.push(mount, (file, guess, permit)) {
                starting.push(mount);
            }
        }
        drop(queues);
        let _runtime = self.disk.enter();
        for mount in starting {
            self.shutdown.spawn(self.clone().load_queued(mount));
        }
        for (file, permit) in large {
            self.shutdown
                .spawn(self.clone().load_large(file, guess, permit));
        }
    }

    async fn load_queued(self: Arc<Self>, mount: MountId) {
        let files = iter::from_fn(|| self.ahead.small.lock().pop(mount));
        let load = async |(file, guess, _permit)| {
            if let Some((lease, fill)) = self.join_page(file).await {
                self.store.expect_reader(lease.file());
                fill.fetch_ahead(guess).await;
            }
        };
        stream::iter(files).for_each_concurrent(AT_ONCE, load).await;
    }

    async fn load_large(
        self: Arc<Self>,
        file: FileRef,
        guess: Guess,
        _permit: OwnedSemaphorePermit,
    ) {
        // Its reader will fetch ahead by itself, and without a copy.
        if self.sources.homes_for_reader(&file).is_none()
            || self.store.has_spare_room(file.mount, file.size())
        {
            let guess = Some(guess);
            self.try_load(Load {
                guess,
                ..Load::of(file)
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_waiting_file_has_a_task_and_an_idle_mount_has_no_entry() {
        let mut queues = Queues(HashMap::new());
        let one = MountId(1);
        let other = MountId(2);
        let starts = [1, 2, 3].map(|file| queues.push(one, file));
        assert_eq!(starts, [true, true, false]);
        assert!(queues.push(other, 9));
        let taken = [(); 4].map(|()| queues.pop(one));
        assert_eq!(taken, [Some(1), Some(2), Some(3), None]);
        assert!(queues.push(one, 4), "one task has ended");
        let taken = [one, one, one, other, other].map(|mount| queues.pop(mount));
        assert_eq!(taken, [Some(4), None, None, Some(9), None]);
        assert!(queues.0.is_empty());
    }
}
