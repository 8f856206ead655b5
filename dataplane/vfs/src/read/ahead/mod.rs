//! Reads ahead across files: [`in_order`] decides, the masters name the files, and the node's worker loads them.

mod in_order;

use crate::namespace::Namespace;
use forebay_client::LocalReader;
use forebay_proto::v1::following_request::Scope;
use forebay_types::{FileRef, Ino};
use in_order::{Advice, InOrder, Question};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long a master may take to name the next files of a reader.
const ANSWER: Duration = Duration::from_secs(5);

pub(crate) struct ReadAhead {
    namespace: Namespace,
    worker: Arc<dyn LocalReader>,
    readers: Mutex<InOrder>,
}

impl ReadAhead {
    pub(crate) fn new(namespace: Namespace, worker: Arc<dyn LocalReader>) -> Arc<ReadAhead> {
        Arc::new(ReadAhead {
            namespace,
            worker,
            readers: Mutex::default(),
        })
    }

    /// Records that a file was opened. `fetched`: it was not whole in the cache. Never waits.
    pub(crate) fn opened(self: &Arc<Self>, ino: Ino, fetched: bool) {
        let advice = self.readers.lock().opened(ino, fetched);
        self.follow(advice);
    }

    fn follow(self: &Arc<Self>, advice: Advice) {
        if !advice.load.is_empty() {
            self.worker.load_ahead(advice.load);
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
        let advice = self.readers.lock().learn(question, files);
        self.follow(advice);
    }
}
