//! How a master with an empty data directory starts: it founds a quorum together with the others, or joins the
//! existing one.
//!
//! A quorum is founded only when all of its masters are reachable and none knows of an existing one. A master that
//! has lost its disk must not vote as its former node, and it cannot know that it has lost its disk. One that knows
//! its cluster founds nothing: it waits for the operator to heal that.

use super::{hello::hello, node_id, stored::JOURNAL};
use crate::{
    OpenUnderStore, chance,
    recovery::heal::Healer,
    rpc::{
        healing::{HealingService, Order},
        hello::HelloService,
        server,
    },
};
use anyhow::Context;
use bytes::Bytes;
use forebay_client::Master;
use forebay_config::MasterConfig;
use forebay_consensus::{Bootstrap, Raft, START_OVER};
use forebay_proto::v1::{AddMasterRequest, HelloResponse};
use forebay_rpc::{Dialer, Server};
use forebay_service::{Shutdown, config::ConfigError, data_dir::DataDir, http};
use forebay_types::{Address, Addresses};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::sleep};

/// How often the other masters are asked.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a failed attempt to join: the reason may be permanent.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Rounds without a decision after which the log names the unreachable masters.
const ROUNDS_BEFORE_WARNING: u32 = 25;

/// How this master takes part in raft.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) node: u64,
    /// What raft does if its journal is empty.
    pub(crate) bootstrap: Bootstrap,
}

/// Finds out how to start, and records it in the data directory.
pub(crate) async fn bootstrap(
    config: &MasterConfig,
    dialer: &Dialer,
    server: &Server,
    data_dir: &DataDir,
    under_stores: &OpenUnderStore,
    shutdown: &Shutdown,
) -> anyhow::Result<Identity> {
    let node = if let Some(node) = data_dir.id() {
        check(config.id, node, data_dir)?;
        node
    } else {
        let node = decide(config, dialer, server, data_dir, under_stores, shutdown).await?;
        data_dir.bind_id(node)?;
        node
    };
    let bootstrap = if node_id::founded(node) {
        Bootstrap::Found(founders(config, server.address()))
    } else {
        Bootstrap::Join
    };
    Ok(Identity { node, bootstrap })
}

/// Refuses the data directory of another master, and one without its journal.
fn check(master: u64, node: u64, data_dir: &DataDir) -> Result<(), ConfigError> {
    let dir = data_dir.path();
    let bound = node_id::master_of(node);
    if bound != master {
        return Err(ConfigError(format!(
            "data directory {} belongs to master {bound} and not to master {master}: give each master \
             its own directory",
            dir.display()
        )));
    }
    if data_dir.cluster().is_some() && !dir.join(JOURNAL).exists() {
        return Err(ConfigError(format!(
            "data directory {} has lost its journal: {START_OVER}",
            dir.display()
        )));
    }
    Ok(())
}

fn founders(config: &MasterConfig, address: &Address) -> BTreeMap<u64, Bytes> {
    let context = |address: &Address| Bytes::from(address.to_string());
    if config.peers.is_empty() {
        return BTreeMap::from([(node_id::founder(config.id), context(address))]);
    }
    let peers = config.peers.iter();
    peers
        .map(|peer| (node_id::founder(peer.id), context(&peer.address)))
        .collect()
}

/// Chooses the node of this master for good.
async fn decide(
    config: &MasterConfig,
    dialer: &Dialer,
    server: &Server,
    data_dir: &DataDir,
    under_stores: &OpenUnderStore,
    shutdown: &Shutdown,
) -> anyhow::Result<u64> {
    let others = &others(config);
    if others.is_empty() && config.cluster.is_none() {
        return Ok(node_id::founder(config.id));
    }
    let twin = server.twin().context("cannot listen twice")?;
    let decide = |orders| async move {
        let Some(cluster) = &config.cluster else {
            drop(orders);
            return ask(config, dialer, others).await;
        };
        join_or_heal(
            &Healer {
                config,
                cluster,
                others,
                dialer,
                data_dir,
                under_stores,
            },
            orders,
        )
        .await
    };
    serve_while_deciding(
        config,
        twin,
        HelloService::empty(config.id),
        shutdown,
        decide,
    )
    .await
}

/// Answers the other masters, which decide at the same time, and passes the operator's orders to `decide`.
pub(crate) async fn serve_while_deciding<T, F: Future<Output = T>>(
    config: &MasterConfig,
    server: Server,
    hello: HelloService,
    shutdown: &Shutdown,
    decide: impl FnOnce(mpsc::Receiver<Order>) -> F,
) -> anyhow::Result<T> {
    let asking = Shutdown::new();
    if let Some(listen) = config.http {
        // Or the kubelet would end a long restore.
        let readiness = Arc::new(|| Some("waiting for metadata".to_owned()));
        http::serve(listen, Arc::default(), readiness, &asking).await?;
    }
    let (healing, orders) = mpsc::channel(1);
    server::serve_hello(server, hello, HealingService(healing), &asking);
    let decided = tokio::select! {
        decided = decide(orders) => Some(decided),
        () = shutdown.begun() => None,
    };
    asking.finish().await;
    decided.context("stopped before the other masters answered")
}

async fn join_or_heal(healer: &Healer<'_>, mut orders: mpsc::Receiver<Order>) -> u64 {
    tracing::info!(
        cluster = healer.cluster,
        "this master is empty: waiting for another one with metadata, or for the operator"
    );
    loop {
        let (request, result) = tokio::select! {
            node = ask(healer.config, healer.dialer, healer.others) => return node,
            Some(order) = orders.recv() => order,
        };
        let healed = healer
            .heal(request)
            .await
            .map_err(|error| format!("{error:#}"));
        // The operator may have restarted.
        let _ = result.send(healed.clone().map(drop));
        match healed {
            Ok(node) => return node,
            Err(error) => tracing::warn!(error, "cannot heal the cluster yet"),
        }
    }
}

pub(crate) fn others(config: &MasterConfig) -> Vec<Address> {
    let peers = config.peers.iter().filter(|peer| peer.id != config.id);
    let peers = peers.map(|peer| peer.address.clone());
    peers.chain(config.join.iter().cloned()).collect()
}

async fn ask(config: &MasterConfig, dialer: &Dialer, others: &[Address]) -> u64 {
    let mut rounds = 0;
    loop {
        let answers = others.iter().map(|address| hello(dialer, address));
        let answers = futures::future::join_all(answers).await;
        if answers
            .iter()
            .flatten()
            .any(|answer| !answer.cluster.is_empty())
        {
            let node = node_id::joiner(config.id, chance::draw() as u32);
            tracing::info!(node, "joining the existing quorum");
            return node;
        }
        let is_empty = |answer: &Option<HelloResponse>| {
            answer.as_ref().is_some_and(|it| it.restored_index == 0)
        };
        if config.join.is_empty() && config.cluster.is_none() && answers.iter().all(is_empty) {
            tracing::info!("all masters are reachable: founding a quorum");
            return node_id::founder(config.id);
        }
        rounds += 1;
        if rounds == ROUNDS_BEFORE_WARNING && (config.cluster.is_none() || answers.contains(&None))
        {
            let silent = others.iter().zip(&answers).filter(|(_, a)| a.is_none());
            let silent: Vec<_> = silent.map(|(address, _)| address.to_string()).collect();
            tracing::warn!(silent = silent.join(", "), "waiting for the other masters");
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Asks the leader to add this node, which others reach at `address`, until it is a member.
pub(crate) async fn ask_to_join<O: Send + 'static>(
    raft: Raft<O>,
    dialer: Dialer,
    node: u64,
    config: MasterConfig,
    address: Address,
) {
    let Ok(masters) = Addresses::new(others(&config)) else {
        return;
    };
    let master = Master::new(&dialer, masters);
    let address = address.to_string();
    while !raft.members().iter().any(|member| member.id == node) {
        let ask = || {
            let (mut admin, address) = (master.admin(), address.clone());
            async move { admin.add_master(AddMasterRequest { address }).await }
        };
        let pause = match master.retrying("join", ask).await {
            Ok(_) => POLL_INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "cannot join the quorum; retrying");
                RETRY_INTERVAL
            }
        };
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_another_master_or_without_its_journal_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path(), "master").unwrap();
        let said = |master, node| check(master, node, &data_dir).err().map(|e| e.0);
        assert_eq!(said(2, node_id::founder(2)), None);
        let other = said(2, node_id::joiner(3, 9)).unwrap();
        assert!(other.contains("belongs to master 3"), "{other}");
        data_dir.bind("c").unwrap();
        let lost = said(2, 2).unwrap();
        assert!(lost.contains("has lost its journal"), "{lost}");
        std::fs::create_dir(dir.path().join("journal")).unwrap();
        assert_eq!(said(2, 2), None);
    }
}
