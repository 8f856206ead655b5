//! Gives drafts their names back after the masters have lost their state. Otherwise a name would lead to the older version
//! in the store, and what is written to it would be in conflict with its own dirty file.

use super::shared::Volume;
use crate::draft::Draft;
use forebay_client::Result;
use forebay_types::{Ino, Name};
use std::sync::Arc;

impl Volume {
    /// To be called before drafts are looked for under a name in `dir`; without a name, anywhere below it.
    pub(super) async fn gather_strays(&self, dir: Ino, name: Option<&Name>) -> Result<()> {
        let is_elsewhere = |draft: &Draft| {
            name.and_then(|name| draft.directory_of(name))
                .is_some_and(|own| own < dir)
        };
        let matters = || {
            name.is_some_and(|name| {
                self.shown_at(dir, name).is_none()
                    && self.drafts.find(name, false, is_elsewhere).is_some()
            })
        };
        let era = self.namespace().confirm_loss(matters).await;
        if era == Ino(0) || self.namespace().is_cut_off() {
            return Ok(());
        }
        let mut strays = self.drafts.all();
        strays.retain(|draft| {
            draft.is_stray(era) && name.is_none_or(|name| draft.directory_of(name).is_some())
        });
        if strays.is_empty() {
            return Ok(());
        }
        Box::pin(self.place_strays(dir, strays, era)).await
    }

    async fn place_strays(&self, dir: Ino, strays: Vec<Arc<Draft>>, era: Ino) -> Result<()> {
        let Some((mount, prefix)) = unless_refused(self.vfs().keys_in(dir).await)? else {
            return Ok(());
        };
        for draft in strays {
            let Some((former, key)) = draft.key() else {
                continue;
            };
            let Some(path) = key.strip_prefix(&prefix[..]) else {
                draft.update(|it| it.leave(dir, era)).await;
                continue;
            };
            if former != mount
                && unless_refused(self.context.worker()?.check_successor(former, mount).await)?
                    .is_none()
            {
                continue;
            }
            let home = match path.iter().rposition(|byte| *byte == b'/') {
                Some(end) => self
                    .vfs()
                    .find(dir, &path[..end])
                    .await?
                    .map(|found| found.ino),
                None => Some(dir),
            };
            if let Some(home) = home {
                draft
                    .update(|it| it.return_to((mount, home), &key, era))
                    .await;
            }
        }
        Ok(())
    }
}

/// Only an error that may pass remains one.
fn unless_refused<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.code.is_transient() => Err(error),
        answer => Ok(answer.ok()),
    }
}
