//! Reads ahead across files: the [`Planner`] decides, the masters name the files, and the node's worker loads them.

use super::homes::LOOKUPS;
use crate::namespace::Namespace;
use forebay_ahead::{
    Guess,
    files::{Advice, MAX_NAMES, Planner, Question, Scope},
};
use forebay_client::LocalReader;
use forebay_types::{FileRef, Ino};
use futures::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long a master may take to name the next files of a reader.
const ANSWER: Duration = Duration::from_secs(5);

pub(crate) struct ReadAhead {
    namespace: Namespace,
    worker: Arc<dyn LocalReader>,
    planner: Mutex<Planner>,
}

impl ReadAhead {
    pub(crate) fn new(namespace: Namespace, worker: Arc<dyn LocalReader>) -> Arc<ReadAhead> {
        Arc::new(ReadAhead {
            namespace,
            worker,
            planner: Mutex::default(),
        })
    }

    /// Records that a file was opened. `fetched`: it was not whole in the cache. Never waits.
    pub(crate) fn opened(self: &Arc<Self>, ino: Ino, fetched: bool) {
        let directory = || self.namespace.small_directory_of(ino);
        let advice = self.planner.lock().opened(ino, fetched, directory);
        self.follow(advice);
    }

    fn follow(self: &Arc<Self>, advice: Advice) {
        if !advice.load.is_empty() {
            self.worker.load_ahead(advice.load, Guess::InOrder);
        }
        if !advice.neighbours.is_empty() {
            tokio::spawn(timeout(
                ANSWER,
                self.clone().load(advice.neighbours).boxed(),
            ));
        }
        for question in advice.questions {
            if question.scope == Scope::Directory
                && let Some(files) = self
                    .namespace
                    .known_following(question.after, question.count)
            {
                self.learn(question, files);
            } else {
                // Ends with the answer of the master, or without it.
                tokio::spawn(Box::pin(self.clone().ask(question)));
            }
        }
    }

    async fn load(self: Arc<Self>, neighbours: Vec<Ino>) {
        let located =
            stream::iter(neighbours).map(|ino| self.namespace.file_ref(ino, false).boxed());
        let mut batches = located
            .buffer_unordered(LOOKUPS)
            .ready_chunks(MAX_NAMES)
            .boxed();
        while let Some(batch) = batches.next().await {
            let files = batch.into_iter().flatten().collect();
            self.worker.load_ahead(files, Guess::Neighbours);
        }
    }

    async fn ask(self: Arc<Self>, question: Question) {
        let following = self
            .namespace
            .following(question.after, question.count, question.scope);
        let answer = timeout(ANSWER, following).await.unwrap_or(Ok(Vec::new()));
        let answer = answer.inspect_err(
            |error| tracing::debug!(%error, ino = %question.after, "cannot look ahead of a reader"),
        );
        self.learn(question, answer.unwrap_or_default());
    }

    fn learn(self: &Arc<Self>, question: Question, files: Vec<FileRef>) {
        let advice = self.planner.lock().learn(question, files);
        self.follow(advice);
    }
}
