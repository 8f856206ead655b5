//! The requests to the worker of this node as messages.

use crate::{Changes, DraftRecord, Homes, Keep, Upload};
use forebay_proto::v1::{ByteRanges, LocalChanges, LocalHomes, LocalKeep, LocalUpload};
use forebay_types::{AccessChange, MountId, Ranges, WorkerId};

impl From<Upload> for LocalUpload {
    fn from(to: Upload) -> LocalUpload {
        LocalUpload {
            mount: to.mount.0,
            key: to.key,
            replaces: to.replaces.map(Into::into),
            is_streamed: to.is_streamed,
            is_exclusive: to.is_exclusive,
            edits: to.edits.as_ref().map(to_wire),
            mode: to.access.mode.map(Into::into),
            uid: to.access.uid,
            gid: to.access.gid,
            is_default_group: to.access.is_default_group,
        }
    }
}

impl From<LocalUpload> for Upload {
    fn from(upload: LocalUpload) -> Upload {
        Upload {
            mount: MountId(upload.mount),
            key: upload.key,
            replaces: upload.replaces.map(Into::into),
            is_streamed: upload.is_streamed,
            is_exclusive: upload.is_exclusive,
            edits: upload.edits.as_ref().map(from_wire),
            access: AccessChange {
                mode: upload.mode.map(|mode| (mode & 0o7777) as u16),
                uid: upload.uid,
                gid: upload.gid,
                is_default_group: upload.is_default_group,
            },
        }
    }
}

impl From<Keep> for LocalKeep {
    fn from(keep: Keep) -> LocalKeep {
        LocalKeep {
            file: Some(keep.record.into()),
            is_durable: keep.is_durable,
            is_modified: keep.is_modified,
            is_refused: keep.is_refused,
            changes: keep.changes.map(Into::into),
            edits: keep.edits.as_ref().map(to_wire),
            since_ns: keep.since_ns,
        }
    }
}

impl Keep {
    /// `None`: the record is invalid.
    pub fn read(keep: LocalKeep) -> Option<Keep> {
        Some(Keep {
            record: DraftRecord::read(keep.file?)?,
            is_durable: keep.is_durable,
            is_modified: keep.is_modified,
            is_refused: keep.is_refused,
            changes: keep.changes.map(Into::into),
            edits: keep.edits.as_ref().map(from_wire),
            since_ns: keep.since_ns,
        })
    }
}

impl From<Changes> for LocalChanges {
    fn from(
        Changes {
            series,
            number,
            ranges,
        }: Changes,
    ) -> LocalChanges {
        LocalChanges {
            series,
            number,
            ranges: Some(to_wire(&ranges)),
        }
    }
}

impl From<LocalChanges> for Changes {
    fn from(
        LocalChanges {
            series,
            number,
            ranges,
        }: LocalChanges,
    ) -> Changes {
        Changes {
            series,
            number,
            ranges: from_wire(&ranges.unwrap_or_default()),
        }
    }
}

impl From<Homes> for LocalHomes {
    fn from(homes: Homes) -> LocalHomes {
        LocalHomes {
            worker: homes.worker.0,
            zone: homes.zone,
            addresses: homes.addresses.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<LocalHomes> for Homes {
    type Error = String;

    fn try_from(homes: LocalHomes) -> Result<Homes, String> {
        let addresses = homes.addresses.iter().map(|address| address.parse());
        Ok(Homes {
            worker: WorkerId(homes.worker),
            zone: homes.zone,
            addresses: addresses.collect::<Result<_, _>>()?,
        })
    }
}

fn to_wire(ranges: &Ranges) -> ByteRanges {
    ByteRanges {
        bounds: ranges.all().flat_map(|it| [it.start, it.end]).collect(),
    }
}

fn from_wire(ranges: &ByteRanges) -> Ranges {
    ranges
        .bounds
        .as_chunks()
        .0
        .iter()
        .map(|[start, end]| *start..*end)
        .collect()
}
