//! Every change that the leader makes to an under store, and what each one locks. Pure.

use super::claim::Claim;
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_meta::Reply;
use forebay_proto::v1::{LocalPut, Seen};
use forebay_types::{
    Attr, Code, FileRef, Fingerprint, Ino, MountId, Name, Op, RequestId, Side,
    object::{Headers, Packed, Receipt},
};
use forebay_ufs::{Completed, Description, Object, Part, Precondition, Property, Upload};
use std::ops::Range;

/// A directory, and a name in it.
pub(super) type Place<'a> = (Ino, &'a Name);
/// A mount, and a key in its store.
pub(super) type Key<'a> = (MountId, &'a [u8]);

/// What a client says about an operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// It was sent before, possibly to an earlier leader.
    pub is_repeated: bool,
    /// Of a publication: an index that the journal had reached before the upload began.
    pub since: u64,
    /// A holder of write leases that has seen to its own files.
    pub holder: u64,
    /// Of the publication of a live file: an inode with whose content it starts.
    pub extends: Option<Ino>,
    /// Of the publication of a held file: the inode that it continues, or 0.
    pub base: u64,
    /// What it has read under the name that the operation takes from a file.
    pub seen: Option<Seen>,
    /// What it has read of the file that a rename moves.
    pub seen_source: Option<Seen>,
}

/// A change for [`WriteThrough::submit`](super::WriteThrough::submit).
pub enum Intent<'a> {
    /// The operation of a client. It takes effect once for each request, and goes on if its caller gives up.
    Request {
        id: RequestId,
        op: Op,
        origin: Origin,
    },
    /// An operation of a job. `since` is that of an [`Origin`].
    Op {
        op: Op,
        since: u64,
    },
    Publish(Publish<'a>),
    Remove(Remove<'a>),
    Copy(CopyTo<'a>),
    /// Applies an [`Op::Mkdir`] unless the directory exists. Without a marker, the store has it because of an object below.
    MakeDir {
        op: Op,
        has_marker: bool,
    },
    /// Keeps a directory in the store while it has no objects.
    KeepDir(Ino),
    /// Removes a directory that was found empty, although an upload into it may be under way.
    RemoveDir {
        place: Place<'a>,
        prefix: &'a [u8],
        mount: MountId,
    },
    /// Makes an object of the parts of a gateway's client.
    CompleteUpload {
        mount: MountId,
        upload: &'a Upload,
        parts: &'a [Part],
        condition: Option<&'a Precondition>,
    },
    SetProperty(Key<'a>, Property<'a>),
    /// A step of a move between the two stores of a mount.
    Relocate(MountId, Relocate<'a>),
}

/// Shows in the tree what a worker has uploaded.
#[expect(
    clippy::large_enum_variant,
    reason = "an intent has room for an operation anyway"
)]
pub enum Publish<'a> {
    /// An [`Op::Publish`] of a gateway. The reply has no attributes if a later upload has replaced this one.
    Object {
        op: Op,
        mount: MountId,
        /// The file that had the name before the upload; 0: none.
        before: Ino,
        since: u64,
        /// Those that its extended attributes lack, if all are known.
        headers: Option<Packed>,
    },
    /// Only checks a file that was uploaded in place of its FUSE host. A comparison then publishes it.
    Orphan {
        place: Place<'a>,
        key: Key<'a>,
        content: &'a Fingerprint,
    },
    /// Publishes a file with these attributes, if the store has that content under its name.
    IfStored {
        place: Place<'a>,
        attr: &'a Attr,
        content: &'a Fingerprint,
    },
}

pub enum Remove<'a> {
    /// Whichever version a file has, for a gateway.
    Name(Place<'a>),
    /// The version of a file that was copied.
    Copied(Place<'a>, &'a FileRef),
    /// An object whose key is no path.
    Object(&'a FileRef),
    /// A symbolic link in one store of a mount.
    Link(Key<'a>, Side),
}

/// Stores a copy. It has yet to be published.
pub enum CopyTo<'a> {
    /// A file of a volume. `uri`: that of the original's mount, if it is at the same service.
    File {
        original: &'a FileRef,
        uri: Option<&'a str>,
        to: Key<'a>,
        replaces: Option<Fingerprint>,
    },
    /// By the store, over whatever has the key. `Unsupported`: it cannot.
    Over {
        source: (&'a FileRef, &'a Description),
        to: Key<'a>,
        headers: &'a Headers,
    },
    /// By the store, from a range to a part of an upload.
    ToPart {
        source: (&'a FileRef, &'a Description),
        range: Range<u64>,
        mount: MountId,
        upload: &'a Upload,
        number: u32,
    },
    /// By a worker, which uploads a range as it would the body of a request.
    ByWorker {
        source: &'a FileRef,
        range: Range<u64>,
        to: LocalPut,
    },
}

/// Clusters that share two stores take turns in moving and changing their files (`docs/internals/writing.md`).
pub enum Relocate<'a> {
    /// Proves that sources may be deleted.
    Prove,
    /// Takes the turn. `Busy`: it is that of another cluster.
    Enter,
    /// Deletes the source of a copy from one of the stores.
    Release(Place<'a>, Side, &'a Object),
    /// Ends the turn early, unless a request may still arrive.
    Leave,
    /// Frees a secondary store that has no file of its own any more.
    Disown,
}

impl Intent<'_> {
    /// What has to be held while it is carried out.
    pub(super) fn claim(&self) -> Claim {
        let key = |(mount, key): Key<'_>| Claim::Key(mount, Bytes::copy_from_slice(key));
        match self {
            Intent::Op { op, .. }
            | Intent::MakeDir { op, .. }
            | Intent::Publish(Publish::Object { op, .. }) => Claim::of(op.clone()),
            Intent::Remove(Remove::Name(place) | Remove::Copied(place, _))
            | Intent::Relocate(_, Relocate::Release(place, ..)) => Claim::removal(*place),
            Intent::RemoveDir { place, .. } => Claim::of(removal_of_directory(*place)),
            Intent::Publish(Publish::IfStored { place, .. }) => Claim::Name(place.0, place.1.clone()),
            // A name in it keeps its removal out, but not the changes of its files.
            Intent::KeepDir(dir) => {
                Claim::Name(*dir, Name::new(Name::PROBE).expect("it is a name"))
            }
            // These cannot be repeated, so no deletion may overlap them.
            Intent::CompleteUpload { mount, upload, .. } => Claim::Key(*mount, upload.key.clone()),
            Intent::Copy(CopyTo::Over { to, .. })
            | Intent::Publish(Publish::Orphan { key: to, .. })
            | Intent::SetProperty(to, Property::Tags(_)) => key(*to),
            // A request takes its locks in a task of its own, and may have been answered before.
            Intent::Request { .. }
            // Like any upload, these are checked when they are published.
            | Intent::Copy(CopyTo::File { .. } | CopyTo::ToPart { .. } | CopyTo::ByWorker { .. })
            // The tree has nothing that these change.
            | Intent::Remove(Remove::Object(_) | Remove::Link(..))
            | Intent::SetProperty(_, Property::Mode(_))
            | Intent::Relocate(..) => Claim::Nothing,
        }
    }
}

pub(crate) fn removal_of_directory((parent, name): Place<'_>) -> Op {
    let name = name.clone();
    Op::RemoveDir { parent, name }
}

/// What has become of an intent.
#[derive(Debug)]
pub enum Outcome {
    /// The answer of the journal, or [`Reply::Done`] if the tree stays as it is.
    Committed(Reply),
    /// What a copy or a completed upload has stored. The headers of a copy are only those of its encryption.
    Stored(Completed),
}

impl Outcome {
    pub(super) const DONE: Outcome = Outcome::Committed(Reply::Done);

    pub fn reply(self) -> Reply {
        match self {
            Outcome::Committed(reply) => reply,
            Outcome::Stored(_) => Reply::Done,
        }
    }

    pub(crate) fn stored(self) -> Result<Completed> {
        match self {
            Outcome::Stored(stored) => Ok(stored),
            Outcome::Committed(_) => Err(Error::new(Code::Internal, "a copy without a version")),
        }
    }
}

impl From<Receipt> for Outcome {
    fn from(receipt: Receipt) -> Outcome {
        Outcome::Stored(Completed {
            version: receipt.content,
            headers: receipt.encryption,
        })
    }
}
