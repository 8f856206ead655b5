//! What an operation of a client means for an under store: the names that it concerns, and whether it was made before.

use crate::error::{Error, Result};
use forebay_meta::{Meta, Reply};
use forebay_types::{Attr, Code, Ino, Name, Op};

/// The name that an operation creates, moves or removes in the under store.
pub(super) fn subject(op: &Op) -> Option<(Ino, &Name)> {
    match op {
        Op::Mkdir { parent, name, .. }
        | Op::Link { parent, name, .. }
        | Op::Rename { parent, name, .. }
        | Op::Remove { parent, name }
        | Op::RemoveDir { parent, name } => Some((*parent, name)),
        Op::Create { .. }
        | Op::SetAttr { .. }
        | Op::SetXattr { .. }
        | Op::Exchange { .. }
        | Op::FormerPublish(..)
        | Op::Publish { .. } => None,
    }
}

/// The name that a rename or link gives, or that has got new content.
pub(super) fn target(op: &Op) -> Option<(Ino, &Name)> {
    match op {
        Op::Rename {
            new_parent: parent,
            new_name: name,
            ..
        }
        | Op::Link { parent, name, .. }
        | Op::Publish { parent, name, .. } => Some((*parent, name)),
        _ => None,
    }
}

/// The names that an operation locks.
pub(super) fn names(op: &Op) -> Vec<(Ino, &Name)> {
    subject(op).into_iter().chain(target(op)).collect()
}

/// The answer to a repeated operation that seems to have taken effect: the last leader has changed the under store, and
/// ended before the change was replicated. A comparison has found it since.
pub(super) fn made_before(meta: &Meta, op: &Op) -> Result<Option<Reply>> {
    let find = |parent, name| meta.lookup(parent, name);
    let may_be_copy = |old: &Attr, new: &Attr| (old.kind, old.size) == (new.kind, new.size);
    Ok(match op {
        Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
            let found = find(*parent, name)?;
            found.is_none().then_some(Reply::Done)
        }
        Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } => match (find(*parent, name)?, find(*new_parent, new_name)?) {
            // A writer that is told that the name is taken commits the same again under the next one.
            (Some(old), Some(new)) if *no_replace && may_be_copy(&old, &new) => {
                let text = format!(
                    "'{new_name}' exists, and may be the copy that an earlier attempt has made"
                );
                return Err(Error::new(Code::Unconfirmed, text));
            }
            (Some(_), _) => None,
            (None, new) => new.map(Reply::Attr),
        },
        Op::Link { parent, name, .. } if find(*parent, name)?.is_some() => {
            let text =
                format!("'{name}' exists, and may be the link that an earlier leader has made");
            return Err(Error::new(Code::Unconfirmed, text));
        }
        // Programs use directories as locks: only one of them may be told that it has created it.
        Op::Mkdir { .. }
        | Op::Create { .. }
        | Op::SetAttr { .. }
        | Op::SetXattr { .. }
        | Op::Link { .. }
        | Op::Exchange { .. }
        | Op::FormerPublish(..)
        | Op::Publish { .. } => None,
    })
}
