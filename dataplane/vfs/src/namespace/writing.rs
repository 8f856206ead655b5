//! What writers ask of the leader.

use super::{Namespace, change_log::MetadataChange};
use forebay_client::{
    Error, Result,
    call::after_renames,
    session::{Author, Permit},
};
use forebay_proto::v1::{self, LeaseRequest};
use forebay_types::{Attr, Code, FileRef, Ino, Name, Op};
use std::time::{Duration, Instant};

impl Namespace {
    /// Where the under store gets a new file of a directory. `AlreadyExists`: the name is taken.
    pub async fn new_file(&self, dir: Ino, name: &Name) -> Result<FileRef> {
        after_renames(|| self.try_new_file(dir, name, None)).await
    }

    /// Where the under store gets a new file of a directory, with a write lease. `Renaming`: the key is about to
    /// change.
    pub(crate) async fn try_new_file(
        &self,
        dir: Ino,
        name: &Name,
        lease: Option<LeaseRequest>,
    ) -> Result<FileRef> {
        let request = v1::OpenFileRequest {
            lease,
            ino: dir.0,
            new_name: name.clone().into_bytes(),
            ..v1::OpenFileRequest::default()
        };
        let file = self.view.fetch_key("create", request).await;
        if file
            .as_ref()
            .is_err_and(|error| error.code == Code::AlreadyExists)
        {
            // The caller looks it up next, and the master's message may be slower.
            self.view
                .cache
                .invalidate(&[MetadataChange::Entry(dir, name.clone())]);
        }
        file
    }

    /// Where the under store has a file that the caller will overwrite. Never from the cache, because the rename of
    /// a directory changes keys. `Stale`: it was replaced.
    pub async fn file_to_write(&self, ino: Ino, seen: Option<v1::Seen>) -> Result<FileRef> {
        after_renames(|| self.try_file_to_write(ino, None, seen)).await
    }

    /// As [`Namespace::try_new_file`].
    pub(crate) async fn try_file_to_write(
        &self,
        ino: Ino,
        lease: Option<LeaseRequest>,
        seen: Option<v1::Seen>,
    ) -> Result<FileRef> {
        let request = v1::OpenFileRequest {
            lease,
            ino: ino.0,
            write: true,
            seen,
            ..v1::OpenFileRequest::default()
        };
        self.view.fetch_key("open for writing", request).await
    }

    /// A file with the key of its name, which is not where its bytes are while the outbox has it.
    pub(crate) async fn file_at_its_key(&self, ino: Ino) -> Result<FileRef> {
        let request = v1::OpenFileRequest {
            ino: ino.0,
            write: true,
            open: true,
            ..v1::OpenFileRequest::default()
        };
        self.view.fetch_key("find a key", request).await
    }

    /// Waits until the under store has followed the renames of a directory, and of those above and below it.
    pub async fn await_renames(&self, dir: Ino) -> Result<()> {
        self.await_store(dir, None).await
    }

    /// Waits until the under store has what the tree has below a directory, or under one of its names. `Unavailable`: a
    /// request has failed for a reason that may pass.
    pub async fn flush(&self, dir: Ino, name: Option<&Name>) -> Result<()> {
        let flush = v1::Flush {
            name: name.cloned().map_or_default(Name::into_bytes),
            ..v1::Flush::default()
        };
        self.await_flush(dir, flush).await
    }

    /// As [`Namespace::flush`], but only for the mounts whose calls do not wait for their stores.
    pub async fn flush_write_back(&self, dir: Ino) -> Result<()> {
        let flush = v1::Flush {
            is_of_write_back: true,
            ..v1::Flush::default()
        };
        self.await_flush(dir, flush).await
    }

    async fn await_flush(&self, dir: Ino, mut flush: v1::Flush) -> Result<()> {
        let master = &self.view.master;
        let ask = || {
            let calls = master.calls();
            async move { calls.catch_up(v1::CatchUpRequest::default()).await }
        };
        flush.index = master.retrying("flush", ask).await?.applied;
        self.await_store(dir, Some(flush))
            .await
            .map_err(|error| match error.code {
                Code::Unconfirmed => Error::new(Code::Unavailable, error.message),
                _ => error,
            })
    }

    async fn await_store(&self, dir: Ino, flush: Option<v1::Flush>) -> Result<()> {
        let master = &self.view.master;
        let ask = || {
            let calls = master.calls();
            let flush = flush.clone();
            async move {
                calls
                    .renames(v1::RenamesRequest { ino: dir.0, flush })
                    .await
            }
        };
        after_renames(|| master.retrying("renames", ask)).await
    }

    /// Reports a change of this session like that of another, for a front end that has not made it name by name.
    pub fn report_change(&self, dir: Ino, name: Name) {
        self.view.pass_on(MetadataChange::Entry(dir, name), false);
    }

    /// Applies an operation; returns the attributes of what it has created or changed.
    pub async fn apply(&self, op: Op) -> Result<Option<Attr>> {
        self.apply_as(op, Author::default(), &|| Ok(())).await
    }

    pub(crate) async fn apply_as(
        &self,
        op: Op,
        author: Author,
        permit: Permit<'_>,
    ) -> Result<Option<Attr>> {
        let none = || Error::new(Code::Unsupported, "operations need a session");
        let session = self.session.as_ref().ok_or_else(none)?;
        let changes = MetadataChange::by(&op);
        let published = match &op {
            Op::Publish { parent, name, .. } => Some((*parent, name.clone())),
            _ => None,
        };
        let is_publish = published.is_some();
        let is_rename = matches!(op, Op::Rename { .. });
        let cache = &self.view.cache;
        let mark = cache.mark();
        let asked = Instant::now();
        if let Op::Remove { parent, .. } = op {
            cache.unfold(parent, asked);
        }
        let applied = session.apply_with_directory(op, author, permit).await;
        if let Ok(v1::Applied {
            directory: Some(directory),
            named,
            index,
            ..
        }) = applied
        {
            cache.invalidate_up_to(&changes, index);
            for (entry, answer) in [(None, Some(directory)), (published, named)] {
                if let Some(v1::GetAttrResponse {
                    attr: Some(attr),
                    lease_ms: ms @ 1..,
                }) = answer
                {
                    let until = asked + Duration::from_millis(ms);
                    cache.put_applied((mark, index), entry, attr.into(), until);
                }
            }
        } else {
            // Also after an error, because it may have taken effect.
            cache.invalidate(&changes);
        }
        if is_publish {
            // The master delays its report of a new file to the session that has published it.
            for change in changes {
                self.view.pass_on(change, applied.is_ok());
            }
        }
        let applied = applied?;
        if let Some(Ok(file)) = applied.file.map(FileRef::try_from) {
            self.view.put_file(file, None, mark, asked);
        }
        let attr = applied.attr.map(Attr::from);
        if let Some(attr) = attr.filter(|_| is_rename) {
            // It has another key now.
            self.distrust(attr.ino);
        }
        if applied.rekeyed > 0 && self.is_watched {
            // Only the master knows which files are below a renamed directory.
            self.view.reach(applied.rekeyed).await;
        }
        Ok(attr)
    }

    /// An index that the journal has reached.
    pub(crate) fn index(&self) -> u64 {
        self.view.progress.reported()
    }
}
