//! Sends the listings that are planned for a walk over new directories.

use super::{context::Context, listings::Listings};
use crate::error::{Result, blocking};
use forebay_ahead::directories::{
    Rule,
    first_walk::{Step, Walk},
};
use forebay_service::Shutdown;
use forebay_types::{FileKind, Ino};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

/// Entries of a directory among which subdirectories are looked for.
const LOOKED_AT: usize = 10_000;

#[derive(Clone)]
pub(super) struct Walks {
    context: Context,
    listings: Listings,
    walk: Arc<Mutex<Walk>>,
    shutdown: Shutdown,
}

impl Walks {
    pub(super) fn new(context: Context, listings: Listings, shutdown: &Shutdown) -> Walks {
        Walks {
            context,
            listings,
            walk: Arc::new(Mutex::new(Walk::new(Instant::now().into_std()))),
            shutdown: shutdown.clone(),
        }
    }

    /// A client has waited for the first listing of `dir`.
    pub(super) fn waited(&self, dir: Ino) {
        self.walk.lock().waited(Instant::now().into_std());
        let walks = self.clone();
        self.shutdown.spawn(async move {
            walks.descend(dir, true).await;
            walks.go_on();
        });
    }

    /// Plans the listings below a directory that was listed.
    async fn descend(&self, dir: Ino, may_recurse: bool) {
        match self.subdirectories(dir).await {
            Ok((_, unlisted)) if may_recurse && self.walk.lock().add_tree(dir, unlisted) => {}
            Ok((found, _)) => self.walk.lock().add(&found),
            Err(error) => tracing::debug!(%dir, %error, "cannot read a directory of a walk"),
        }
    }

    /// Starts the listings that are paid for.
    fn go_on(&self) {
        loop {
            let next = self.walk.lock().start_next();
            let Some(next) = next else { return };
            self.shutdown.spawn(self.clone().list(next));
        }
    }

    async fn list(self, step: Step) {
        let Step { dir, pages } = step;
        if pages == 1 {
            if self.context.is_unlisted(dir) {
                self.context.metrics.ahead.listed(dir, Rule::FirstWalk);
                // Failures are logged and remembered there.
                let _ = self.listings.load(dir).await;
            }
            self.descend(dir, true).await;
        } else if !matches!(
            self.listings.list_recursively(dir, pages as usize).await,
            Ok(true)
        ) {
            self.descend(dir, false).await;
        }
        self.walk.lock().finished(step);
        self.go_on();
    }

    /// Also returns how many of them were never listed.
    async fn subdirectories(&self, dir: Ino) -> Result<(Vec<Ino>, usize)> {
        let context = self.context.clone();
        blocking(move || {
            let entries = context.meta.read_dir(dir, None, LOOKED_AT)?.into_iter();
            let directories = entries.filter(|(_, attr)| attr.kind == FileKind::Directory);
            let found: Vec<_> = directories.map(|(_, attr)| attr.ino).collect();
            let unlisted = found
                .iter()
                .filter(|dir| context.is_unlisted(**dir))
                .count();
            Ok((found, unlisted))
        })
        .await?
    }
}
