//! A content that is written once, from start to end. Nobody sees it before its commit, which goes through to the under
//! store whatever the mode of the mount.

use super::{objects::Key, remote::Remote, shared::Volume};
use crate::draft::{Spool, Steps, now_ns};
use forebay_client::{DraftRecord, Error, Result, Upload, session::Author};
use forebay_proto::v1::KeyEntry;
use forebay_types::{Code, FileId, Ino, object::Receipt};

/// Nothing is stored if it is dropped.
pub(super) struct Whole {
    volume: Volume,
    way: Way,
    size: u64,
}

enum Way {
    /// In place of the version in the record, whose properties it keeps.
    Name(Box<DraftRecord>, Remote),
    /// As an object or a part: the last writer wins.
    Key(Box<Key>, Spool),
}

pub(super) fn in_order() -> Error {
    Error::new(
        Code::Unsupported,
        "this file is written once, from start to end",
    )
}

impl Whole {
    /// `near`: the file whose home worker gets the content.
    pub(super) async fn by_name(
        volume: &Volume,
        record: DraftRecord,
        near: FileId,
    ) -> Result<Whole> {
        let to = Upload {
            mount: record.mount,
            key: record.key.clone(),
            replaces: record.stored.clone(),
            is_streamed: false,
            is_exclusive: false,
            edits: None,
            access: record.access_change(record.stored.is_none()),
        };
        let way = Way::Name(Box::new(record), Remote::start(volume, to, near).await?);
        Ok(Whole {
            volume: volume.clone(),
            way,
            size: 0,
        })
    }

    /// Its size is known, and counts towards the quotas already.
    pub(super) async fn by_key(volume: &Volume, key: Key) -> Result<Whole> {
        let spool = Spool::create(&volume.context, key.mount()).await?;
        Ok(Whole {
            volume: volume.clone(),
            way: Way::Key(Box::new(key), spool),
            size: 0,
        })
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) async fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let size = self.size + bytes.len() as u64;
        match &mut self.way {
            Way::Name(record, remote) => {
                let growth =
                    size.saturating_sub(record.stored.as_ref().map_or(0, |stored| stored.size));
                self.volume
                    .quotas
                    .admit((record.mount, &record.key), size, growth)
                    .await?;
                remote.append(bytes).await?;
            }
            Way::Key(key, spool) => {
                spool.append(&self.volume.context, bytes).await?;
                key.announce(&spool.file, size).await;
            }
        }
        self.size = size;
        Ok(())
    }

    /// Returns what a key has got. It continues when the caller gives up.
    pub(super) async fn commit(self) -> Result<Option<KeyEntry>> {
        let context = self.volume.context.clone();
        let committed = tokio::spawn(async move { context.commit(self).await }).await;
        committed.map_err(|_| Error::new(Code::Unavailable, "this process is stopping"))?
    }
}

impl Steps for Whole {
    type Published = Option<KeyEntry>;

    async fn upload(&mut self) -> Result<Receipt> {
        match &mut self.way {
            Way::Name(_, remote) => Ok(remote.upload().await?.into()),
            Way::Key(key, spool) => key.upload(spool.file.clone()).await,
        }
    }

    async fn publish(&mut self, stored: Receipt, since: u64) -> Result<Option<KeyEntry>> {
        match &mut self.way {
            Way::Name(record, _) => {
                let attr = &mut record.attr;
                let now = now_ns();
                (attr.mtime_ns, attr.ctime_ns, attr.atime_ns) = (now, now, now);
                let publish = record.publication(stored.content, record.stored.clone())?;
                self.volume
                    .namespace()
                    .apply_as(
                        publish,
                        Author {
                            since,
                            ..Author::default()
                        },
                        &|| Ok(()),
                    )
                    .await?;
                Ok(None)
            }
            Way::Key(key, spool) => {
                let entry = KeyEntry {
                    size: self.size,
                    ..key.publish(stored).await?
                };
                if entry.ino != 0 && entry.size > 0 {
                    self.volume
                        .context
                        .adopt(spool.file.clone(), Ino(entry.ino))
                        .await;
                }
                Ok(Some(entry))
            }
        }
    }
}
