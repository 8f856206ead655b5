//! Replaces a mount whose URI stays, but leads to another service or account.

use super::Mounts;
use crate::{error::Result, ports::Journal};
use forebay_meta::{Command, Reply};
use forebay_types::MountSpec;
use forebay_ufs::StoreId;

/// Whether a store keeps its place and URI, and the mount no longer has it on its service.
fn is_moved(old: &[StoreId], new: &[StoreId]) -> bool {
    let is_kept = |old: &StoreId| new.iter().any(|it| it.is(&old.uri, &old.service));
    let mut pairs = old.iter().zip(new);
    pairs.any(|(old, new)| old.uri == new.uri && !is_kept(old))
}

impl Mounts {
    /// The services of a mount as they are recorded, a line for each store. A directory has its own record there.
    fn record_of(&self, stores: &[StoreId]) -> Option<String> {
        let lines: Vec<_> = stores.iter().map(|it| it.service.as_str()).collect();
        (self.is_alone && !lines.contains(&"")).then(|| lines.join("\n"))
    }

    /// Whether `spec` has a URI of the mount at its path on another service.
    pub fn changes_service(&self, spec: &MountSpec) -> bool {
        let Some((id, row)) = self.at(&spec.path) else {
            return false;
        };
        let mut old = StoreId::of(&row.spec);
        // The environment may have changed since.
        if self.record_of(&old).is_some()
            && let Ok(Some(recorded)) = self.meta.file_system(id)
        {
            for (store, service) in old.iter_mut().zip(recorded.lines()) {
                service.clone_into(&mut store.service);
            }
        }
        is_moved(&old, &StoreId::of(spec))
    }

    /// Mounts `spec`. Names and cached bytes of another service are dropped first.
    pub(super) async fn put(
        &self,
        journal: &dyn Journal,
        spec: MountSpec,
        configured: bool,
        may_freeze: bool,
    ) -> Result<Reply> {
        if self.changes_service(&spec)
            && let Some((mount, old)) = self.at(&spec.path)
        {
            self.require_dispensable(mount, &old.spec)?;
            tracing::info!(
                path = spec.path,
                "the store is on another service now: mounting it anew"
            );
            journal.propose(Command::Unmount { mount }).await?;
        }
        let command = self.command(spec, configured, may_freeze)?;
        let mounted = journal.propose(command).await?;
        self.record_services(journal).await?;
        Ok(mounted)
    }

    /// Records the services of the mounts that have no record.
    pub(super) async fn record_services(&self, journal: &dyn Journal) -> Result<()> {
        for (mount, row) in self.meta.mounts() {
            if self.meta.file_system(mount)?.is_none()
                && let Some(id) = self.record_of(&StoreId::of(&row.spec))
            {
                journal
                    .propose(Command::SetFileSystem { mount, id })
                    .await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_between_services_with_one_bucket_name_replaces_nothing() {
        let stores = |services: &[&str]| -> Vec<_> {
            let id = |service: &&str| StoreId {
                uri: "s3://b".to_owned(),
                service: (*service).to_owned(),
            };
            services.iter().map(id).collect()
        };
        let moved = |old, new| is_moved(&stores(old), &stores(new));
        assert!(moved(&["old"], &["new"]));
        assert!(moved(&["new", "old"], &["new", "third"]));
        assert!(!moved(&["old"], &["new", "old"]));
        assert!(!moved(&["new", "old"], &["new"]));
        assert!(!moved(&[""], &["new"]));
    }
}
