//! Reads for the console.

use crate::{
    error::Result,
    meta::Meta,
    table::{daily::DailyUsage, edge, inode, schema},
};
use forebay_types::{Attr, FileKind, Ino, Name};
use std::ops::ControlFlow;

/// A stretch of a directory.
#[derive(Default)]
pub struct Scanned {
    pub names: usize,
    pub found: Vec<(Name, Attr)>,
    /// The name at which the scan has stopped, with its inode if it is a directory. `None`: at the end.
    pub stop: Option<(Name, Option<Ino>)>,
}

impl Meta {
    /// Looks at up to `limit` names after one, and stops behind a directory. Only the wanted ones cost a read of their
    /// attributes, which bypasses the cache.
    pub fn scan(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
        is_wanted: &dyn Fn(&[u8], FileKind) -> bool,
    ) -> Result<Scanned> {
        let (mut scanned, mut names, mut inos) = (Scanned::default(), Vec::new(), Vec::new());
        let mut take = |key: &[u8], value: &[u8]| -> Result<bool> {
            let edge = edge::decode(value)?;
            scanned.names += 1;
            if is_wanted(schema::edge_name(key), edge.kind) {
                names.push(schema::name_of_edge(key)?);
                inos.push(edge.ino);
            }
            let directory = (edge.kind == FileKind::Directory).then_some(edge.ino);
            if directory.is_some() || scanned.names >= limit {
                scanned.stop = Some((schema::name_of_edge(key)?, directory));
            }
            Ok(scanned.stop.is_none())
        };
        let (range, mut goes_on) = (schema::edges(self.inner(dir), after), Ok(true));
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
        let attrs = inode::read_many(&*self.kv, &inos, |ino, row| self.shown(ino, &row))?;
        scanned.found = names
            .into_iter()
            .zip(attrs)
            .filter_map(|(name, attr)| Some((name, attr?)))
            .collect();
        Ok(scanned)
    }

    /// The usage on a day of the mounts whose paths start with `prefix`.
    pub fn daily_usage(&self, day: u32, prefix: &[u8]) -> Result<Vec<DailyUsage>> {
        let range = schema::daily_below(day, prefix);
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        rows.map(|row| schema::decode(&row?.1, "daily usage"))
            .collect()
    }
}
