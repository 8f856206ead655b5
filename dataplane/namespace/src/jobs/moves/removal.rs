//! Checks that a mount shows the same files without its secondary store.

use super::{
    Moves,
    plan::{Action, Otherwise, action},
};
use crate::{
    change::{Intent, Relocate},
    error::{Error, Result},
    jobs::{
        refresh::list_all,
        table::{Job, Work},
    },
};
use forebay_meta::RelocationState;
use forebay_types::{Code, MountId, MovePolicy, Side};
use forebay_ufs::Object;
use futures::{FutureExt as _, TryStreamExt as _};

/// Objects that are looked for at the same time.
const PARALLEL: usize = 32;

pub(super) struct Removal {
    pub(super) moves: Moves,
    pub(super) mount: MountId,
}

impl Work for Removal {
    async fn run(&self, job: &Job) -> Result<()> {
        let policy = MovePolicy::everything(Side::Primary);
        let route = &self.moves.route(self.mount, &policy);
        route
            .context
            .through
            .require_secondary_mounted(self.mount)
            .await?;
        let check = |Object {
                         key, fingerprint, ..
                     }| async move {
            let (target, record) = (route.target()?.version(&key).await?, route.record(&key)?);
            let is_under_way = record
                .as_ref()
                .is_some_and(|it| it.state == RelocationState::Copying);
            match action(
                Side::Primary,
                &fingerprint,
                target.as_ref(),
                record.as_ref(),
            ) {
                _ if is_under_way => {}
                Action::Release | Action::Compare(Otherwise::Hide) => {
                    job.done(0);
                    return Ok(());
                }
                // Its copy was deleted. Without the record, the next run makes another.
                Action::Create if record.is_some() => route.forget(vec![key.clone()]).await?,
                _ => {}
            }
            let text = format!(
                "only the secondary store has '{}': keep it, with a move to primary without filters, until no file is left",
                key.escape_ascii()
            );
            Err(Error::new(Code::NotEmpty, text))
        };
        route
            .objects()?
            .try_for_each_concurrent(PARALLEL, check)
            .boxed()
            .await?;
        if !route.context.mounts.is_writable(Some(self.mount)) {
            return Ok(());
        }
        // A move copies files, so the primary store may lack empty directories.
        let namespace = &route.context.namespace;
        let through = &route.context.through;
        for dir in list_all(namespace, namespace.resolve(&route.path(b"")).await?).await? {
            let state = namespace.meta().dir_state(dir)?;
            if state.is_some_and(|state| state.mount == Some(self.mount))
                && let Err(error) = through.submit(Intent::KeepDir(dir)).await
                // Otherwise a program has just removed it.
                && namespace.meta().path(dir)?.is_some()
            {
                return Err(error);
            }
        }
        route.submit(Relocate::Disown).await
    }
}
