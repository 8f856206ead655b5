//! One file that is written, from its first `open` until the under store has it. The [volume](crate::volume) explains its
//! states and locks, and decides when which step is taken.

mod attributes;
mod changes;
mod commit;
mod content;
mod context;
mod directory_times;
mod dirty;
mod disk;
mod file;
mod file_locks;
mod guard;
mod handing;
mod held;
mod name_index;
mod names;
mod persist;
mod progress;
mod room;
mod snapshot;
mod space;
mod spool;
mod stray;
mod streaming;
mod table;
mod twin;
mod users;

pub(crate) use commit::Steps;
pub(crate) use context::{Claim, Context};
pub use context::{DraftId, Observer, Place};
pub(crate) use directory_times::DirectoryTimes;
pub use dirty::Durability;
pub use disk::now_ns;
pub(crate) use disk::stopping;
pub(crate) use file::Draft;
pub(crate) use file_locks::{FileLocks, LOCAL, Step, guards_memory, nameless};
pub(crate) use guard::{Changing, Turn, Turns, in_turns};
pub(crate) use held::{Held, HeldFile, lost_lock};
pub(crate) use progress::{Answerer, Save};
pub use snapshot::{DirtySnapshot, Snapshot};
pub(crate) use spool::Spool;
pub(crate) use table::Drafts;
pub(crate) use twin::RecentContents;
pub(crate) use users::Role;
