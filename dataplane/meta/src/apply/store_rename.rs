//! Follows a rename that the under store has made (decision 19).

use super::{
    rename::{move_content, move_directory},
    txn::{Fault, Txn},
};
use crate::{
    outcome::Reply,
    table::rename::{Moved, StoreRename},
};

pub(super) fn apply(txn: &mut Txn, rename: &StoreRename) -> Result<Reply, Fault> {
    let inner = |ino| txn.state.counters.inner(ino);
    let from = (inner(rename.from.0), &rename.from.1);
    let to = (inner(rename.to.0), &rename.to.1);
    match &rename.moved {
        Moved::File(content) => move_content(txn, rename.ino, from, to, content),
        Moved::Directory(_) => move_directory(txn, from, to),
    }
}
