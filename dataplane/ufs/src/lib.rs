//! Under stores: the remote systems that own the data.
//!
//! All of them are used through the trait [`UnderStore`] and pass one conformance suite. Keys are raw
//! bytes, exactly as the store has them; keys that cannot be file names are not an error here, the
//! caller deals with them. Stores that can be changed have a [`StoreWriter`]. No credential is ever
//! logged.
//!
//! Each under store is a folder of `backend/`, and its declaration is a file of the crate
//! `forebay-ufs-spec`. `docs/internals/contributing.md` lists the steps to add one.

mod access;
mod address_filter;
mod backend;
pub mod conformance;
mod counter;
mod description;
mod descriptor;
mod directory;
mod environment;
mod error;
pub mod events;
mod http;
mod identity;
mod location;
pub mod memory;
mod meter;
mod object;
pub mod on_disk;
mod open;
mod options;
mod retry;
mod same_bytes;
mod under_store;
mod union;
mod writer;

pub use backend::{
    hub::commit_of,
    local::{LocalStore, is_of_directory, is_touched},
};
pub use description::{Description, Detail};
pub use directory::{Copied, MAX_RENAMED, copy_object, earlier_copy, is_marker, rename_directory};
pub use error::{Error, Result};
pub use events::ChangeSource;
pub use identity::StoreId;
pub use meter::Meter;
pub use open::{UnderStores, generation, open, settings_digest, sync_timeout};
pub use same_bytes::has_same_bytes;
pub use under_store::{Body, Depth, KeyRange, ListPage, Object, PageQuery, Requests, UnderStore};
pub use union::{SecondariesInUse, Union, create_parent, secondary_id};
pub use writer::{
    Capabilities, ChangedAccess, Checksum, Completed, Content, CopySource, Deletion, LargePart,
    Leftovers, Limits, ListedPart, ListedUpload, NewDirectory, NewObject, PART_SIZE, PROBE_PREFIX,
    Part, PartContent, Precondition, PropertiesFrom, Property, Relation, StoreWriter, Upload,
    writer_for_gateway, writer_of,
};
