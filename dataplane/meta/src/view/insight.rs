//! Reads for the console, and for the figures that the leader reports.

use crate::{
    error::Result,
    meta::Meta,
    table::{
        daily::DailyUsage,
        edge, inode,
        roster::{self, KnownWorker},
        schema,
        usage::{Usage, part_of},
    },
};
use forebay_types::{Attr, FileId, FileKind, Ino, Name, WorkerId};
use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
};

/// Most names of a stretch, and most wanted ones.
const NAMES: usize = 8_192;
const WANTED: usize = 256;

/// What a scan looks for.
pub trait Sieve {
    fn wants_name(&self, name: &[u8], kind: FileKind) -> bool;

    /// Asked only for wanted names, because attributes cost a read of their own.
    fn wants(&self, attr: &Attr) -> bool;

    /// Called for each row that is read. No lock is held, so it may wait.
    fn count_row(&self);
}

/// A stretch of a directory.
#[derive(Default)]
pub struct Scanned {
    pub names: usize,
    pub found: Vec<(Name, Attr)>,
    /// The name at which the scan has stopped, with its inode if it is a directory. `None`: at the end.
    pub stop: Option<(Name, Option<Ino>)>,
}

impl Meta {
    /// Looks at a stretch of names after one, and stops behind a directory.
    pub fn scan(&self, dir: Ino, after: Option<&Name>, sieve: &impl Sieve) -> Result<Scanned> {
        let mut scanned = Scanned::default();
        let mut inos = Vec::new();
        // In one buffer, because most of them may fail by their attributes.
        let mut keys = Vec::new();
        let mut spans = Vec::new();
        let mut take = |key: &[u8], value: &[u8]| -> Result<bool> {
            let edge = edge::decode(value)?;
            scanned.names += 1;
            sieve.count_row();
            if sieve.wants_name(schema::edge_name(key), edge.kind) {
                spans.push(keys.len()..keys.len() + key.len());
                keys.extend_from_slice(key);
                inos.push(edge.ino);
            }
            let directory = (edge.kind == FileKind::Directory).then_some(edge.ino);
            if directory.is_some() || scanned.names >= NAMES || inos.len() >= WANTED {
                scanned.stop = Some((schema::name_of_edge(key)?, directory));
            }
            Ok(scanned.stop.is_none())
        };
        let range = schema::edges(self.inner(dir), after);
        let mut goes_on = Ok(true);
        self.kv.visit(
            range.start.as_slice()..range.end.as_slice(),
            &mut |key, value| {
                goes_on = take(key, value);
                if matches!(goes_on, Ok(true)) {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            },
        )?;
        goes_on?;
        let attrs = inode::read_many(&*self.kv, &inos, |ino, row| {
            sieve.count_row();
            Some(self.shown(ino, &row)).filter(|attr| sieve.wants(attr))
        })?;
        for (span, attr) in spans.into_iter().zip(attrs) {
            if let Some(attr) = attr.flatten() {
                scanned
                    .found
                    .push((schema::name_of_edge(&keys[span])?, attr));
            }
        }
        Ok(scanned)
    }

    /// Adds up what is known below a directory, and passes each entry to `visit`. Returns `None` if that breaks.
    pub fn sum_below(
        &self,
        dir: Ino,
        mut visit: impl FnMut(&Attr) -> ControlFlow<()>,
    ) -> Result<Option<Usage>> {
        let own = self.row(self.inner(dir))?.and_then(|row| part_of(&row));
        let mut sum = own.map_or_default(|(_, usage)| usage);
        let mut stack = vec![(dir, None)];
        while let Some((dir, after)) = stack.pop() {
            let entries = self.read_rows((dir, after.as_ref()), NAMES, |ino, row| {
                (row.attr(ino), part_of(row))
            })?;
            stack.extend(
                entries
                    .get(NAMES - 1)
                    .map(|(last, _)| (dir, Some(last.clone()))),
            );
            for (_, (attr, part)) in entries {
                sum += part.map_or_default(|(_, usage)| usage);
                if visit(&attr).is_break() {
                    return Ok(None);
                }
                stack.extend((attr.kind == FileKind::Directory).then_some((attr.ino, None)));
            }
        }
        Ok(Some(sum))
    }

    /// Passes each file to `visit` that was replaced or removed at these times, unless its mount is gone.
    pub fn visit_orphans(&self, times_ns: Range<i64>, mut visit: impl FnMut(FileId)) -> Result<()> {
        let range = schema::orphans(times_ns.start, times_ns.end);
        for key in self.kv.scan(range.start.as_slice()..range.end.as_slice()) {
            let (_, ino) = schema::orphan_of(&key?.0)?;
            let Some(row) = self.row(ino)? else {
                continue;
            };
            let Some(directory) = row.as_directory() else {
                visit(id_of(&row.attr(ino)));
                continue;
            };
            if directory
                .owner
                .as_ref()
                .is_some_and(|it| self.mount(it.mount).is_some())
            {
                self.sum_below(ino, |attr| {
                    if attr.kind != FileKind::Directory {
                        visit(id_of(attr));
                    }
                    ControlFlow::Continue(())
                })?;
            }
        }
        Ok(())
    }

    /// The workers that should run.
    pub fn roster(&self) -> Result<BTreeMap<WorkerId, KnownWorker>> {
        roster::load(&*self.kv)
    }

    /// The usage on a day of the mounts whose paths start with `prefix`.
    pub fn daily_usage(&self, day: u32, prefix: &[u8]) -> Result<Vec<DailyUsage>> {
        let range = schema::daily_below(day, prefix);
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        rows.map(|row| schema::decode(&row?.1, "daily usage"))
            .collect()
    }
}

fn id_of(attr: &Attr) -> FileId {
    FileId {
        ino: attr.ino,
        version: attr.version,
    }
}
