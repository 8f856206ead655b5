//! Records which versions of a secondary store a mount has shown. A move replaces those, and keeps any other as a conflict.

use super::Runner;
use crate::{
    change::plan,
    error::{Result, blocking},
};
use bytes::Bytes;
use forebay_meta::{Command, Relocate, Relocation, RelocationState};
use forebay_types::{Fingerprint, Ino, MountId, MovePolicy, Name, Side};

/// Records in one entry of the journal.
const BATCH: usize = 256;

/// Stores a record, and changes no inode.
fn record(mount: MountId, key: &[u8], row: Relocation) -> Result<Command> {
    Ok(Command::Relocate(Box::new(Relocate {
        mount,
        key: Bytes::copy_from_slice(key),
        place: (Ino::ROOT, Name::new(Name::PROBE)?),
        row,
        shows_copy: false,
    })))
}

impl Runner {
    /// Where the policy of a mount moves files, or a migration would.
    pub(super) fn direction(&self, mount: MountId) -> Result<Side> {
        Ok(MovePolicy::of(&*self.spec(mount)?)
            .ok()
            .flatten()
            .map_or(Side::Primary, |policy| policy.to))
    }

    /// Records that whatever the primary store has under a key is the successor of this version of the secondary one.
    pub(super) async fn supersede(
        &self,
        mount: MountId,
        key: &[u8],
        source: Fingerprint,
    ) -> Result<()> {
        let to = self.direction(mount)?;
        let known = self
            .meta
            .relocation(mount, key)?
            .filter(|record| record.to == to);
        if known.as_ref().and_then(plan::accounted) == Some(&source) {
            return Ok(());
        }
        let state = RelocationState::Copied {
            copy: source.clone(),
            since_ns: self.journal.now_ns(),
        };
        let command = record(mount, key, Relocation { to, source, state })?;
        self.journal.propose(command).await.map(drop)
    }

    /// Records that the mount shows this version under a key, if it is a tiered one. The publication of its successor would
    /// record the same, but may be lost with its leader.
    pub(in crate::change) async fn expect_successor(
        &self,
        mount: MountId,
        key: &[u8],
        version: &Fingerprint,
    ) -> Result<()> {
        if self.has_two_stores(mount)
            && self.direction(mount)? == Side::Secondary
            && self
                .mounts
                .side(mount, Side::Secondary)?
                .version(key)
                .await?
                .as_ref()
                == Some(version)
        {
            self.supersede(mount, key, version.clone()).await?;
        }
        Ok(())
    }

    /// Gives tiered files their records under the new name of a directory that its store has renamed by itself.
    pub(in crate::change) async fn carry_records(
        &self,
        mount: MountId,
        from: &[u8],
        to: &[u8],
    ) -> Result<()> {
        let mut after = Bytes::copy_from_slice(from);
        while self.has_two_stores(mount) {
            let meta = self.meta.clone();
            let mut rows = blocking(move || meta.relocations(mount, &after, BATCH)).await??;
            rows.retain(|(key, _)| key.starts_with(from));
            let Some((last, _)) = rows.last() else { break };
            after = last.clone();
            let tiered = rows
                .into_iter()
                .filter(|(_, row)| row.to == Side::Secondary);
            let commands = tiered.map(|(key, row)| {
                let key = [to, &key[from.len()..]].concat();
                Ok((None, record(mount, &key, row)?))
            });
            let commands = commands.collect::<Result<Vec<_>>>()?;
            if !commands.is_empty() {
                self.journal.propose_all(commands).await?;
            }
        }
        Ok(())
    }
}
