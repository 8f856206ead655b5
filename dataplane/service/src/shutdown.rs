//! Orderly shutdown: every background task belongs to one [`Shutdown`].

use std::future::Future;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Owns background tasks: signals them to stop, and waits for them.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    token: CancellationToken,
    tasks: TaskTracker,
}

impl Shutdown {
    pub fn new() -> Shutdown {
        Shutdown::default()
    }

    /// Runs `task` until it ends or shutdown begins. In the latter case it is dropped at its next
    /// await.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let token = self.token.clone();
        // Tokio moves a task several times, and many are large.
        let task = Box::pin(task);
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Runs `task`, which watches the token and ends by itself.
    pub fn spawn_graceful<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        self.tasks.spawn(task(self.token.clone()));
    }

    /// The signal as a token, for libraries that take one.
    pub fn token(&self) -> CancellationToken {
        self.token.clone()
    }

    /// Resolves when shutdown begins.
    pub async fn begun(&self) {
        self.token.cancelled().await;
    }

    pub fn has_begun(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Begins shutdown without waiting for the tasks.
    pub fn begin(&self) {
        self.token.cancel();
    }

    /// A part of the process that can be shut down separately, and is shut down with the whole.
    /// Waiting for the whole includes the tasks of the part.
    #[must_use]
    pub fn part(&self) -> Shutdown {
        Shutdown {
            token: self.token.child_token(),
            tasks: self.tasks.clone(),
        }
    }

    /// Begins shutdown and waits for every task.
    pub async fn finish(&self) {
        self.token.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_part_ends_before_the_whole_or_with_it() {
        let whole = Shutdown::new();
        let (first, second) = (whole.part(), whole.part());
        for part in [&first, &second] {
            part.spawn(std::future::pending());
        }
        first.begin();
        assert!(first.has_begun() && !whole.has_begun() && !second.has_begun());
        whole.finish().await;
        assert!(second.has_begun());
    }
}
