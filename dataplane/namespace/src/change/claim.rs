//! Locks what a change concerns: recalls write leases, takes key locks, and waits for the fence.

use super::{
    WriteThrough,
    intent::{Intent, Key, Outcome, Place},
    key_locks::{KeyGuard, Subtree, of_object},
    leases::{Recalled, Taken},
    op::{names, target},
};
use crate::{
    error::{Error, Result},
    paths::prefix_in,
    sync::events::OwnChanges,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, FileKind, Ino, MountId, Name, Op};
use futures::future::OptionFuture;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// What a change keeps others away from. Each name or key includes those above and below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    Nothing,
    /// The names of an operation that the tree may accept, and perhaps a further one that is written. No program writes in a
    /// directory that it takes away.
    Op(Box<Op>, Option<(Ino, Name)>),
    /// A name. Requests that were sent earlier may still hit it, unless its mount has two stores.
    Name(Ino, Name),
    /// A name as the tree has it. The store may still lack its earlier changes.
    InTree(Ino, Name),
    /// The key of an object, which no earlier request can hit.
    Key(MountId, Bytes),
}

impl Claim {
    pub(crate) fn of(op: Op) -> Claim {
        Claim::Op(Box::new(op), None)
    }

    /// That of the removal of a file.
    pub(crate) fn removal((parent, name): Place<'_>) -> Claim {
        let name = name.clone();
        Claim::of(Op::Remove { parent, name })
    }

    fn covers(&self, other: &Claim) -> bool {
        match (self, other) {
            (_, Claim::Nothing) => true,
            (Claim::Op(own, _), Claim::Op(other, None)) => own == other,
            _ => self == other,
        }
    }
}

/// The names that no earlier request may still hit when an operation begins.
#[derive(Clone, Copy)]
pub(super) enum Fenced {
    Written,
    /// The outbox waits for those requests later.
    Nothing,
}

impl Fenced {
    fn of<T>(self, written: &[T]) -> &[T] {
        match self {
            Fenced::Written => written,
            Fenced::Nothing => &[],
        }
    }
}

/// A claim that has been granted, for work that looks at the tree or a store before it submits an intent.
pub struct Held<'a> {
    pub(super) through: &'a WriteThrough,
    claim: Claim,
    _changing: Option<OwnedRwLockReadGuard<()>>,
    _keys: Option<KeyGuard>,
    _recalled: Option<Recalled>,
}

impl Held<'_> {
    /// Carries out an intent whose claim this covers.
    pub async fn submit(&self, intent: Intent<'_>) -> Result<Outcome> {
        debug_assert!(self.claim.covers(&intent.claim()), "{:?}", self.claim);
        self.through.carry_out(intent).await
    }
}

/// What a reader or a job can wait for, without keeping later changes out.
#[derive(Clone, Copy)]
pub enum Earlier<'a> {
    /// The changes of names, so that the tree shows what they did.
    Names(&'a [Place<'a>]),
    /// The changes of a key, so that the tree shows what they did.
    Changes(Key<'a>),
    /// The requests that may still hit a key, and the changes that they have held up.
    Requests(Key<'a>),
}

impl WriteThrough {
    /// Waits for earlier changes of what is claimed, and keeps later ones out.
    pub async fn hold(&self, claim: Claim) -> Result<Held<'_>> {
        // Also first, because an upload between two stores may need the lock of its key.
        self.outbox.flush(&self.keys_of(&claim)).await?;
        let mut recalled = None;
        let mut changing = None;
        let keys = match &claim {
            Claim::Nothing => None,
            Claim::Name(dir, name) | Claim::InTree(dir, name) => {
                Some(self.lock(&[(*dir, name)], &[]).await)
            }
            Claim::Key(mount, key) => {
                let key = of_object(*mount, key);
                Some(self.runner.fence.lock(&self.keys, &key, &key).await)
            }
            Claim::Op(op, more) => {
                let more = more.as_ref().map(|(dir, name)| (*dir, name));
                let keys;
                (keys, recalled) = loop {
                    match self
                        .clear_way(op, more.as_slice(), 0, Fenced::Written)
                        .await
                    {
                        Err(error) if error.code == Code::Renaming => {}
                        cleared => break cleared?,
                    }
                };
                changing = self.start_changing(op).await;
                self.check_published(op)?;
                self.check_renamed(op)?;
                Some(keys)
            }
        };
        self.outbox.flush(&self.keys_of(&claim)).await?;
        Ok(Held {
            through: self,
            claim,
            _changing: changing,
            _keys: keys,
            _recalled: recalled,
        })
    }

    fn keys_of(&self, claim: &Claim) -> Vec<Subtree> {
        match claim {
            Claim::Nothing | Claim::InTree(..) => Vec::new(),
            Claim::Op(op, _) => self.subtrees(&names(op)),
            Claim::Name(dir, name) => self.subtrees(&[(*dir, name)]),
            Claim::Key(mount, key) => of_object(*mount, key),
        }
    }

    /// Returns whether there was something to wait for.
    pub async fn wait_for(&self, earlier: Earlier<'_>) -> bool {
        match earlier {
            Earlier::Names(names) => self.keys.wait(&self.subtrees(names)).await,
            Earlier::Changes((mount, key)) => self.keys.wait(&of_object(mount, key)).await,
            Earlier::Requests((mount, key)) => self.runner.fence.give_way(mount, key).await,
        }
    }

    /// Keeps a background rename from starting in the mount of an operation. Key locks are taken first.
    pub(super) async fn start_changing(&self, op: &Op) -> Option<OwnedRwLockReadGuard<()>> {
        let changing = self.mount_of(op).map(|mount| self.changing.of(mount));
        OptionFuture::from(changing.map(RwLock::read_owned)).await
    }

    /// The keys of writable under stores that have these names.
    pub(super) fn subtrees(&self, names: &[(Ino, &Name)]) -> Vec<Subtree> {
        let subtree = |&(parent, name): &(Ino, &Name)| {
            let dir = self.meta.dir_state(parent).ok()??;
            let mount = dir.mount.filter(|_| self.mounts.is_writable(dir.mount))?;
            Some((mount, prefix_in(&dir, name)))
        };
        names.iter().filter_map(subtree).collect()
    }

    /// Waits for earlier operations on names, or on those above or below, and keeps later ones out. Also waits until no request can
    /// hit the names that are `written`; with two stores, a late copy could bring any name back.
    pub(super) async fn lock(&self, names: &[(Ino, &Name)], written: &[(Ino, &Name)]) -> KeyGuard {
        loop {
            let subtrees = self.subtrees(names);
            let mut fenced = self.subtrees(written);
            fenced.extend(
                subtrees
                    .iter()
                    .filter(|(mount, _)| self.runner.has_two_stores(*mount))
                    .cloned(),
            );
            let guard = self.runner.fence.lock(&self.keys, &subtrees, &fenced).await;
            // One of them may have renamed a directory above.
            if self.subtrees(names) == subtrees {
                return guard;
            }
        }
    }

    /// What an operation would take from under programs that write there, unless the tree refuses it anyway.
    fn taken_by(&self, op: &Op) -> Result<Taken> {
        let directory = |parent, name| {
            Ok::<_, Error>(
                self.meta
                    .lookup(parent, name)?
                    .filter(|it| it.kind == FileKind::Directory)
                    .map(|it| it.ino),
            )
        };
        let taken = match op {
            Op::RemoveDir { parent, name } => Taken {
                moved: None,
                removed: directory(*parent, name)?,
            },
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace,
            } => {
                let moved =
                    self.movable_directory((*parent, name), (*new_parent, new_name), *no_replace)?;
                Taken {
                    moved,
                    removed: moved.and(directory(*new_parent, new_name)?),
                }
            }
            _ => return Ok(Taken::default()),
        };
        Ok(if self.check_renamed(op).is_ok() {
            taken
        } else {
            Taken::default()
        })
    }

    /// Recalls the write leases that stand in the way of an operation, and then locks its names and `more`.
    pub(super) async fn clear_way(
        &self,
        op: &Op,
        more: &[(Ino, &Name)],
        holder: u64,
        fenced: Fenced,
    ) -> Result<(KeyGuard, Option<Recalled>)> {
        let names = [&names(op)[..], more].concat();
        let written = [target(op).as_slice(), more].concat();
        loop {
            let taken = self.taken_by(op)?;
            let recall = (taken != Taken::default()).then(|| self.leases.recall(taken, holder));
            let recalled = OptionFuture::from(recall).await.transpose();
            if let (Err(error), Some(dir)) = (&recalled, taken.removed)
                && error.code == Code::NotEmpty
            {
                self.mark_directory(dir).await?;
            }
            let mut recalled = recalled?;
            let alone = self.lock(&names, fenced.of(&written)).await;
            if let Some(recalled) = &mut recalled {
                // A comparison may find the new name early, and give it an inode that the rename replaces.
                self.leases.close_also(recalled, self.subtrees(&written));
            }
            if self.taken_by(op)? == taken {
                return Ok((alone, recalled));
            }
            if recalled.is_some() {
                // Others have overtaken it, among them perhaps the successor of its client. Only a client that lives asks again.
                return Err(Error::new(
                    Code::Renaming,
                    "the directory has changed meanwhile",
                ));
            }
        }
    }
}

#[async_trait]
impl OwnChanges for WriteThrough {
    async fn finish(&self, names: &[(Ino, &Name)]) {
        self.wait_for(Earlier::Names(names)).await;
    }
}
