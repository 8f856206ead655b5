//! Changes the attributes of drafts. The masters get them with the content, unless they have that already.

use super::{disk::now_ns, file::State, guard::Changing, progress::Answerer};
use forebay_client::{DraftRecord, Error, Result};
use forebay_types::{Attr, Code, Ino, Op, SetAttr, XattrChange};
use futures::future::OptionFuture;

fn apply(attr: &mut Attr, set: SetAttr) {
    attr.mode = set.mode.unwrap_or(attr.mode);
    attr.uid = set.uid.unwrap_or(attr.uid);
    attr.gid = set.gid.unwrap_or(attr.gid);
    attr.mtime_ns = set.mtime_ns.unwrap_or(attr.mtime_ns);
    attr.atime_ns = set.atime_ns.unwrap_or(attr.atime_ns);
}

impl Changing<'_> {
    /// Takes over a change of attributes that the masters have made, so that the next content does not undo it.
    pub(crate) fn follow_attributes(self, op: &Op) {
        let record = &mut self.edit().record;
        match op {
            Op::SetAttr { set, .. } => apply(&mut record.attr, *set),
            Op::SetXattr { change, .. } => {
                let change = XattrChange {
                    must_exist: None,
                    ..change.clone()
                };
                // It can fail only if another node has changed them, too.
                let _ = record.xattrs.change(&change);
                record.attr.has_xattrs = !record.xattrs.is_empty();
            }
            _ => return,
        }
        record.attr.ctime_ns = now_ns();
    }

    pub(crate) async fn set_attr(self, set: SetAttr) -> Result<()> {
        let change = |record: &mut DraftRecord| {
            apply(&mut record.attr, set);
            record.has_new_mode |= set.mode.is_some();
            record.has_new_owner |= set.uid.or(set.gid).is_some();
            let ino = record.attr.ino;
            Ok(Op::SetAttr { ino, set })
        };
        self.change_record(change).await
    }

    /// Sets or removes an extended attribute. Fails as [`forebay_types::Xattrs::change`] does.
    pub(crate) async fn set_xattr(self, change: XattrChange) -> Result<()> {
        let change = |record: &mut DraftRecord| {
            let changed = record.xattrs.change(&change);
            changed.map_err(|error| Error::new(error.code(), error.to_string()))?;
            record.attr.has_xattrs = !record.xattrs.is_empty();
            let change = XattrChange {
                must_exist: None,
                ..change.clone()
            };
            let ino = record.attr.ino;
            Ok(Op::SetXattr { ino, change })
        };
        self.change_record(change).await
    }

    /// `change` returns the operation that makes the same change at the masters. If they refuse it, the draft stays as it is.
    async fn change_record(self, change: impl Fn(&mut DraftRecord) -> Result<Op>) -> Result<()> {
        let change_now = |state: &mut State| {
            change(&mut state.record)?;
            state.record.attr.ctime_ns = now_ns();
            Ok::<_, Error>(())
        };
        // A rename gives the file another inode. There is no upload to wait for unless the file has changed.
        let _alone = OptionFuture::from((!self.is_changed()).then(|| self.turn())).await;
        // Decided under the lock under which an upload ends, so that exactly one of the two reports the change.
        let published = {
            let mut state = self.edit();
            if !state.progress.is_changed() && state.rules().attributes == Answerer::Masters {
                Some(state.record.clone())
            } else {
                change_now(&mut state)?;
                None
            }
        };
        if let Some(record) = published {
            self.change_published(record, &change).await?;
            change_now(&mut self.edit())?;
        }
        if self.is_at_rest() {
            self.report_record().await;
        }
        Ok(())
    }

    /// Makes a change to the inode of a record, or to the version that another writer has made of it. If the file has no
    /// name any more, only those who have it open see the change.
    async fn change_published(
        self,
        mut record: DraftRecord,
        change: impl Fn(&mut DraftRecord) -> Result<Op>,
    ) -> Result<()> {
        let vfs = &self.context.vfs;
        let own = record.attr;
        let changed = async {
            match vfs.change(own.ino, change(&mut record.clone())?).await {
                Err(error) if error.code == Code::Stale => {}
                changed => return changed.map(drop),
            }
            let present = vfs.attr(own.ino).await?.value;
            if present.ino != own.ino && present.serial == own.serial {
                record.attr.ino = present.ino;
                vfs.change(present.ino, change(&mut record)?).await?;
            }
            Ok(())
        };
        match changed.await {
            Err(error) if error.code == Code::Stale => Ok(()),
            changed => changed,
        }
    }
}

/// The operations for what programs have set between two moments.
pub(super) fn changed_between(ino: Ino, before: &DraftRecord, now: &DraftRecord) -> Vec<Op> {
    let old = &before.attr;
    let new = &now.attr;
    let set = SetAttr {
        mode: (new.mode != old.mode).then_some(new.mode),
        uid: (new.uid != old.uid).then_some(new.uid),
        gid: (new.gid != old.gid).then_some(new.gid),
        mtime_ns: (new.mtime_ns != old.mtime_ns).then_some(new.mtime_ns),
        atime_ns: (new.atime_ns != old.atime_ns).then_some(new.atime_ns),
    };
    let set = (set != SetAttr::default()).then_some(Op::SetAttr { ino, set });
    let xattrs = before.xattrs.changes_to(&now.xattrs).into_iter();
    let xattrs = xattrs.map(|change| Op::SetXattr { ino, change });
    set.into_iter().chain(xattrs).collect()
}
