//! Files and directories that their under stores are renaming. Comparisons miss the old names, which must stay until the
//! tree has moved their inodes.

use bytes::Bytes;
use forebay_meta::DirState;
use forebay_types::{MountId, Name};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub(super) struct Renames(Mutex<Vec<Weak<Renaming>>>);

/// A rename, which is under way until this is dropped.
pub(crate) struct Renaming {
    mount: Option<MountId>,
    prefix: Bytes,
}

impl Renames {
    pub(super) fn begin(&self, dir: &DirState, name: &Name) -> Arc<Renaming> {
        let renaming = Arc::new(Renaming {
            mount: dir.mount,
            prefix: [&dir.prefix, name.as_bytes(), b"/"].concat().into(),
        });
        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&renaming));
        renaming
    }

    /// Whether a name is being renamed, or below one that is.
    pub(super) fn covers(&self, dir: &DirState, name: &Name) -> bool {
        self.0
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .any(|renaming| {
                renaming.mount == dir.mount
                    && [&dir.prefix, name.as_bytes(), b"/"]
                        .concat()
                        .starts_with(&renaming.prefix)
            })
    }
}
