//! Rebuilds an empty master at the request of the operator, once it is certain that no master has metadata.

use super::rebuild::{Rebuild, abandon};
use crate::{
    OpenUnderStore,
    backup::{
        Manifest,
        store::{BackupStore, Fetched},
    },
    raft::hello::hello,
};
use anyhow::{Context as _, bail, ensure};
use forebay_config::MasterConfig;
use forebay_meta::Command;
use forebay_namespace::error::{Error, Result, blocking};
use forebay_proto::{
    convert::requested_mount,
    v1::{HealRequest, HelloResponse},
};
use forebay_rpc::Dialer;
use forebay_service::data_dir::DataDir;
use forebay_types::{AccessPolicy, Address, Code, Level, MountSpec, SigningKey};
use std::path::Path;

/// The answers of other masters. Fails unless each answers, and has no metadata.
pub(crate) async fn require_empty(
    dialer: &Dialer,
    others: &[Address],
) -> Result<Vec<HelloResponse>> {
    let mut answers = Vec::new();
    for address in others {
        let why = match hello(dialer, address).await {
            Some(answer) if answer.cluster.is_empty() && answer.restored_index == 0 => {
                answers.push(answer);
                continue;
            }
            Some(_) => {
                "has metadata: go on from the master with the highest applied index, and empty all others first"
            }
            None => {
                "does not answer, and may have metadata: start it, with an empty data directory if its disk is lost"
            }
        };
        return Err(Error::new(
            Code::InvalidArgument,
            format!("the master at {address} {why}"),
        ));
    }
    Ok(answers)
}

pub(crate) struct Healer<'a> {
    pub(crate) config: &'a MasterConfig,
    pub(crate) cluster: &'a str,
    pub(crate) others: &'a [Address],
    pub(crate) dialer: &'a Dialer,
    pub(crate) data_dir: &'a DataDir,
    pub(crate) under_stores: &'a OpenUnderStore,
}

impl Healer<'_> {
    /// Returns the node of this master. After a failure, it is empty as before.
    pub(crate) async fn heal(&self, request: HealRequest) -> anyhow::Result<u64> {
        let healed = self.try_heal(request).await;
        abandon(self.data_dir)?;
        healed
    }

    async fn try_heal(&self, request: HealRequest) -> anyhow::Result<u64> {
        self.require_turn().await?;
        let rebuild = Rebuild::start(self.config, self.data_dir)?;
        let mut backup = None;
        if let Some(spec) = request.store.map(requested_mount).transpose()? {
            let from = match request.from_cluster.as_str() {
                "" => self.cluster,
                other => other,
            };
            let fetched = self
                .fetch(&spec, from, request.needs_backup, &rebuild.files())
                .await;
            backup = fetched.with_context(|| format!("cannot restore from {}", spec.uri))?;
        }
        // Without a policy, every node would reach every mount.
        let policy = Command::UpdatePolicy {
            changes: AccessPolicy::default(),
            signing_key: SigningKey(forebay_seal::generate()?),
        };
        let building = rebuild.clone();
        let cluster = self.cluster.to_owned();
        let level = Level(request.level).min(Level::HIGHEST);
        blocking(move || match backup {
            Some((source, manifest)) => building
                .take_backup(&manifest, &cluster, source.clone())
                .context(source),
            None => building.take_nothing(&cluster, level, Some(policy)),
        })
        .await??;
        // A disk may have returned during the download.
        self.require_turn().await?;
        rebuild.finish(self.data_dir, self.cluster)
    }

    /// Of several empty masters, only one may start the quorum.
    async fn require_turn(&self) -> anyhow::Result<()> {
        for HelloResponse { master, node, .. } in require_empty(self.dialer, self.others).await? {
            ensure!(
                node != 0 || master > self.config.id,
                "master {master} is empty, too, and goes first"
            );
        }
        Ok(())
    }

    /// The newest whole backup of a cluster, and its name for people. `None`: there has never been one.
    async fn fetch(
        &self,
        spec: &MountSpec,
        cluster: &str,
        is_needed: bool,
        to: &Path,
    ) -> anyhow::Result<Option<(String, Manifest)>> {
        let store = (self.under_stores)(spec)?;
        store.probe().await?;
        let store = BackupStore {
            store,
            cluster: cluster.to_owned(),
        };
        let Fetched { backup, refusal } = store.fetch_newest(to).await?;
        match (backup, refusal) {
            (Some((dir, manifest)), refusal) => {
                let newer = refusal.map_or_default(|why| format!(" ({why})"));
                Ok(Some((
                    format!("the backup {}/{dir}{newer}", spec.uri.trim_end_matches('/')),
                    manifest,
                )))
            }
            (None, Some(why)) => bail!("no backup is whole: {why}"),
            (None, None) if is_needed => match store.strangers().await?.join(", ").as_str() {
                "" if cluster == self.cluster => {
                    bail!("it has no backup of cluster {cluster}, although one was taken")
                }
                "" => bail!("it has no backup of any cluster"),
                others => {
                    bail!("it has backups of cluster {others}, but none of cluster {cluster}")
                }
            },
            (None, None) => Ok(None),
        }
    }
}
