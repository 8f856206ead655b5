//! The tiered page store: one sparse file per inode and content version on a tier, a page bitmap in
//! memory, and an index row with the CRC32C of each page. Of columnar files, pages may be partial.
//!
//! It neither fetches data (the worker's fills write here) nor serves a network. Decisions (which
//! tier, what to evict, what to move) are pure functions in `policy`, `tier::admission` and
//! `tier::watermark`; [`Store`] executes them.
//!
//! Invariants: a page is in the bitmap only if all its bytes are written and its row is in the
//! index; a leased file is neither moved, unlinked nor punched; bytes of two content versions are
//! never in one file; an open file loses no bytes, with or without a lease (`tier::exclusive`).
//!
//! Nothing is ever flushed. After each start all pages count as unverified, and their checksums are
//! compared before first use ([`Store::verify`]). So a crash, even of the machine, costs pages and
//! never yields a wrong byte.

mod account;
mod adopt;
mod bounds;
mod budget;
mod config;
mod error;
mod file;
mod index;
mod maintenance;
mod only_copy;
pub mod policy;
mod proof;
mod rules;
mod status;
mod store;
mod survey;
mod table;
mod tenant;
mod tier;

pub use account::{HomeRule, Share, ShareBytes};
pub use config::{PolicyKind, StoreConfig, TierConfig};
pub use error::Error;
pub use file::{CachedFile, lease::Lease, writer::PageWriter};
pub use index::ScrubMark;
pub use only_copy::{
    dirty::{DirtyFile, DirtyFiles},
    scratch::ScratchFiles,
    unsent::{Unsent, UnsentFiles},
};
pub use rules::RankRule;
pub use status::{Bound, Counters, TierStatus};
pub use store::Store;
pub use survey::Summary;
pub use tenant::{TenantConfig, TenantStatus};
pub use tier::layout;
