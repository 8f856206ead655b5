//! How raft's own structures become bytes: on the wire and in the journal. They are messages of
//! prost 0.11, which nothing outside this crate may see.

use prost_011::Message as _;
use raft::eraftpb::{
    ConfChangeTransition, ConfChangeType, ConfChangeV2, Entry, EntryType, HardState, Message,
    MessageType,
};

/// A structure that is stored or sent.
pub(crate) trait Wire: Sized {
    /// Its bytes.
    fn to_bytes(&self) -> Vec<u8>;

    /// Reads it back; the error says what is wrong with the bytes.
    fn from_bytes(bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>>;
}

macro_rules! wire {
    ($($name:ident: $is_known:expr,)*) => {$(
        impl Wire for $name {
            fn to_bytes(&self) -> Vec<u8> {
                self.encode_to_vec()
            }

            fn from_bytes(bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
                let is_known: fn(&$name) -> bool = $is_known;
                let known = Some($name::decode(bytes)?).filter(is_known);
                Ok(known.ok_or("it has an unknown type")?)
            }
        }
    )*};
}

// The accessors of the library panic on a number that is no variant of its enum.
wire! {
    ConfChangeV2: |change| ConfChangeTransition::is_valid(change.transition)
        && change.changes.iter().all(|one| ConfChangeType::is_valid(one.change_type)),
    Entry: |entry| EntryType::is_valid(entry.entry_type),
    HardState: |_| true,
    Message: |message| MessageType::is_valid(message.msg_type)
        && message.entries.iter().all(|entry| EntryType::is_valid(entry.entry_type)),
}
