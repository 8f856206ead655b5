//! What is wrong, where, and what to do.

use forebay_types::text::shown;
use std::fmt;

/// The kinds of problems, the most serious first. Conditions and alerts show these names, so programs rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    NoLeader,
    NoWorkers,
    MastersDown,
    WorkersDown,
    TierFailed,
    MasterDiskFilling,
    MetadataLost,
    AccessDenied,
    StoreNotFound,
    StoreUnreachable,
    NoObjects,
    FreezeBroken,
    CallsHanging,
    UploadsFailing,
    UploadsLate,
    FilesLost,
    RenameFailing,
    LimitReached,
    MoveFailing,
    EventsFailing,
    EventsMissed,
    ConflictCopies,
    BackupLate,
    CorruptPages,
    FilesLimited,
}

impl Reason {
    /// Whether it only costs speed, and nothing has failed.
    pub fn is_notice(self) -> bool {
        self == Reason::FilesLimited
    }

    /// Whether the store of a mount cannot be read.
    pub fn is_of_store(self) -> bool {
        (Reason::AccessDenied..=Reason::NoObjects).contains(&self)
    }

    /// Whether the claims in a mount suffer from it, too.
    pub fn fails_claims(self) -> bool {
        self.is_of_store() || self == Reason::UploadsFailing
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// What has a problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    Cluster,
    Master(u64),
    /// By its name.
    Worker(String),
    /// By its path in the tree.
    Mount(String),
    /// By the path of its directory.
    Claim(String),
}

impl Object {
    /// Of a mount or a claim.
    pub fn path(&self) -> Option<&str> {
        match self {
            Object::Mount(path) | Object::Claim(path) => Some(path),
            Object::Cluster | Object::Master(_) | Object::Worker(_) => None,
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::Cluster => f.write_str("cluster"),
            Object::Master(id) => write!(f, "master {id}"),
            Object::Worker(name) => write!(f, "worker {}", shown(name.as_bytes())),
            Object::Mount(path) => write!(f, "mount {}", shown(path.as_bytes())),
            Object::Claim(path) => {
                let (namespace, name) = forebay_types::claims::owner_of(path);
                write!(f, "claim {namespace}/{name}")
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub reason: Reason,
    pub object: Object,
    /// One printable line, which names nothing of another tenant if `object` is a mount or a claim.
    pub cause: String,
    pub remedy: String,
}

impl Problem {
    pub(crate) fn new(
        reason: Reason,
        object: Object,
        cause: impl AsRef<str>,
        remedy: &str,
    ) -> Problem {
        // The error of a store may end with it.
        let cause = cause
            .as_ref()
            .trim_end_matches(remedy)
            .trim_end_matches([';', ':', ' ']);
        Problem {
            reason,
            object,
            cause: shown(cause.as_bytes()),
            remedy: shown(remedy.as_bytes()),
        }
    }

    /// Cause and remedy, for a place that shows the object.
    pub fn message(&self) -> String {
        format!("{}; {}", self.cause, self.remedy)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.object, self.message())
    }
}
