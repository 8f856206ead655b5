//! The write path. A [`Volume`] is the tree as one front end sees it: what the masters know, and the files that it is
//! writing itself, its *drafts*. A draft is a file on a disk of this node, which [`Writer`]s change and [`Reader`]s read.
//!
//! # States
//!
//! ```text
//!                  write               sync, with write=back
//!    Published ───────────> Written ───────────────────────> Dirty
//!        ^                   │   │ sync fails                  │ close, or after 15 s
//!        │     sync, commit  │   └──> Refused ──> unsent       │
//!        │                   v            at the last close    │
//!        └────────────── Uploaded <────────────────────────────┘
//!           the masters
//! ```
//!
//! A write leads from any state back to `Written`. Apart from that, the local file has an owner: nobody while the draft is
//! *unfetched*, the draft, or the worker once it is *frozen*. Only the draft's own file is changed; otherwise it is copied
//! first. `draft/progress.rs` has both sets of transitions.
//!
//! A third state is the *tie* of a draft to its name: new, current, superseded, conflict copy or unlinked. A table in the same
//! file says what each call does in each of them.
//!
//! A name leads to its draft only while that has a writer or is dirty. The draft ends when it has neither, and no reader.
//!
//! # A commit
//!
//! 1. The worker uploads the file, on condition that the store still has the version from which the draft started.
//!    Otherwise the file gets a name beside that.
//! 2. The masters publish it as a new inode. If a deletion has hit the upload, they have it repeated.
//! 3. The cache adopts the local file, if the last writer has closed it.
//!
//! These are the steps of every [`Writer`], also of one that stores a whole file or object without a draft.
//!
//! In scratch, and with `write=back`, the worker holds the file instead of uploading it. The masters publish it on condition
//! that its name still has the version from which the draft started. Their outbox sees to the upload.
//!
//! # Changes
//!
//! A draft changes only within `Draft::change`, which then reports it to the [`Observer`](crate::Observer), and ends it if
//! nobody needs it any more. `draft/guard.rs` has the types that enforce this.
//!
//! # The order of waits
//!
//! Who holds something in this table waits only for what is below it.
//!
//! | | held while |
//! |---|---|
//! | the kernel's locks of directories, and its one lock of renames between them | a call of a program is under way |
//! | the lock of a name | it is renamed or removed, or its file is opened for writing |
//! | a lock owner, then a locked file | a request for a lock is handled, or the file is handed over |
//! | the opening of an id | a writer opens the file, or saves it at its end |
//! | a request for a write lease | a draft is on its way into the directory |
//! | the claim of a new directory | it is taken or given up, or a draft enters under it |
//! | `turn` of a draft | it is committed or copied, or its name changes |
//! | `changing` of its content | shared by writes, exclusive while the content must stand still |
//! | `reporting` | the worker learns of the dirty copy |
//! | the leader's locks of keys, and its fence | it changes the store and the tree |
//! | the rows of the outbox, which wait only for each other and for the store | the store lacks a change |
//! | the table of drafts, then the state of one, then its room or its users | fields are read or set |
//!
//! Turns have no fixed order, so `in_turns` takes several at once, or none.
//!
//! A *recall* goes against this order. A change of a directory waits at the leader until the volumes have stopped
//! publishing there. Their answer needs requests for leases and turns, but no lock of a kernel. The leader ends each recall
//! after five seconds, which frees the turns that it kept, and the caller asks again. It does the same with a wait for rows.
//! A request for a lock waits as long for another node to hand a file over, and hands its own over before that.
//!
//! `tests/writing` runs two volumes under these locks, and requires that every call returns.
//!
//! # Crashes
//!
//! Each step of a commit can be repeated: an upload that finds its own bytes in the store succeeds. If this process
//! ends, a successor continues from the [`Snapshot`](crate::Snapshot)s that the [`Observer`](crate::Observer) has written
//! down. Without a successor, the worker commits the dirty files, and other drafts are lost; nobody was promised more.

mod attributes;
mod descriptors;
mod files;
mod hand_over;
mod holder;
mod live;
mod locks;
mod names;
mod new_directories;
pub mod objects;
mod publishing;
mod quota;
mod reader;
mod recalls;
mod recovery;
mod remote;
mod rename;
mod shared;
mod strays;
mod ties;
mod under_locks;
mod whole;
mod writer;

pub use attributes::Target;
pub use files::{NewFile, Start};
pub use locks::{LockRequest, Lockable, Locked, Outdated};
pub use names::Entry;
pub use quota::Space;
pub use reader::Reader;
pub use shared::Volume;
pub use writer::Writer;
