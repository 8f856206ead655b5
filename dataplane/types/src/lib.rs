//! The vocabulary that every Forebay crate shares: identities, names, attributes, pages, tiers,
//! mounts, operations and error codes.
//!
//! It holds no I/O, no clock, no randomness and no policy: only values, their invariants, and
//! their textual forms.

pub mod address;
pub mod attr;
pub mod bitmap;
pub mod caching;
pub mod claims;
pub mod content;
pub mod credential;
pub mod duration;
pub mod error;
pub mod escape;
pub mod file;
mod globs;
pub mod id;
pub mod input;
mod key;
pub mod level;
pub mod lock;
pub mod mount;
pub mod mount_option;
pub mod moving;
pub mod name;
pub mod object;
pub mod op;
pub mod page;
pub mod path_list;
pub mod policy;
pub mod principal;
pub mod proof;
pub mod quota;
mod ranges;
pub mod scratch;
pub mod size;
pub mod strict;
pub mod text;
pub mod tier;
pub mod xattr;

pub use address::{Address, Addresses};
pub use attr::{Attr, Details, FileKind, Special};
pub use bitmap::PageBitmap;
pub use claims::{Claim, Claims};
pub use content::ContentId;
pub use credential::{Credentials, Sealed, SealedId};
pub use error::Code;
pub use file::{FileId, FileRef, Fingerprint};
pub use globs::{LiveFiles, Markers};
pub use id::{ContentVersion, Ino, MountId, SessionId, WorkerId};
pub use key::KeyForm;
pub use level::Level;
pub use lock::{
    Conflict, Lock, LockFamily, LockKind, LockRange, LockSessionId, LockSet, LockedFile,
};
pub use mount::{MountAccess, MountSpec, ShownMount, SyncPolicy};
pub use moving::{MovePolicy, Side};
pub use name::{Name, NameError};
pub use op::{Access, AccessChange, Op, RequestId, SetAttr};
pub use page::{PAGE_SIZE, PageIndex};
pub use policy::{AccessPolicy, Limits, NodePolicy, SigningKey, TenantLimits, Ticket};
pub use principal::Principal;
pub use proof::{Proof, Tag};
pub use quota::Quotas;
pub use ranges::Ranges;
pub use scratch::{SCRATCH_PREFIX, ScratchContent};
pub use size::ByteSize;
pub use tier::{Media, Medium};
pub use xattr::{XattrChange, XattrError, Xattrs};
