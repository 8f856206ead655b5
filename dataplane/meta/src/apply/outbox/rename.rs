//! Renames in the tree, with a row for each key that changes.

use super::{
    Key, end, keep_directory, now, set_elsewhere, version_of, want, want_since, wanted_file,
};
use crate::{
    apply::{
        changed,
        namespace::stored,
        rename::{Checked, Entry, move_inode},
        txn::{Fault, Txn, refused},
    },
    error::Result,
    outcome::Reply,
    table::{
        edge::{self, Edge},
        inode::Owner,
        outbox::Wanted,
    },
};
use bytes::Bytes;
use forebay_types::{Code, FileKind, Fingerprint, Ino, Name};
use std::collections::BTreeSet;

/// A file or directory that gets another key.
struct Move {
    edge: Edge,
    from: Key,
    to: Key,
    /// What a directory becomes.
    owner: Owner,
}

impl Move {
    fn new(edge: Edge, from: (&Owner, &Name), to: (&Owner, &Name)) -> Move {
        let key = |(dir, name): (&Owner, &Name)| match edge.kind {
            FileKind::File => Key::of(dir, name),
            FileKind::Directory => Key::marker(&dir.child(name)),
        };
        Move {
            edge,
            from: key(from),
            to: key(to),
            owner: to.0.child(to.1),
        }
    }

    /// Whether its copy may have to wait for itself, because the source of a copy is not replaced before that copy.
    /// `targets`: the new keys of the whole rename.
    fn may_close_cycle(&self, txn: &Txn, targets: &BTreeSet<&Bytes>) -> Result<bool> {
        let mut source = txn.known_inode(self.edge.ino)?.elsewhere().cloned();
        // A file that returns to the key of its content needs no copy.
        source.take_if(|key| *key == self.to.1);
        while let Some(key) = source {
            if targets.contains(&key) {
                return Ok(true);
            }
            let row = txn.outbox_row(self.to.0, &key)?;
            source = row.and_then(|row| row.wanted.copied_key().cloned());
        }
        Ok(false)
    }

    /// `replaced`: what the tree had under the new key.
    fn apply(self, txn: &mut Txn, replaced: Option<Fingerprint>) -> Result<()> {
        let ino = self.edge.ino;
        let shown = version_of(txn, Some(self.edge))?;
        // Deletions and markers that waited for its content go on waiting.
        let since = self.from.row(txn)?.map_or(now(txn), |row| row.since);
        want(txn, &self.from, Wanted::Nothing, shown)?;
        txn.invalidate_inode(ino);
        let old = txn.known_inode(ino)?;
        let wanted = if self.edge.kind == FileKind::Directory {
            let row = old.with_directory(|it| it.owner = Some(self.owner.clone()));
            txn.replace_inode(ino, &old, row);
            changed::record_keys(txn, ino);
            Wanted::Marker(ino)
        } else if old.elsewhere() == Some(&self.to.1) {
            // The store has kept it there, as the source of a copy.
            set_elsewhere(txn, ino, None)?;
            return end(txn, &self.to);
        } else {
            if old.elsewhere().is_none() {
                set_elsewhere(txn, ino, Some(self.from.1))?;
            }
            wanted_file(txn, ino)?
        };
        want_since(txn, &self.to, wanted, replaced, since)
    }
}

pub(super) fn rename(
    txn: &mut Txn,
    checked: Checked,
    from: Entry,
    to: Entry,
) -> Result<Reply, Fault> {
    let source = stored(txn, from.0)?;
    let target = stored(txn, to.0)?;
    let top = Move::new(checked.moved, (&source, from.1), (&target, to.1));
    let below = match checked.moved.kind {
        FileKind::File => Vec::new(),
        FileKind::Directory => {
            moves_below(txn, checked.moved.ino, source.child(from.1), &top.owner)?
        }
    };
    let targets = below.iter().chain([&top]).map(|it| &it.to.1).collect();
    for moved in below.iter().chain([&top]) {
        if moved.may_close_cycle(txn, &targets)? {
            return refused(Code::Renaming, "the store is still copying the new name");
        }
    }
    let mut replaced = version_of(txn, checked.replaced)?;
    move_inode(txn, checked, from, to)?;
    for (dir, name) in [from, to] {
        changed::record(txn, dir, name);
    }
    if let Some(replaced) = checked.replaced {
        txn.invalidate_inode(replaced.ino);
    }
    for moved in [top].into_iter().chain(below) {
        moved.apply(txn, replaced.take())?;
    }
    keep_directory(txn, from.0, &source)?;
    let ino = checked.moved.ino;
    Ok(match checked.moved.kind {
        FileKind::File => Reply::Attr(txn.known_inode(ino)?.attr(ino)),
        FileKind::Directory => Reply::Done,
    })
}

/// The leader has counted them.
fn moves_below(txn: &Txn, top: Ino, from: Owner, to: &Owner) -> Result<Vec<Move>> {
    let mut moves = Vec::new();
    let mut waiting = vec![(top, from, to.clone())];
    while let Some((dir, from, to)) = waiting.pop() {
        for (name, edge) in edge::scan(txn.kv, dir, None, usize::MAX)? {
            if edge.kind == FileKind::Directory {
                waiting.push((edge.ino, from.child(&name), to.child(&name)));
            }
            moves.push(Move::new(edge, (&from, &name), (&to, &name)));
        }
    }
    Ok(moves)
}
