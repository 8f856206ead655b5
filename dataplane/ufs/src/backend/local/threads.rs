//! Threads for file systems that may hang.
//!
//! A call into a file system that has stopped answering, such as a hard NFS mount whose server is
//! gone, holds its thread until the server is back; nothing can end it. The threads are those of the
//! process: its own disks and every other store need them, too. So the calls of one store, and those of all,
//! are bounded, and callers wait for them only for some time.

use crate::error::{Error, Result};
use forebay_types::Code;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use std::{
    cell::Cell,
    collections::BTreeMap,
    future::Future,
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit},
    task::{JoinError, spawn_blocking},
    time::timeout,
};

/// Calls of one store at a time.
const PER_STORE: usize = 32;
/// Calls of all stores of the process at a time: half of the threads that tokio has for such work.
static PER_PROCESS: Semaphore = Semaphore::const_new(256);
/// How long a file system may take to answer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The threads of one store; clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Threads {
    store: Arc<Semaphore>,
    process: Option<&'static Semaphore>,
    timeout: Duration,
}

/// The right to hold a thread.
pub(crate) struct Permit {
    _store: OwnedSemaphorePermit,
    _process: Option<SemaphorePermit<'static>>,
}

thread_local! {
/// Whether this thread is in [`Threads::run`].
static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Drops a value on a thread of its store, because closing or removing a file can hang, too.
pub(crate) struct Held<T: Send + 'static> {
    value: Option<T>,
    threads: Threads,
}

impl<T: Send> Deref for Held<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("only drop takes it")
    }
}

impl<T: Send> DerefMut for Held<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("only drop takes it")
    }
}

impl<T: Send> Drop for Held<T> {
    fn drop(&mut self) {
        if !MAY_BLOCK.get()
            && let Ok(runtime) = Handle::try_current()
        {
            let (value, threads) = (self.value.take(), self.threads.clone());
            runtime.spawn(async move {
                let permit = threads.turn().await;
                spawn_blocking(move || drop((value, permit)));
            });
        }
    }
}

impl Threads {
    pub(crate) fn new() -> Threads {
        Threads {
            store: Arc::new(Semaphore::new(PER_STORE)),
            process: Some(&PER_PROCESS),
            timeout: TIMEOUT,
        }
    }

    /// All stores of a claim share the threads of one, so a claim that hangs takes none from the others. A CacheCluster has
    /// at most eight claims, which bounds the sum.
    pub(crate) fn of_claim(path: &Path) -> Threads {
        static CLAIMS: Mutex<BTreeMap<PathBuf, Threads>> = Mutex::new(BTreeMap::new());
        CLAIMS
            .lock()
            .entry(path.to_owned())
            .or_insert_with(|| Threads {
                process: None,
                ..Threads::new()
            })
            .clone()
    }

    /// Waits for a free thread. It is free again when the permit is dropped, on that thread.
    pub(crate) async fn permit(&self) -> Result<Permit> {
        self.in_time(self.turn()).await?
    }

    pub(crate) fn hold<T: Send>(&self, value: T) -> Held<T> {
        Held {
            value: Some(value),
            threads: self.clone(),
        }
    }

    async fn turn(&self) -> Result<Permit> {
        let store = self.store.clone().acquire_owned().await;
        Ok(Permit {
            _store: store.map_err(|_| closed())?,
            _process: OptionFuture::from(self.process.map(Semaphore::acquire))
                .await
                .transpose()
                .map_err(|_| closed())?,
        })
    }

    /// Runs `work`, and waits for it as long as a file system may take to answer.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.permit().await?;
        let working = spawn_blocking(move || {
            let _permit = permit;
            MAY_BLOCK.set(true);
            let result = work();
            MAY_BLOCK.set(false);
            result
        });
        self.in_time(working).await?.map_err(ended_early)?
    }

    /// What `answer` resolves to, unless that takes longer than a file system may.
    pub(crate) async fn in_time<T>(&self, answer: impl Future<Output = T>) -> Result<T> {
        timeout(self.timeout, answer).await.map_err(|_| {
            let seconds = self.timeout.as_secs();
            let text =
                format!("the file system has not responded for {seconds} s: check its server");
            Error::new(Code::Timeout, text)
        })
    }
}

/// The error for work that was not finished, because it panicked or the process stops.
pub(crate) fn ended_early(error: JoinError) -> Error {
    Error::caused(Code::Internal, "file work ended early", error)
}

fn closed() -> Error {
    Error::new(Code::Internal, "the threads for file work are closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc, thread};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    #[tokio::test]
    async fn what_a_caller_gives_up_is_not_closed_on_its_thread() {
        struct File(UnboundedSender<thread::ThreadId>);
        impl Drop for File {
            fn drop(&mut self) {
                self.0.send(thread::current().id()).unwrap();
            }
        }
        let (report, mut closed) = unbounded_channel();
        drop(Threads::new().hold(File(report)));
        assert_ne!(closed.recv().await.unwrap(), thread::current().id());
    }

    #[tokio::test]
    async fn a_store_that_hangs_holds_its_store_threads_only_and_its_callers_get_an_error() {
        let impatient = || Threads {
            timeout: Duration::from_millis(300),
            ..Threads::new()
        };
        let (sick, well) = (impatient(), Threads::new());
        let hangs: Vec<_> = (0..2 * PER_STORE)
            .map(|_| {
                let (free, wait) = mpsc::channel::<()>();
                let sick = sick.clone();
                let call = async move { sick.run(move || Ok(wait.recv().is_ok())).await };
                (free, tokio::spawn(call))
            })
            .collect();
        while sick.store.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(well.run(|| Ok(7)).await.unwrap(), 7);
        assert_eq!(sick.store.available_permits(), 0);
        let mut frees = Vec::new();
        for (free, call) in hangs {
            assert_eq!(call.await.unwrap().unwrap_err().code(), Code::Timeout);
            frees.push(free);
        }
        assert_eq!(sick.run(|| Ok(7)).await.unwrap_err().code(), Code::Timeout);
        drop(frees);
        let again = Threads {
            timeout: TIMEOUT,
            ..sick
        };
        assert_eq!(again.run(|| Ok(7)).await.unwrap(), 7);
    }
}
