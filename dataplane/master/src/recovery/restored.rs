//! A disk that was written for another CacheCluster is a backup (decision 84). Of several such disks, the newest starts an era
//! under the identity of its new owner, and the others are emptied and join it.

use super::survivor;
use crate::{
    raft::{
        bootstrap::{POLL_INTERVAL, others, serve_while_deciding},
        hello::hello,
        stored::{JOURNAL, SNAPSHOTS, TABLES, last_index, remove_dir, write_durably},
    },
    rpc::hello::HelloService,
};
use anyhow::Context as _;
use forebay_config::MasterConfig;
use forebay_namespace::error::blocking;
use forebay_proto::v1::HelloResponse;
use forebay_rpc::{Dialer, Server};
use forebay_service::{Shutdown, data_dir::DataDir};
use futures::future::join_all;
use std::{cmp::Reverse, fs, io, path::Path};
use tokio::time::sleep;

/// The file in a data directory with the uid of the CacheCluster for which that was written.
const OWNER: &str = "owner";

/// Records the owner of a data directory that has no record. That of version 0.4 shows only in its last certificate.
pub fn note_owner(data_dir: &Path, owner: &str) -> io::Result<()> {
    if recorded_owner(data_dir)?.is_none() && data_dir.join(JOURNAL).exists() {
        record_owner(data_dir, owner)?;
    }
    Ok(())
}

pub(crate) fn record_owner(data_dir: &Path, owner: &str) -> io::Result<()> {
    write_durably(data_dir, OWNER, owner)
}

fn recorded_owner(data_dir: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(data_dir.join(OWNER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// What becomes of a restored disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Leads,
    IsEmptied,
}

/// `others`: the answers of all other masters. `None`: not known yet.
fn fate(master: u64, index: u64, others: &[Option<HelloResponse>]) -> Option<Fate> {
    if others
        .iter()
        .flatten()
        .any(|other| !other.cluster.is_empty())
    {
        return Some(Fate::IsEmptied);
    }
    let is_older = |other: &HelloResponse| {
        (other.restored_index, Reverse(other.master)) < (index, Reverse(master))
    };
    let is_newest = others
        .iter()
        .all(|other| other.as_ref().is_some_and(is_older));
    is_newest.then_some(Fate::Leads)
}

/// Makes the data directory that of the CacheCluster in this master's certificate, or leaves that to [`survivor::resume`].
pub(crate) async fn take_over(
    config: &MasterConfig,
    dialer: &Dialer,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let is_operated = config.tls.as_ref().is_some_and(|tls| tls.issuer.is_some());
    let principal = dialer.transport().principal().filter(|_| is_operated);
    let Some(owner) = principal.as_ref().and_then(|it| it.cluster()) else {
        return Ok(());
    };
    let dir = &config.data_dir;
    let former = match recorded_owner(dir)? {
        Some(former) if former == owner => return Ok(()),
        Some(former) => former,
        None => {
            let _locked = DataDir::open(dir, "master")?;
            return Ok(record_owner(dir, owner)?);
        }
    };
    let data_dir = DataDir::open(dir, "master")?;
    if data_dir.cluster().is_some() {
        let path = dir.clone();
        let index = blocking(move || last_index(&path)).await??.max(1);
        tracing::warn!(
            former,
            index,
            "this disk was written for another CacheCluster: it counts as a backup"
        );
        if compare(config, dialer, index, shutdown).await? == Fate::Leads {
            tracing::info!("this disk is the newest: starting a new era from it");
            survivor::withdraw(dir)?;
            return Ok(survivor::request(dir, Some(owner))?);
        }
    }
    tracing::info!(
        "emptying the restored disk, because this master gets the metadata from another one"
    );
    data_dir.rebind(None)?;
    survivor::withdraw(dir)?;
    for part in [TABLES, JOURNAL, SNAPSHOTS] {
        remove_dir(&dir.join(part))?;
    }
    Ok(record_owner(dir, owner)?)
}

async fn compare(
    config: &MasterConfig,
    dialer: &Dialer,
    index: u64,
    shutdown: &Shutdown,
) -> anyhow::Result<Fate> {
    let server = Server::bind(&config.listen, dialer.transport()).await?;
    let server = server.guarded(forebay_proto::access::may_call);
    let own = HelloService::restored(config.id, index);
    let compare = |orders| async move {
        drop(orders);
        loop {
            let others = others(config);
            let answers = join_all(others.iter().map(|address| hello(dialer, address))).await;
            match fate(config.id, index, &answers) {
                Some(fate) => return fate,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };
    let decided = serve_while_deciding(config, server, own, shutdown, compare).await;
    decided.context("cannot compare the restored disks")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_disk_leads_and_none_is_emptied_before_it_does() {
        let other = |master, restored_index, cluster: &str| {
            Some(HelloResponse {
                master,
                restored_index,
                cluster: cluster.to_owned(),
                ..HelloResponse::default()
            })
        };
        for (others, expected) in [
            (vec![], Some(Fate::Leads)),
            (vec![other(1, 9, ""), other(3, 0, "")], Some(Fate::Leads)),
            (vec![other(1, 9, ""), other(3, 10, "")], Some(Fate::Leads)),
            (vec![other(1, 10, ""), other(3, 9, "")], None),
            (vec![other(1, 9, ""), other(3, 11, "")], None),
            (vec![other(1, 9, ""), None], None),
            (vec![other(1, 0, "new"), None], Some(Fate::IsEmptied)),
        ] {
            assert_eq!(fate(2, 10, &others), expected, "{others:?}");
        }
    }
}
