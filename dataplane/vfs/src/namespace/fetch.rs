//! Questions to the masters. Answers are cached unless a change has overtaken them.

use super::{
    listing::{Leased, Listing},
    view::View,
};
use forebay_client::{Error, Result, Voter};
use forebay_proto::v1;
use forebay_types::{Attr, Code, FileRef, Ino, Name};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The longest lease on the attributes of a file that the caller knows only by the number of the file that it replaced.
const REPLACED: Duration = Duration::from_secs(1);

/// The answer to a lookup.
#[derive(Clone)]
pub(super) struct LookedUp {
    pub(super) found: Leased<Option<Attr>>,
    /// The name is strict, so the answer has no lease.
    pub(super) is_strict: bool,
}

/// The answer to a lookup in a directory that was not known.
#[derive(Clone)]
pub(super) struct FirstLookup {
    pub(super) name: Name,
    pub(super) found: Result<LookedUp>,
    /// The directory, if it is small.
    pub(super) listing: Option<Leased<Arc<Listing>>>,
}

impl View {
    pub(super) async fn fetch_lookup(
        self: Arc<Self>,
        parent: Ino,
        name: Name,
        mark: u64,
        strictly: bool,
    ) -> Result<LookedUp> {
        let asked = Instant::now();
        let answer = self.ask_lookup(parent, &name, false, strictly).await?;
        Ok(self.put_lookup((parent, &name), &answer, mark, asked))
    }

    /// Fetches a name, and the whole directory with its files if it is small.
    pub(super) async fn fetch_first_lookup(
        self: Arc<Self>,
        parent: Ino,
        name: Name,
        mark: u64,
        strictly: bool,
    ) -> FirstLookup {
        let asked = Instant::now();
        let (found, listing) = match self.ask_lookup(parent, &name, true, strictly).await {
            Ok(mut answer) => {
                let directory = answer.directory.take();
                let found = self.put_lookup((parent, &name), &answer, mark, asked);
                let listing = directory.and_then(|whole| self.put_whole(*whole, mark, asked));
                (Ok(found), listing)
            }
            Err(error) => (Err(error), None),
        };
        if listing.is_none() {
            self.cache.with_misses(parent, |it| it.is_large = true);
        }
        FirstLookup {
            name,
            found,
            listing,
        }
    }

    async fn ask_lookup(
        &self,
        parent: Ino,
        name: &Name,
        whole: bool,
        strictly: bool,
    ) -> Result<v1::LookupResponse> {
        let ask = |master: Voter| {
            let request = v1::LookupRequest {
                parent: parent.0,
                name: name.clone().into_bytes(),
                whole,
                strictly,
            };
            async move { master.calls().lookup(request).await }
        };
        self.master.ask("lookup", ask).await
    }

    fn put_lookup(
        &self,
        entry: (Ino, &Name),
        answer: &v1::LookupResponse,
        mark: u64,
        asked: Instant,
    ) -> LookedUp {
        let attr = answer.attr.map(Attr::from);
        let is_strict = answer.is_strict;
        let valid = if is_strict {
            self.cache.put_strict(mark, entry, attr, asked);
            Duration::ZERO
        } else {
            let lease = Duration::from_millis(answer.lease_ms);
            self.cache.put_lookup(mark, entry, attr, lease, asked)
        };
        let found = Leased { value: attr, valid }.since(asked);
        LookedUp { found, is_strict }
    }

    /// Keeps a file reference; returns what is kept.
    pub(super) fn put_file(
        &self,
        file: FileRef,
        dir: Option<Ino>,
        mark: u64,
        asked: Instant,
    ) -> FileRef {
        let file = file.compact();
        self.cache.put_file(mark, file.clone(), dir, asked);
        file
    }

    pub(super) async fn fetch_attr(self: Arc<Self>, ino: Ino, mark: u64) -> Result<Leased<Attr>> {
        let ask = |master: Voter| async move {
            let request = v1::GetAttrRequest { ino: ino.0 };
            master.calls().get_attr(request).await
        };
        let now = Instant::now();
        let answer = self.master.ask("getattr", ask).await?;
        let attr = Attr::from(answer.attr.ok_or_else(|| self.incomplete("getattr"))?);
        let mut lease = Duration::from_millis(answer.lease_ms);
        if attr.ino != ino {
            // The file was replaced, and these are the attributes of the one that has its name now. Changes
            // of that one are not reported under the former number.
            self.cache.forget_file(ino);
            lease = lease.min(REPLACED);
        }
        let valid = self.cache.put_attr(mark, attr, lease, now);
        Ok(Leased { value: attr, valid }.since(now))
    }

    pub(super) async fn fetch_file(
        self: Arc<Self>,
        ino: Ino,
        already_open: bool,
        mark: u64,
    ) -> Result<FileRef> {
        if let Some(file) = Box::pin(self.fetch_neighbours(ino, mark)).await {
            return Ok(file);
        }
        match self.ask_file(ino, already_open, mark).await {
            // Replaced: its name leads to another file now.
            Err(error) if error.code == Code::Stale => {
                let successor = self.clone().fetch_attr(ino, mark).await?.value.ino;
                if successor == ino {
                    return Err(error);
                }
                self.ask_file(successor, already_open, mark).await
            }
            asked => asked,
        }
    }

    async fn ask_file(&self, ino: Ino, already_open: bool, mark: u64) -> Result<FileRef> {
        let ask = |master: Voter| async move {
            let request = v1::OpenFileRequest {
                ino: ino.0,
                open: already_open,
                ..v1::OpenFileRequest::default()
            };
            master.calls().open_file(request).await
        };
        let now = Instant::now();
        let answer = self.master.ask("open", ask).await?;
        let file = FileRef::try_from(answer).map_err(|_| self.incomplete("open"))?;
        Ok(self.put_file(file, None, mark, now))
    }

    /// Where a file may be written. `Renaming`: that is about to change.
    pub(super) async fn fetch_key(
        &self,
        what: &str,
        request: v1::OpenFileRequest,
    ) -> Result<FileRef> {
        let ask = || {
            let calls = self.master.calls();
            let request = request.clone();
            async move { calls.open_file(request).await }
        };
        let answer = self.master.retrying(what, ask).await?;
        FileRef::try_from(answer).map_err(|_| self.incomplete(what))
    }

    pub(super) fn incomplete(&self, what: &str) -> Error {
        let master = self.master.address();
        Error::new(
            Code::Internal,
            format!("{what} at {master}: the answer is incomplete"),
        )
    }
}
