//! The directories that S3 clients have created, and therefore see as the objects `dir/`.
//!
//! The tree does not know which directories have a marker in the under store. So an extended attribute records those that
//! were put through a gateway. They are always listed, and stay until they are deleted. Any other directory is listed only
//! while it is empty, and ends with its last object: a client that deletes all that is listed must leave nothing behind.

use super::change::{ATTEMPTS, KeyChanges, contended, ino_of};
use crate::{
    change::{Claim, Intent},
    error::{Error, Result},
    stores::check_key,
};
use forebay_meta::{Command, Meta};
use forebay_types::{Attr, Code, FileKind, Ino, Op, XattrChange};

const MARKER: &[u8] = b"user.s3.marker";

pub(super) fn has_marker(meta: &Meta, dir: &Attr) -> Result<bool> {
    Ok(dir.has_xattrs
        && meta
            .details(dir.ino)?
            .is_some_and(|it| it.xattrs.get(MARKER).is_some()))
}

impl KeyChanges {
    pub async fn create_directory(&self, path: &[u8]) -> Result<()> {
        for _ in 0..ATTEMPTS {
            match self.try_create_directory(path).await {
                Err(error) if error.code == Code::NotFound => {}
                created => return created,
            }
        }
        Err(contended())
    }

    async fn try_create_directory(&self, path: &[u8]) -> Result<()> {
        let (spot, target) = self.find(path).await?;
        let is_file = || Error::new(Code::NotDirectory, format!("'{}' is a file", spot.name));
        if spot.present.is_some_and(|attr| attr.kind == FileKind::File) {
            return Err(is_file());
        }
        check_key(&*target.store, &target.prefix())?;
        let parent = self
            .add_directories(spot.dir, &spot.missing, &target)
            .await?;
        let op = self.mkdir(parent, &spot.name, &target);
        let held = self.through.hold(Claim::of(op.clone())).await?;
        let made = held
            .submit(Intent::MakeDir {
                op,
                has_marker: true,
            })
            .await?;
        self.set_marker(ino_of(made)?, true).await
    }

    pub(super) async fn set_marker(&self, ino: Ino, is_set: bool) -> Result<()> {
        let change = XattrChange {
            name: MARKER.to_vec(),
            value: is_set.then(Vec::new),
            must_exist: None,
        };
        self.journal
            .propose(Command::Op(Op::SetXattr { ino, change }))
            .await
            .map(drop)
    }
}
