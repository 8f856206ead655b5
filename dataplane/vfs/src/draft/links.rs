//! Changes the names of scratch files that may have several. The masters keep the inodes, so drafts ask where theirs are
//! afterwards.

use super::{Draft, names::turns};
use crate::vfs::Vfs;
use forebay_client::Result;
use forebay_types::{Attr, Code, Ino, Op};
use std::sync::Arc;

impl Vfs {
    /// Applies an operation that adds, moves or removes names of the `files`. `drafts`: those of them that are written,
    /// which the masters must know.
    /// `victim`: the draft of a file that loses a name. `op` is called when their inodes cannot change.
    pub async fn change_names(
        &self,
        op: impl FnOnce() -> Op,
        files: &[Ino],
        drafts: &[Arc<Draft>],
        victim: Option<&Arc<Draft>>,
    ) -> Result<Option<Attr>> {
        let _alone = turns(drafts.iter().chain(victim)).await;
        let applied = self.namespace().apply(op()).await;
        for file in files {
            self.namespace().distrust(*file);
        }
        // Also after an error, because a predecessor of this process may have made the change.
        for draft in drafts {
            self.find_name(draft).await?;
        }
        if let Some(victim) = victim
            && !self.find_name(victim).await?
            && applied.is_ok()
        {
            self.set_removed(victim).await;
        }
        applied
    }

    /// Gives a draft a name that its inode has now; `false` if there is none.
    pub async fn find_name(&self, draft: &Draft) -> Result<bool> {
        let ino = draft.ino();
        if ino == Ino(0) {
            return Ok(false);
        }
        self.namespace().distrust(ino);
        let found = match self.namespace().resolve_inode(ino).await {
            Err(error) if error.code == Code::NotFound => return Ok(false),
            found => found?,
        };
        {
            let record = &mut draft.state.lock().record;
            record.place = found.name.map(|name| (found.parent, name));
            record.attr.links = found.attr.links;
            record.attr.ctime_ns = record.attr.ctime_ns.max(found.attr.ctime_ns);
        }
        self.update_kept(draft).await;
        Ok(true)
    }
}
