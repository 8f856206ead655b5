//! The progress within large files, for which workers answer only when they have all of them.

use crate::workers::fleet::Fleet;
use forebay_client::WorkerInfo;
use forebay_proto::v1;
use forebay_types::{FileId, FileRef, Ino, WorkerId};
use futures::future::join_all;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};
use tokio::{task::JoinSet, time::timeout};

/// Smaller files count only when they are complete.
const LARGE_FILE: u64 = 16 << 20;
/// How long a worker may take to say how much it has.
const STAT_TIMEOUT: Duration = Duration::from_secs(2);

struct LargeFile {
    id: FileId,
    size: u64,
    /// The cached bytes of each worker that was asked to load it.
    cached: BTreeMap<WorkerId, u64>,
}

/// The large files that are being loaded.
#[derive(Default)]
pub(super) struct PartialFiles {
    files: HashMap<Ino, LargeFile>,
    workers: BTreeMap<WorkerId, WorkerInfo>,
    /// At most one round of questions.
    asking: JoinSet<Vec<(WorkerId, v1::StatResponse)>>,
}

impl PartialFiles {
    pub(super) fn sent(&mut self, file: &FileRef, worker: &WorkerInfo) {
        if file.size() < LARGE_FILE {
            return;
        }
        let large = self.files.entry(file.id.ino).or_insert_with(|| LargeFile {
            id: file.id,
            size: file.size(),
            cached: BTreeMap::new(),
        });
        large.cached.entry(worker.id).or_default();
        self.workers
            .entry(worker.id)
            .or_insert_with(|| worker.clone());
    }

    pub(super) fn ended(&mut self, ino: Ino) {
        self.files.remove(&ino);
    }

    /// Takes in the answers that have arrived, and asks the workers again. Never waits.
    pub(super) fn refresh(&mut self, fleet: &Fleet) {
        if let Some(Ok(answers)) = self.asking.try_join_next() {
            for (worker, answer) in answers {
                self.note(worker, answer);
            }
        }
        if self.asking.is_empty() && !self.files.is_empty() {
            self.ask(fleet);
        }
    }

    /// How much of the files is loaded, if each gets that many copies.
    pub(super) fn bytes(&self, copies: usize) -> u64 {
        let loaded = |file: &LargeFile| {
            let cached = file.cached.values().copied().fold(0, u64::saturating_add);
            (cached / copies.max(1) as u64).min(file.size)
        };
        self.files.values().map(loaded).fold(0, u64::saturating_add)
    }

    fn note(&mut self, worker: WorkerId, answer: v1::StatResponse) {
        for stat in answer.files {
            let file = stat.file.and_then(|id| self.files.get_mut(&Ino(id.ino)));
            if let Some(cached) = file.and_then(|file| file.cached.get_mut(&worker)) {
                *cached = stat.cached_bytes.max(*cached);
            }
        }
    }

    fn ask(&mut self, fleet: &Fleet) {
        let mut requests = BTreeMap::<WorkerId, v1::FilesRequest>::new();
        for file in self.files.values() {
            for worker in file.cached.keys() {
                let request = requests.entry(*worker).or_default();
                request.files.push(file.id.into());
            }
        }
        let calls = requests.into_iter().map(|(worker, request)| {
            let mut client = fleet.client(&self.workers[&worker]);
            async move {
                let answer = timeout(STAT_TIMEOUT, client.stat(request)).await;
                Some((worker, answer.ok()?.ok()?.into_inner()))
            }
        });
        let answers = join_all(calls.collect::<Vec<_>>());
        self.asking
            .spawn(async { answers.await.into_iter().flatten().collect() });
    }
}
