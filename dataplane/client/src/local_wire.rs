//! The requests to the worker of this node as messages.

use crate::{Changes, Due, Homes, OwnedFile, Upload};
use forebay_proto::v1::{ByteRanges, LocalChanges, LocalDue, LocalHomes, LocalUpload, local_due};
use forebay_types::{AccessChange, ContentId, MountId, Ranges, WorkerId};

/// Bytes of a failure that are sent. A packet has room for one of each commit that can run at the same time.
const FAILURE: usize = 300;

impl From<Upload> for LocalUpload {
    fn from(to: Upload) -> LocalUpload {
        LocalUpload {
            mount: to.mount.0,
            key: to.key,
            replaces: to.replaces.map(Into::into),
            is_streamed: to.is_streamed,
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

impl From<Due> for LocalDue {
    fn from(ask: Due) -> LocalDue {
        let file = |file: OwnedFile| local_due::File {
            device: file.id.device,
            inode: file.id.inode,
            is_open: file.is_open,
            failure: file
                .failure
                .map(|why| why[..why.floor_char_boundary(FAILURE)].to_owned()),
        };
        LocalDue {
            files: ask.files.into_iter().map(file).collect(),
            most: ask.most as u32,
            is_urgent: ask.is_urgent,
        }
    }
}

impl From<LocalDue> for Due {
    fn from(ask: LocalDue) -> Due {
        let file = |file: local_due::File| OwnedFile {
            id: ContentId {
                device: file.device,
                inode: file.inode,
            },
            is_open: file.is_open,
            failure: file.failure,
        };
        Due {
            files: ask.files.into_iter().map(file).collect(),
            most: ask.most as usize,
            is_urgent: ask.is_urgent,
        }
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
