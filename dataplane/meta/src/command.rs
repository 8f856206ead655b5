//! The commands of the journal. The journal stores them, so variants are only ever appended, each with a new
//! feature level, and neither the fields nor the effect of a released one change.

use crate::{
    WarmupPosition, legacy,
    table::{
        daily::DailyUsage,
        freeze::FrozenList,
        lock::LockCommand,
        outbox::OutboxStep,
        policy::Share,
        relocation::Relocate,
        rename::{RenameStep, StoreRename},
        roster::KnownWorker,
        warmup::{Following, WarmupEnd, WarmupSpec},
    },
};
use bytes::Bytes;
use forebay_types::{
    Access, AccessPolicy, Details, Fingerprint, Ino, Level, MountId, MountSpec, Name, Op,
    RequestId, ScratchContent, SetAttr, SigningKey, WorkerId, object::Packed,
};
use serde::{Deserialize, Serialize};

/// An entry of the journal: commands that take effect together. More than one only if all are small
/// ([`Command::is_small`]). Encoded with postcard, without the index.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub index: u64,
    /// Not empty.
    pub proposals: Vec<Proposal>,
}

/// A command with everything that its outcome depends on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proposal {
    /// Nanoseconds since the Unix epoch, from the proposing leader. Time in the state does not run
    /// backwards when the clocks of leaders differ by less than a minute.
    pub now_ns: i64,
    /// The client's request, for exactly-once; `None` for the masters' own work.
    pub request: Option<RequestId>,
    pub command: Command,
}

impl Proposal {
    /// The proposals in an entry of the journal.
    pub fn decode_all(entry: &[u8]) -> Result<Vec<Proposal>, impl std::error::Error + use<>> {
        // Bytes that are left over belong to another format.
        postcard::from_bytes_exact(entry)
    }
}

/// What is to be changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Gives the cluster its identity. Only the first one counts.
    InitCluster {
        /// A UUID.
        cluster: String,
    },
    /// Opens a session.
    OpenSession {
        /// For diagnostics.
        client: String,
    },
    /// Removes sessions that were not used since then.
    ExpireSessions {
        /// Nanoseconds since the Unix epoch.
        unused_since_ns: i64,
    },
    /// Mounts an under store, and creates missing directories on its path. A mount with the same path and URI
    /// gets the new options and policy; one with another URI is replaced. Scratch mounts neither replace others
    /// nor are replaced, because their files exist nowhere else: `AlreadyExists`.
    Mount {
        spec: MountSpec,
        /// Whether it comes from the configuration of the masters, or was requested.
        configured: bool,
    },
    /// Removes a mount with everything below it.
    Unmount { mount: MountId },
    /// Updates entries of a directory to what its under store has. An entry with the same kind and fingerprint
    /// stays; one with another fingerprint gets a new inode, and the old one becomes an orphan. Mount points
    /// stay.
    UpsertEntries {
        parent: Ino,
        /// At most a few thousand.
        entries: Vec<UfsEntry>,
    },
    /// Removes names of a directory with everything below them, except mount points.
    RemoveEntries { parent: Ino, names: Vec<Name> },
    /// Records that a listing of the directory was complete.
    FinishSync {
        dir: Ino,
        /// When the listing started, nanoseconds since the Unix epoch.
        started_ns: i64,
        /// Entries that were not updated before, as in `UpsertEntries`.
        entries: Vec<UfsEntry>,
    },
    /// Replaces the recorded problems of a directory.
    RecordProblems {
        mount: MountId,
        /// The key prefix of the directory.
        prefix: Bytes,
        problems: Vec<Problem>,
    },
    /// Pins or unpins an inode; a directory stands for everything below it.
    SetPin { ino: Ino, pinned: bool },
    /// Deletes up to `limit` rows of inodes that became orphans before the given time.
    Reap {
        /// Nanoseconds since the Unix epoch.
        before_ns: i64,
        limit: u32,
    },
    /// A client's operation. Refused with `ReadOnly` except in scratch mounts and in those with `write=through`.
    Op(Op),
    /// Starts a run of a warm-up in place of an earlier one with that name. Does nothing if `run` is the latest
    /// one already.
    StartWarmup {
        name: String,
        /// Identifies the run.
        run: String,
        spec: WarmupSpec,
    },
    /// Records the end of a run.
    EndWarmup {
        name: String,
        /// Ignored unless it is the current run.
        run: String,
        end: WarmupEnd,
    },
    /// Removes a warm-up. One that may hold pins is only marked, until they are released.
    RemoveWarmup { name: String, pins_released: bool },
    /// Records which file system holds the data of a mount.
    SetFileSystem {
        mount: MountId,
        /// The identity that the under store reports.
        id: String,
    },
    /// Keeps an inode at least until the given time even if it becomes an orphan, because clients know it by
    /// its number.
    Keep {
        ino: Ino,
        /// Nanoseconds since the Unix epoch.
        until_ns: i64,
    },
    /// The result of a comparison that began when the commands up to `index` were applied: names that clients
    /// have changed since are left out.
    AsOf { index: u64, command: Box<Command> },
    /// Forgets which names clients have changed up to `index`, because no comparison is under way that began
    /// before.
    ForgetChanges { index: u64 },
    /// A client's operation that the under store has made. It takes effect also if a comparison has found the
    /// result first.
    Made {
        op: Op,
        /// For a `Rename`: the inode that it moves, and what the under store has under the new name.
        moved: Option<(Ino, Fingerprint)>,
    },
    /// Replaces the limits, and the policies of the nodes in `changes`. An empty one removes its node.
    UpdatePolicy {
        changes: AccessPolicy,
        /// Only the first one counts.
        signing_key: SigningKey,
    },
    /// Gives an inode that a comparison has found the details of the file that it continues.
    SetDetails { ino: Ino, details: Details },
    /// Forgets contents of scratch files that their worker has deleted.
    ForgetContents { contents: Vec<ScratchContent> },
    /// Renames a directory of an under store in the tree. All inodes stay, and the leader moves the objects.
    BeginRename {
        /// The old parent and name.
        from: (Ino, Name),
        /// The new ones. An empty directory is replaced.
        to: (Ino, Name),
        /// The under store has renamed the directory already, and kept all fingerprints.
        is_switched: bool,
    },
    /// Records the progress of such a rename.
    AdvanceRename { dir: Ino, step: RenameStep },
    /// Raises the feature level of the cluster. It never falls.
    RaiseLevel { level: Level },
    /// A legacy command in a migrated journal. Never proposed.
    Legacy(Box<legacy::Change>),
    /// Makes the current run of a warm-up follow new files, or cancels that for good.
    FollowWarmup { name: String, following: Following },
    /// A client's rename that the under store has made. Unlike with `Made`, all inodes stay.
    Renamed(StoreRename),
    /// Changes locks or claims of names.
    Lock(LockCommand),
    /// As `Mount`, but the mount at the path keeps its inodes if its primary store is one of the new ones.
    SetStores { spec: MountSpec, configured: bool },
    /// Records a step in the move of an object to the other store of its mount.
    Relocate(Box<Relocate>),
    /// Deletes such records.
    ForgetRelocations { mount: MountId, keys: Vec<Bytes> },
    /// Adds to the usage of mounts.
    AddUsage(Vec<DailyUsage>),
    /// Records that a request to delete a moved object is under way, or that it no longer is.
    Deletion {
        mount: MountId,
        key: Bytes,
        is_pending: bool,
    },
    /// Starts the first [era](crate::Era) of a new cluster.
    StartEra {
        /// A random number.
        chance: u64,
    },
    /// Lets workers give up the scratch contents and dirty files that earlier eras have left without a name or mount.
    ReleaseLost,
    /// Records the headers that the under store has of a file, if that still has this content and modification time.
    Describe {
        place: (Ino, Name),
        version: Box<(Fingerprint, i64)>,
        headers: Packed,
    },
    /// Records how far the current run of a warm-up has come.
    AdvanceWarmup {
        name: String,
        run: String,
        position: Box<WarmupPosition>,
    },
    /// As `Mount`, and from now on each directory of the mount keeps its next listing.
    Freeze { spec: MountSpec, configured: bool },
    /// Records that all directories are frozen, unless another freeze has replaced that of this index.
    FinishFreeze {
        mount: MountId,
        index: u64,
        list: Box<FrozenList>,
    },
    /// Records that the store no longer has the version of a file in a frozen directory.
    ReportChanged { dir: Ino, name: Name },
    /// As `StartWarmup`, for the files that are named in the file at the absolute path `list`.
    StartListedWarmup {
        name: String,
        run: String,
        spec: Box<WarmupSpec>,
        list: Bytes,
    },
    /// Gives a scratch file a copy of its content that another worker holds. The original becomes garbage, or the copy if
    /// the file no longer has the original.
    MoveContent {
        ino: Ino,
        original: ScratchContent,
        copy: ScratchContent,
    },
    /// Records the mode and owner that the under store reports for the top directory of a mount.
    SetTopAccess { mount: MountId, access: Access },
    /// An [`Op::SetAttr`] whose mode and owner the under store has got.
    ChangedAccess {
        ino: Ino,
        set: SetAttr,
        /// What the store reports now.
        stored: Option<Access>,
        /// The new fingerprint of the unchanged content of a file.
        content: Option<Box<Fingerprint>>,
    },
    /// A client's operation that the under store has not made. The outbox gets what the store then lacks.
    Ahead {
        op: Op,
        /// For a `Publish`: the inode that it continues, or 0.
        base: Ino,
        /// For a `Rename`: the name is that of a directory, with a limited number of names below.
        moves_directory: bool,
        /// For a `Remove`: nobody has read the file, so its version does not matter.
        is_unread: bool,
    },
    /// Records a step in sending a row of the outbox.
    Outbox {
        mount: MountId,
        key: Bytes,
        step: OutboxStep,
    },
    /// Records or removes the shares of tenants in mounts with claims, by path.
    CountShares(Vec<(String, Option<Share>)>),
    /// Records or forgets workers that should run.
    ChangeRoster(Vec<(WorkerId, Option<KnownWorker>)>),
}

impl Command {
    /// Whether it reads and writes single rows only, and checks everything before it writes. Such commands can share an
    /// entry of the journal and a write to the store.
    pub fn is_small(&self) -> bool {
        match self {
            Command::Op(_)
            | Command::Outbox { .. }
            | Command::Made { .. }
            | Command::ChangedAccess { .. }
            | Command::SetDetails { .. }
            | Command::Deletion { .. }
            | Command::Describe { .. }
            | Command::Relocate(_) => true,
            Command::Ahead {
                moves_directory, ..
            } => !moves_directory,
            Command::Renamed(rename) => rename.is_of_file(),
            Command::Legacy(change) => change.successor().is_small(),
            _ => false,
        }
    }

    /// The feature level that every master must know before it is proposed. A master stops at a command that it does
    /// not know.
    pub fn level(&self) -> Level {
        // No wildcard: a new command must name a level that no release has.
        match self {
            Command::Ahead { .. }
            | Command::Outbox { .. }
            | Command::CountShares(_)
            | Command::ChangeRoster(_) => Level::OUTBOX,
            Command::SetTopAccess { .. } | Command::ChangedAccess { .. } => Level::STORED_ACCESS,
            Command::UpsertEntries { entries, .. } | Command::FinishSync { entries, .. }
                if entries.iter().any(|entry| entry.kind.access().is_some()) =>
            {
                Level::STORED_ACCESS
            }
            Command::StartListedWarmup { .. }
            | Command::MoveContent { .. }
            | Command::StartEra { .. }
            | Command::Describe { .. }
            | Command::ReleaseLost
            | Command::Freeze { .. }
            | Command::FinishFreeze { .. }
            | Command::ReportChanged { .. }
            | Command::AdvanceWarmup { .. }
            | Command::Legacy(_)
            | Command::FollowWarmup { .. }
            | Command::Lock(_)
            | Command::AddUsage(_)
            | Command::SetStores { .. }
            | Command::Relocate(_)
            | Command::ForgetRelocations { .. }
            | Command::Deletion { .. }
            | Command::Renamed(_)
            | Command::InitCluster { .. }
            | Command::OpenSession { .. }
            | Command::ExpireSessions { .. }
            | Command::Mount { .. }
            | Command::Unmount { .. }
            | Command::UpsertEntries { .. }
            | Command::RemoveEntries { .. }
            | Command::FinishSync { .. }
            | Command::RecordProblems { .. }
            | Command::SetPin { .. }
            | Command::Reap { .. }
            | Command::StartWarmup { .. }
            | Command::EndWarmup { .. }
            | Command::RemoveWarmup { .. }
            | Command::SetFileSystem { .. }
            | Command::Keep { .. }
            | Command::ForgetChanges { .. }
            | Command::UpdatePolicy { .. }
            | Command::SetDetails { .. }
            | Command::ForgetContents { .. }
            | Command::BeginRename { .. }
            | Command::AdvanceRename { .. } => Level::FLOOR,
            Command::Op(op) | Command::Made { op, .. } => op.level(),
            Command::AsOf { command, .. } => command.level(),
            Command::RaiseLevel { level } => *level,
        }
    }

    /// Drops what a comparison has found and a cluster at this level cannot record.
    pub fn limit_to(&mut self, level: Level) {
        match self {
            _ if level >= Level::STORED_ACCESS => {}
            Command::AsOf { command, .. } => command.limit_to(level),
            Command::UpsertEntries { entries, .. } | Command::FinishSync { entries, .. } => {
                for entry in entries {
                    let (UfsKind::File { access, .. } | UfsKind::Directory { access, .. }) =
                        &mut entry.kind;
                    *access = None;
                }
            }
            _ => {}
        }
    }
}

/// A name in the under store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UfsEntry {
    /// The last segment of the key.
    pub name: Name,
    pub kind: UfsKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredUfsKind", into = "StoredUfsKind")]
pub enum UfsKind {
    /// A key.
    File {
        fingerprint: Fingerprint,
        /// The modification time to show.
        mtime_ns: i64,
        /// `None`: the store reports no mode and owner.
        access: Option<Access>,
    },
    /// A common prefix.
    Directory {
        /// Of the folder marker or the directory, if known; else 0.
        mtime_ns: i64,
        access: Option<Access>,
    },
}

impl UfsKind {
    pub fn access(&self) -> Option<Access> {
        let (UfsKind::File { access, .. } | UfsKind::Directory { access, .. }) = self;
        *access
    }
}

/// A [`UfsKind`] in the journal. The variants with a mode and owner need [`Level::STORED_ACCESS`].
#[derive(Serialize, Deserialize)]
enum StoredUfsKind {
    File {
        fingerprint: Fingerprint,
        mtime_ns: i64,
    },
    Directory {
        mtime_ns: i64,
    },
    OwnedFile(Fingerprint, i64, Access),
    OwnedDirectory(i64, Access),
}

impl From<UfsKind> for StoredUfsKind {
    fn from(kind: UfsKind) -> StoredUfsKind {
        match kind {
            UfsKind::File {
                fingerprint,
                mtime_ns,
                access,
            } => match access {
                Some(access) => StoredUfsKind::OwnedFile(fingerprint, mtime_ns, access),
                None => StoredUfsKind::File {
                    fingerprint,
                    mtime_ns,
                },
            },
            UfsKind::Directory { mtime_ns, access } => match access {
                Some(access) => StoredUfsKind::OwnedDirectory(mtime_ns, access),
                None => StoredUfsKind::Directory { mtime_ns },
            },
        }
    }
}

impl From<StoredUfsKind> for UfsKind {
    fn from(stored: StoredUfsKind) -> UfsKind {
        let file = |fingerprint, mtime_ns, access| UfsKind::File {
            fingerprint,
            mtime_ns,
            access,
        };
        let directory = |mtime_ns, access| UfsKind::Directory { mtime_ns, access };
        match stored {
            StoredUfsKind::File {
                fingerprint,
                mtime_ns,
            } => file(fingerprint, mtime_ns, None),
            StoredUfsKind::OwnedFile(fingerprint, mtime_ns, access) => {
                file(fingerprint, mtime_ns, Some(access))
            }
            StoredUfsKind::Directory { mtime_ns } => directory(mtime_ns, None),
            StoredUfsKind::OwnedDirectory(mtime_ns, access) => directory(mtime_ns, Some(access)),
        }
    }
}

/// A key that a file system cannot show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Relative to the mount.
    pub key: Bytes,
    pub reason: ProblemReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProblemReason {
    /// The key holds `//` or begins with `/`.
    EmptySegment,
    /// A segment is `.` or `..`.
    DotSegment,
    /// A segment is longer than 255 bytes.
    NameTooLong,
    /// A segment holds NUL.
    BadByte,
    /// A directory of the same name is shown instead.
    HiddenByDirectory,
    /// A key that ends in `/` but has content.
    FolderMarkerWithContent,
    /// The name is a mount point.
    HiddenByMount,
    /// The store no longer has the version that was frozen.
    Changed,
}
