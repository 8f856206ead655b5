//! Streams a directory to a client, and reads ahead by one portion.
//!
//! The first portion is small, to be fast, and the next ones grow. Files that were created concurrently are
//! neighbours by name but not by inode; the more of them are read together, the closer they are in the inode
//! table.

use super::millis;
use forebay_meta::Tagged;
use forebay_namespace::{
    error::{Error, Result},
    listing::Setting,
    tree::{DIR_BATCH, Namespace},
};
use forebay_proto::v1;
use forebay_types::{Attr, Code, Ino, Name, Tag, strict::Scope};
use std::{time::Duration, vec};
use tokio::{
    sync::OwnedSemaphorePermit,
    task::{JoinHandle, spawn_blocking},
};
use tonic::Status;

const FIRST: usize = 256;

const GROWTH: usize = 4;

/// Most entries of a portion. Only a few listings may have this many in memory.
const LARGE: usize = 131_072;

type Entries = Vec<(Name, Tagged)>;

pub(super) struct Listing {
    namespace: Namespace,
    dir: Ino,
    /// Entries that the client wants and that are not being read yet.
    left: u64,
    lease: Duration,
    setting: Setting,
    scope: Scope,
    /// See [`v1::ReadDirResponse::index`].
    pub(super) index: u64,
    /// The directory and its parent, for the first message.
    first: Option<(Attr, Ino)>,
    portion: usize,
    /// Present if the portions may be large.
    large: Option<OwnedSemaphorePermit>,
    ready: vec::IntoIter<(Name, Tagged)>,
    /// The next portion, and how many entries were requested.
    ahead: Option<(usize, JoinHandle<forebay_meta::Result<Entries>>)>,
}

impl Listing {
    /// Starts a listing of at most `limit` names after `after`.
    pub(super) async fn open(
        namespace: &Namespace,
        request: &v1::ReadDirRequest,
        after: Option<Name>,
        limit: Option<u64>,
    ) -> Result<Listing> {
        let dir = Ino(request.ino);
        let (attr, parent, lease) = if let Some(walker) = request.strict_walker() {
            namespace.open_dir_strictly(dir, walker).await?
        } else {
            namespace.open_dir(dir).await?
        };
        let mut setting = namespace.setting(dir)?;
        setting.has_tags &= request.with_tags;
        let mut listing = Listing {
            setting,
            scope: namespace.scope(dir)?,
            index: 0,
            namespace: namespace.clone(),
            dir,
            left: limit.unwrap_or(u64::MAX),
            lease,
            first: Some((attr, parent)),
            portion: FIRST,
            large: None,
            ready: Vec::new().into_iter(),
            ahead: None,
        };
        // A client that has the listing only wants it revalidated, and a read would wake another thread.
        if !(request.strictly && limit == Some(1)) {
            listing.read_ahead(after);
        }
        Ok(listing)
    }

    /// `None` after the last message.
    pub(super) async fn next(
        mut self,
    ) -> std::result::Result<Option<(v1::ReadDirResponse, Listing)>, Status> {
        if self.ready.as_slice().is_empty()
            && let Some((asked, reading)) = self.ahead.take()
        {
            let stopping = |_| Error::new(Code::Unavailable, "the master is stopping");
            let entries = reading.await.map_err(stopping)?.map_err(Error::from)?;
            // A short portion is the last one.
            if entries.len() == asked {
                self.read_ahead(entries.last().map(|(name, _)| name.clone()));
            }
            if self
                .namespace
                .has_named_marker(self.dir, entries.iter().map(|(name, _)| name))?
            {
                self.lease = Duration::ZERO;
            }
            self.ready = entries.into_iter();
        }
        let first = self.first.take();
        if self.ready.as_slice().is_empty() && first.is_none() {
            return Ok(None);
        }
        let entry = |(name, (attr, tag)): (Name, Tagged)| v1::DirEntry {
            name: name.into_bytes(),
            attr: Some(attr.into()),
            file: None,
            tag: Tag::number(tag),
        };
        let response = v1::ReadDirResponse {
            entries: self.ready.by_ref().take(DIR_BATCH).map(entry).collect(),
            lease_ms: millis(self.lease),
            mount: self.setting.mount.0,
            is_in_memory: self.setting.is_in_memory,
            settings: self.setting.digest,
            scope: v1::StrictScope::from(self.scope).into(),
            index: self.index,
            directory: first.map(|(attr, _)| attr.into()),
            parent: first.map_or(0, |(_, parent)| parent.0),
        };
        Ok(Some((response, self)))
    }

    /// Starts to read the next portion, if the client wants more.
    fn read_ahead(&mut self, after: Option<Name>) {
        let limit = self.left.min(self.portion as u64) as usize;
        if limit == 0 {
            return;
        }
        self.left -= limit as u64;
        let namespace = self.namespace.clone();
        let dir = self.dir;
        let setting = self.setting;
        let reading = spawn_blocking(move || {
            if setting.has_tags {
                return namespace.read_tagged(dir, after.as_ref(), limit, setting.mount);
            }
            Ok(namespace
                .meta()
                .read_dir(dir, after.as_ref(), limit)?
                .into_iter()
                .map(|(name, attr)| (name, (attr, None)))
                .collect())
        });
        self.ahead = Some((limit, reading));
        self.grow();
    }

    fn grow(&mut self) {
        let wanted = (self.portion * GROWTH).min(LARGE);
        if wanted > DIR_BATCH && self.large.is_none() {
            self.large = self.namespace.large_listing();
        }
        self.portion = match self.large {
            Some(_) => wanted,
            None => wanted.min(DIR_BATCH),
        };
    }
}
