//! Finds out when another writer has taken the name of a file that is open for writing here, but has no changes.

use super::shared::Volume;
use crate::draft::{Draft, Place, Save, Turn};
use forebay_client::Result;
use forebay_types::{Ino, Name};
use std::sync::Arc;

impl Volume {
    /// The draft to which a name leads, as far as that is known without the masters.
    pub(super) fn shown_at(&self, dir: Ino, name: &Name) -> Option<Arc<Draft>> {
        self.drafts
            .find(name, false, |draft| draft.is_at(dir, name))
    }

    /// Returns a draft that a name seems to lead to, unless it is superseded. Without masters, it keeps its name.
    pub(super) async fn unless_superseded(
        &self,
        draft: Option<Arc<Draft>>,
        (dir, name): (Ino, &Name),
    ) -> Option<Arc<Draft>> {
        let draft = draft?;
        if !draft.is_idle() {
            return Some(draft);
        }
        let compared = async {
            let found = self.vfs().lookup(dir, name).await?.value;
            if found.is_some_and(|found| found.ino == draft.ino()) {
                return Ok(());
            }
            draft.in_turn(|turn| self.compare(turn, dir, name)).await
        };
        // Boxed, because it would enlarge the future of every lookup.
        let compared = Box::pin(async {
            tokio::select! {
                biased;
                compared = compared => compared,
                () = self.namespace().cut_off() => Ok(()),
            }
        });
        if let Err(error) = compared.await {
            tracing::debug!(%error, %name, "cannot compare an open file with what has its name");
        }
        Some(draft).filter(|draft| draft.has_name())
    }

    /// Lets superseded drafts follow the renames of their names, so that their conflict copies end up beside the other version.
    /// If that fails, they end up at the old name.
    pub(super) async fn carry_superseded(&self, renames: &[(&Place, &Place)]) {
        let drafts = renames.iter().flat_map(|(from, to)| {
            let drafts = self
                .drafts
                .all_at(from)
                .into_iter()
                .filter(|it| !it.has_name());
            drafts.map(move |draft| (draft, *to))
        });
        let drafts: Vec<_> = drafts.collect();
        for (draft, to) in drafts {
            // Without a lease, another node could rename the new directory under the draft.
            if let Ok(_asking) = self.lease(to.0).await
                && let Ok((_, prefix)) = self.vfs().keys_in(to.0).await
            {
                let key = [&prefix, to.1.as_bytes()].concat().into();
                let carry = draft.in_turn(|it| async move {
                    if it.rules().save == Save::AtOnce {
                        it.set_key(to.clone(), key).await;
                    }
                });
                carry.await;
            }
        }
    }

    async fn compare(&self, draft: Turn<'_>, dir: Ino, name: &Name) -> Result<()> {
        draft.follow_move().await?;
        // The draft may be newer than what is cached.
        self.namespace().catch_up().await?;
        let found = self.vfs().lookup(dir, name).await?.value;
        let own = draft.attr();
        // A rename may have had the turn before. Only a file with hard links has further names.
        let is_meant = draft.is_at(dir, name) || found.is_some_and(|it| it.serial == own.serial);
        if !is_meant || !draft.is_idle() {
            return Ok(());
        }
        if let Some(found) = found
            && (found.ino == own.ino || draft.adopt_twin((dir, name.clone()), found).await?)
        {
            return Ok(());
        }
        draft.supersede();
        Ok(())
    }
}
