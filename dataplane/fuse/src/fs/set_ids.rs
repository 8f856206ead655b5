//! Clears the set-user-ID and set-group-ID bits of a file when it gets another owner, or an unprivileged program
//! truncates it or writes to it.
//!
//! The kernel leaves this to the file system (`FUSE_HANDLE_KILLPRIV_V2`). Otherwise it would ask for `security.capability`
//! before every write, even in passthrough.

use super::{Fs, Result};
use crate::inodes::Backing;
use forebay_types::{FileKind, Ino, SetAttr};

const SET_UID: u16 = 0o4000;
const SET_GID: u16 = 0o2000;
const GROUP_EXECUTES: u16 = 0o010;

/// A mode without these bits, if that is another one.
fn cleared(mode: u16) -> Option<u16> {
    let bits = if mode & GROUP_EXECUTES == 0 {
        SET_UID
    } else {
        SET_UID | SET_GID
    };
    (mode & bits != 0).then_some(mode & !bits)
}

impl<B: Backing> Fs<B> {
    /// The mode of a file without these bits, if it has any.
    pub(crate) async fn mode_without_set_ids(&self, ino: Ino) -> Result<Option<u16>> {
        if let Some(draft) = self.drafts.get(ino) {
            return Ok(cleared(draft.mode()));
        }
        let attr = self.getattr(ino).await?.value;
        Ok(cleared(attr.mode).filter(|_| attr.kind == FileKind::File))
    }

    /// Clears them in a file that is written.
    pub(crate) async fn clear_set_ids(&self, ino: Ino) -> Result<()> {
        if let Some(draft) = self.drafts.get(ino)
            && let mode @ Some(_) = cleared(draft.mode())
        {
            let set = SetAttr {
                mode,
                ..SetAttr::default()
            };
            self.vfs.set_attr(&draft, set).await?;
            self.record(ino).await;
        }
        Ok(())
    }
}
