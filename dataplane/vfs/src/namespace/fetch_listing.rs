//! Gets listings from the masters: whole, or only a new lease.

use super::{
    Leased, Listing,
    cache::Trust,
    listing::{names::Names, spill::Spill},
    view::View,
};
use forebay_ahead::directories::lookups::BATCH;
use forebay_client::{Error, Result, Voter};
use forebay_proto::v1::{ReadDirRequest, ReadDirResponse};
use forebay_types::{Code, FileRef, Ino, MountId, Name, Tag, strict::Walker};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

type Fetched = Leased<Arc<Listing>>;

/// Shorter listings are not worth a file.
const MIN_SPILLED: usize = 4_096;

/// After this time, only the one reference is asked for.
const NEIGHBOURS_TIMEOUT: Duration = Duration::from_secs(1);

/// A listing that is being received.
struct Parts {
    /// The first message without its entries, and with the shortest lease of all.
    head: Option<ReadDirResponse>,
    names: Names,
    spill: Option<Result<Spill>>,
}

impl Parts {
    fn add(&mut self, mut message: ReadDirResponse) {
        for entry in std::mem::take(&mut message.entries) {
            // A name that Linux cannot show never gets this far; the master keeps it out.
            if let (Ok(name), Some(attr)) = (Name::new(entry.name), entry.attr) {
                self.names.push(&name, attr.into(), Tag::new(entry.tag));
            }
        }
        let lease_ms = message.lease_ms;
        let head = self.head.get_or_insert(message);
        head.lease_ms = head.lease_ms.min(lease_ms);
    }

    /// Keeps the listings within their memory.
    async fn settle(&mut self, view: &View) -> Result<()> {
        let fits = view.cache.listings.admit(&mut self.names, Instant::now());
        if !fits
            && self.spill.is_none()
            && self.names.len() >= MIN_SPILLED
            && let Some(head) = &self.head
        {
            self.spill = Some(
                view.spills
                    .create(MountId(head.mount), !head.is_in_memory)
                    .await,
            );
        }
        if let Some(Ok(spill)) = &mut self.spill
            && let Err(error) = self.names.spill(spill).await
        {
            self.spill = Some(Err(error));
        }
        if self.names.len() <= BATCH || !view.cache.listings.is_exhausted() {
            return Ok(());
        }
        let why = match &self.spill {
            Some(Err(error)) => &error.message,
            _ => "the open directories take all of it",
        };
        Err(Error::new(
            Code::NoSpace,
            format!(
                "no memory for a listing of {} names or more ({why}): give the FUSE host more",
                self.names.len()
            ),
        ))
    }
}

impl View {
    fn parts(&self) -> Parts {
        Parts {
            head: None,
            names: self.cache.listings.begin(),
            spill: None,
        }
    }

    /// `None` if the master has sent no listing.
    fn put(&self, parts: Parts, mark: u64, asked: Instant) -> Option<Fetched> {
        let head = parts.head?;
        let scope = head.scope().into();
        let mut listing = Listing::of(
            head.directory?.into(),
            Ino(head.parent),
            head.settings,
            parts.names,
        );
        listing.scope = scope;
        Some(
            self.cache
                .put_listing(mark, listing, Duration::from_millis(head.lease_ms), asked)
                .since(asked),
        )
    }

    /// Keeps a directory with its files.
    pub(super) fn put_whole(
        &self,
        mut whole: ReadDirResponse,
        mark: u64,
        asked: Instant,
    ) -> Option<Fetched> {
        self.put_files(&mut whole, mark, asked);
        let mut parts = self.parts();
        parts.add(whole);
        self.put(parts, mark, asked)
    }

    fn put_files(&self, message: &mut ReadDirResponse, mark: u64, asked: Instant) {
        let dir = message.directory.as_ref().map(|dir| Ino(dir.ino));
        for entry in &mut message.entries {
            if let Some(Ok(file)) = entry.file.take().map(FileRef::try_from) {
                self.put_file(file, dir, mark, asked);
            }
        }
    }

    /// The reference of a file together with those next to it, if that pays.
    pub(super) async fn fetch_neighbours(&self, ino: Ino, mark: u64) -> Option<FileRef> {
        let asked = Instant::now();
        let (dir, after) = self.cache.missed_file(ino, asked)?;
        let request = &ReadDirRequest {
            ino: dir.0,
            after,
            limit: BATCH as u64,
            with_files: true,
            ..ReadDirRequest::default()
        };
        let ask =
            |master: Voter| async move { master.read_dir(request.clone()).await?.message().await };
        self.put_files(
            &mut tokio::time::timeout(NEIGHBOURS_TIMEOUT, self.master.ask("open", ask))
                .await
                .ok()?
                .ok()??,
            mark,
            asked,
        );
        self.cache.file(ino, Trust::Leased(asked))
    }

    /// With a `walker`, a strict directory is listed in the store for that process.
    pub(super) async fn fetch_listing(
        self: Arc<Self>,
        dir: Ino,
        mark: u64,
        walker: Option<Walker>,
    ) -> Result<Fetched> {
        let renewed = self.renew(dir, false, mark).await?;
        if let Some(renewed) = renewed.filter(|it| walker.is_none() || !it.value.is_strict()) {
            return Ok(renewed);
        }
        let asked = Instant::now();
        self.put(self.collect(dir, None, walker).await?, mark, asked)
            .ok_or_else(|| self.incomplete("readdir"))
    }

    /// The listing of a directory with many lookups; `None` if it is too long, or takes many requests to the under store.
    pub(super) async fn prefetch(self: Arc<Self>, dir: Ino, mark: u64) -> Result<Option<Fetched>> {
        if let Some(renewed) = self.renew(dir, true, mark).await? {
            return Ok(Some(renewed));
        }
        let asked = Instant::now();
        let Some(limit) = self.cache.prefetch_limit(dir, asked) else {
            return Ok(None);
        };
        // A listing cut at the limit must not be taken for a whole one.
        let parts = self.collect(dir, Some(limit as u64 + 1), None).await?;
        let names = parts.names.len();
        let fetched = (names <= limit)
            .then(|| self.put(parts, mark, asked))
            .flatten();
        // A long directory that keeps changing is not worth it either.
        if fetched.as_ref().is_none_or(|it| it.valid.is_zero()) {
            self.cache.with_misses(dir, |it| it.wasted(limit, names));
        }
        Ok(fetched)
    }

    /// Gets a new lease for a listing. The `Watch` stream would have dropped it after a change, and the attributes of the
    /// directory show those that the leader finds just now.
    async fn renew(&self, dir: Ino, ahead: bool, mark: u64) -> Result<Option<Fetched>> {
        let asked = Instant::now();
        let Some((listing, is_in_use)) = self.cache.renewable(dir, asked) else {
            return Ok(None);
        };
        let request = ReadDirRequest {
            ino: dir.0,
            ahead,
            is_in_use,
            ..ReadDirRequest::default()
        };
        let answer = self.head(request).await;
        self.cache.listings.forget_hits(dir);
        let Some(head) = answer? else { return Ok(None) };
        if listing.scope != head.scope().into()
            || (
                head.directory.map(Into::into),
                Ino(head.parent),
                head.settings,
            ) != (Some(listing.directory), listing.parent, listing.settings)
        {
            self.cache.listings.remove(dir);
            return Ok(None);
        }
        let renewed = self.cache.put_listing(
            mark,
            Listing::clone(&listing),
            Duration::from_millis(head.lease_ms),
            asked,
        );
        Ok((!renewed.valid.is_zero()).then(|| renewed.since(asked)))
    }

    /// Has the leader list a strict directory in the store. Returns whether the `Watch` stream has already reported all that has
    /// changed.
    pub(super) async fn revalidate(&self, dir: Ino, walker: Walker) -> Result<bool> {
        let head = self.head(ReadDirRequest::strict(dir, walker)).await?;
        Ok(head.is_some_and(|head| (1..=self.progress.reported()).contains(&head.index)))
    }

    /// The leader's first message of a listing, with one entry at most.
    async fn head(&self, request: ReadDirRequest) -> Result<Option<ReadDirResponse>> {
        let ask = || {
            let mut metadata = self.master.metadata();
            let request = ReadDirRequest {
                limit: 1,
                ..request.clone()
            };
            async move {
                let mut stream = metadata.read_dir(request).await?.into_inner();
                let head = stream.message().await?;
                // Reading to the end spares a reset of the stream.
                stream.message().await.map(|_| head)
            }
        };
        self.master.retrying("readdir", ask).await
    }

    /// The listing of a directory. With a limit it is prefetched: up to that many entries, and only if the master can
    /// answer without many requests to the under store.
    async fn collect(&self, dir: Ino, limit: Option<u64>, walker: Option<Walker>) -> Result<Parts> {
        let request = &ReadDirRequest {
            ino: dir.0,
            limit: limit.unwrap_or(0),
            ahead: limit.is_some(),
            is_in_use: limit.is_some(),
            with_tags: true,
            ..walker.map_or_else(ReadDirRequest::default, |it| {
                ReadDirRequest::strict(dir, it)
            })
        };
        let ask = |master: Voter| async move {
            let mut stream = master.read_dir(request.clone()).await?;
            let mut parts = self.parts();
            while let Some(message) = stream.message().await? {
                parts.add(message);
                if let Err(error) = parts.settle(self).await {
                    return Ok(Err(error));
                }
            }
            Ok(Ok(parts))
        };
        self.master.ask("readdir", ask).await?
    }
}
