//! Starts the namespace of a leader. All of it ends with the term.

use crate::{
    change::WriteThrough,
    error::Result,
    jobs::{Context, freeze, moves::Moves, quota::QuotaCounter, reap, renames, table::Jobs},
    keys::change::KeyChanges,
    start::Start,
    sync::{Sync, events::Events},
    tree::Namespace,
};
use std::sync::Arc;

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
        let through = WriteThrough::new(start, sync.clone())?;
        shutdown.spawn(renames::run(through.renamer.clone(), jobs.clone()));
        let events = Events::start(sync.clone(), Arc::new(through.clone()));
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
