//! Starts the namespace of a leader. All of it ends with the term.

use crate::{
    change::WriteThrough,
    error::Result,
    jobs::{Context, freeze, moves::Moves, quota::QuotaCounter, reap, table::Jobs},
    keys::change::KeyChanges,
    metrics::Metrics,
    mounts::Mounts,
    ports::{Journal, Levels, Workers},
    sync::{Sync, events::Events},
    tree::Namespace,
};
use forebay_meta::Meta;
use forebay_service::Shutdown;
use std::sync::Arc;

/// What a term starts with. The whole journal is applied to `meta`.
pub struct Start {
    pub meta: Arc<Meta>,
    pub mounts: Arc<Mounts>,
    pub journal: Arc<dyn Journal>,
    pub levels: Arc<dyn Levels>,
    pub workers: Arc<dyn Workers>,
    pub metrics: Arc<Metrics>,
    /// The cluster has had a leader before.
    pub has_predecessor: bool,
    /// Begins when the term ends.
    pub shutdown: Shutdown,
}

pub struct Term {
    pub context: Context,
    pub events: Arc<Events>,
    pub keys: KeyChanges,
    pub moves: Moves,
}

impl Term {
    pub fn start(start: &Start) -> Result<Term> {
        let Start {
            meta,
            mounts,
            journal,
            shutdown,
            ..
        } = start;
        let sync = Sync::new(
            meta.clone(),
            journal.clone(),
            mounts.clone(),
            start.metrics.clone(),
            shutdown,
        );
        shutdown.spawn(reap::run(journal.clone(), sync.clone()));
        let jobs = Jobs::new(journal.clone(), shutdown);
        let through = WriteThrough::new(start, sync.clone(), jobs.clone())?;
        let events = Events::start(sync.clone(), through.clone());
        let namespace = Namespace::new(meta.clone(), mounts.clone(), sync, journal.clone());
        let keys = KeyChanges::new(
            namespace.clone(),
            mounts.clone(),
            through.clone(),
            journal.clone(),
        );
        let context = Context {
            jobs,
            quotas: Arc::new(QuotaCounter::new(namespace.clone(), shutdown)),
            namespace,
            through,
            mounts: mounts.clone(),
            journal: journal.clone(),
            workers: start.workers.clone(),
        };
        shutdown.spawn(freeze::run(context.clone()));
        let moves = Moves::new(context.clone());
        shutdown.spawn(moves.clone().run());
        Ok(Term {
            context,
            events,
            keys,
            moves,
        })
    }
}
