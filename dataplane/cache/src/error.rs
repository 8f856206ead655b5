use forebay_types::{Code, FileId};
use std::path::PathBuf;

/// An error of the store. Readers never see it, because the caller uses another source.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No tier has room at the moment.
    #[error("no tier has room for {0} bytes")]
    NoSpace(u64),
    #[error("this node has no working tier of a medium that the mount may use (cache_media)")]
    NoTier,
    #[error("the worker has no memory for more files: unpin some, or give it more")]
    NoMemory,
    /// See [`Store::may_grow`](crate::Store::may_grow). Eviction would not help.
    #[error("file {0} would displace files that are used more")]
    Declined(FileId),
    #[error("tier {dir} failed")]
    Device {
        dir: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("page index failed")]
    Index(#[from] forebay_kv::Error),
    /// The configuration is invalid; the text says how to fix it.
    #[error("{0}")]
    Config(String),
    /// The file is being dropped or moved to another tier.
    #[error("cached file {0} is being dropped or moved, ask again later")]
    Busy(FileId),
    #[error("file {0} is not in the cache")]
    Unknown(FileId),
    #[error("write past the end of cached file {0}")]
    PastEnd(FileId),
    #[error("cannot pin file {0}: its tenant has reached the limit of pinned bytes")]
    PinLimit(FileId),
}

impl Error {
    pub fn code(&self) -> Code {
        match self {
            Error::NoSpace(_) | Error::NoTier | Error::NoMemory | Error::Declined(_) => {
                Code::NoSpace
            }
            Error::Device { .. } => Code::Unavailable,
            Error::Index(_) => Code::Corrupt,
            Error::Config(_) | Error::PastEnd(_) => Code::InvalidArgument,
            Error::PinLimit(_) => Code::QuotaExceeded,
            Error::Busy(_) => Code::Busy,
            Error::Unknown(_) => Code::NotFound,
        }
    }
}
