//! The workers that should run, and their names. They are in the journal, so that a new leader misses those that are down.

use super::registry::{FORGOTTEN_AFTER, Workers};
use crate::jobs::context::JobContext;
use forebay_meta::{Command, KnownWorker, Meta};
use forebay_namespace::{error::Result, ports::Journal as _};
use forebay_proto::v1::report_response::Missing;
use forebay_types::{Level, WorkerId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};
use tokio::time::sleep;

const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Each worker with whether it is live.
pub(crate) struct Roster(BTreeMap<WorkerId, (KnownWorker, bool)>);

/// A worker that has got an empty disk has another id, but the same place.
fn place(worker: &KnownWorker) -> &str {
    worker.node.as_ref().unwrap_or(&worker.address)
}

impl Roster {
    pub(crate) fn read(workers: &Workers, meta: &Meta, now: Instant) -> Result<Roster> {
        let mut all = workers.registered(now);
        if workers.age(now) < FORGOTTEN_AFTER {
            for (id, saved) in meta.roster()? {
                all.entry(id).or_insert((saved, false));
            }
        }
        let policy = meta.policy();
        let has_left = |node: &str| {
            let nodes = policy.as_ref().map(|policy| &policy.access.nodes);
            nodes.is_some_and(|nodes| !nodes.get(node).is_some_and(|it| it.has_worker))
        };
        Ok(Roster::of(all, has_left))
    }

    /// Leaves out the dead workers that were replaced, or whose nodes no longer have one.
    fn of(
        mut all: BTreeMap<WorkerId, (KnownWorker, bool)>,
        has_left: impl Fn(&str) -> bool,
    ) -> Roster {
        let live = all.values().filter(|(_, is_live)| *is_live);
        let taken: BTreeSet<_> = live.map(|(worker, _)| place(worker).to_owned()).collect();
        all.retain(|_, (worker, is_live)| {
            *is_live
                || !(taken.contains(place(worker)) || worker.node.as_deref().is_some_and(&has_left))
        });
        Roster(all)
    }

    /// A worker is named by its node, or else by its host, with its address if that host has several.
    pub(crate) fn names(&self) -> BTreeMap<WorkerId, String> {
        let mut hosts = BTreeMap::<&str, usize>::new();
        for (worker, _) in self.0.values() {
            *hosts.entry(&worker.host_name).or_default() += 1;
        }
        let name = |worker: &KnownWorker| match &worker.host_name {
            host if worker.node.is_none() && !host.is_empty() && hosts[host.as_str()] == 1 => {
                host.clone()
            }
            host if worker.node.is_none() && !host.is_empty() => {
                format!("{} on {host}", worker.address)
            }
            _ => place(worker).to_owned(),
        };
        self.0
            .iter()
            .map(|(id, (worker, _))| (*id, name(worker)))
            .collect()
    }

    /// The live worker that has this name, id or address, with its name.
    pub(crate) fn find_live(&self, typed: &str) -> Option<(WorkerId, String)> {
        self.names().into_iter().find(|(id, name)| {
            let (worker, is_live) = &self.0[id];
            let ids = [format!("{:016x}", id.0), id.0.to_string()];
            let mut spellings = ids.iter().chain([name, &worker.address]);
            *is_live && spellings.any(|it| it == typed)
        })
    }

    pub(crate) fn missing(&self) -> Vec<Missing> {
        let named = self.0.iter().zip(self.names().into_values());
        let dead = named.filter(|((_, (_, is_live)), _)| !is_live);
        let missing = dead.map(|((id, (worker, _)), name)| Missing {
            id: id.0,
            address: worker.address.clone(),
            name,
        });
        missing.collect()
    }
}

/// Keeps the roster in the journal. Never ends.
pub(crate) async fn keep(context: JobContext) {
    loop {
        sleep(SAVE_INTERVAL).await;
        if let Err(error) = save(&context).await {
            tracing::debug!(%error, "cannot record the workers");
        }
    }
}

async fn save(context: &JobContext) -> Result<()> {
    let meta = context.namespace.meta();
    if meta.level() < Level::OUTBOX {
        return Ok(());
    }
    let Roster(wanted) = Roster::read(context.fleet.workers(), meta, Instant::now())?;
    let mut saved = meta.roster()?;
    let mut changes = Vec::new();
    for (id, (worker, _)) in wanted {
        if saved.remove(&id).as_ref() != Some(&worker) {
            changes.push((id, Some(worker)));
        }
    }
    changes.extend(saved.into_keys().map(|id| (id, None)));
    if !changes.is_empty() {
        context
            .proposer
            .propose(Command::ChangeRoster(changes))
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_worker_is_missing_until_it_is_replaced_or_its_node_has_left() {
        let workers = [
            ("a:1", None, "alone", false),
            ("b:1", None, "shared", false),
            ("b:2", None, "shared", false),
            ("b:2", None, "shared", true),
            ("c:1", Some("replaced"), "pod", false),
            ("c:2", Some("replaced"), "pod", true),
            ("d:1", Some("left"), "pod", false),
            ("e:1", Some("down"), "pod", false),
        ];
        let all = workers
            .into_iter()
            .zip(1..)
            .map(|((address, node, host, is_live), id)| {
                let worker = KnownWorker {
                    address: address.into(),
                    node: node.map(Into::into),
                    host_name: host.into(),
                };
                (WorkerId(id), (worker, is_live))
            });
        let roster = Roster::of(all.collect(), |node| node == "left");
        let found = ["b:2 on shared", "b:2", "replaced", "shared", "alone"]
            .map(|typed| roster.find_live(typed).map(|(id, _)| id.0));
        assert_eq!(found, [Some(4), Some(4), Some(6), None, None]);
        let missing = roster.missing();
        let names: Vec<_> = missing.iter().map(|it| &it.name).collect();
        assert_eq!(names, ["alone", "b:1 on shared", "down"]);
    }
}
